package gluster

import (
	"bytes"
	"runtime"
	"slices"
	"syscall"
	"testing"

	"github.com/gofs/gofs/xlators/fop"
)

// Real clients check the encodings, in tests/cluster and tests/gateways. These tests are about what they never send.

func encode(fields ...any) []byte {
	e := newEncoder()
	e.write(fields...)
	return e.buf.Bytes()
}

func call(p Program, procedure int, args ...any) []byte {
	return encode(7, 0, 2, uint64(p), procedure, fopFlavor,
		encode(1, 2, 3, [16]byte{}, []uint32{4}, "owner"), 0, "", args)
}

func decode(record []byte) (*Fop, error) {
	c, err := ParseCall(record)
	if err != nil {
		return nil, err
	}
	c.Reply(&Result{}, syscall.EIO)
	if c.Program != Fops {
		_, err := c.Settings()
		return nil, err
	}
	return c.Fop()
}

func TestTruncatedWrite(t *testing.T) {
	whole := append(call(Fops, Write, fop.RootGFID, int64(1), int64(9), 3, 0, Dict{{Name: "k"}}), "abc"...)
	if f, err := decode(whole); err != nil || f.Off != 9 || string(f.Data) != "abc" {
		t.Fatalf("%+v, %v", f, err)
	}
	for n := range whole {
		if _, err := decode(whole[:n]); err == nil {
			t.Errorf("the first %d of %d bytes were accepted", n, len(whole))
		}
	}
}

func FuzzCall(f *testing.F) {
	for procedure := range 57 {
		f.Add(call(Fops, procedure, [256]byte{}))
	}
	f.Add(call(Fops, Setxattr, fop.RootGFID, 0, Dict{{Name: "user.a", Value: []byte("b")}}, Dict(nil)))
	f.Add(call(Handshake, SetVolume, Settings{"a": "b"}.bytes()))
	f.Add(encode(7, 0, 2, uint64(Fops), Stat, fopFlavor, encode(1, 2, 3, [16]byte{}, 1<<30), 0, ""))
	f.Fuzz(func(t *testing.T, record []byte) {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		if f, _ := decode(record); f != nil {
			if q, err := f.Lock.Request(); err == nil && q.Start > q.End {
				t.Errorf("%+v is the lock %+v", f.Lock, q)
			}
		}
		if runtime.ReadMemStats(&after); after.TotalAlloc-before.TotalAlloc > uint64(1<<20+64*len(record)) {
			t.Errorf("%d bytes took %d of memory", len(record), after.TotalAlloc-before.TotalAlloc)
		}
	})
}

func TestACLText(t *testing.T) {
	acl, _ := ParseACLText([]byte("other::---,u:7:r-x,u::rw-\nm::rwx,g::r,g:5:-w-"))
	if got, want := ACLText(acl), "u::rw-,u:7:r-x,g::r--,g:5:-w-,m::rwx,o::---\x00"; !bytes.Equal(got, []byte(want)) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func FuzzACLText(f *testing.F) {
	f.Add([]byte("u::rw-,g:5:-w-,m::rwx"))
	f.Fuzz(func(t *testing.T, text []byte) {
		acl, _ := ParseACLText(text)
		if again, ok := ParseACLText(ACLText(acl)); !ok || !slices.Equal(acl, again) {
			t.Errorf("%v became %v", acl, again)
		}
	})
}
