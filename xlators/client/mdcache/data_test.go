package mdcache

import (
	"bytes"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
	"github.com/gofs/gofs/xlators/xlator"
)

// A halfRead is a file that a client has read up to halfway.
type halfRead struct {
	t             *testing.T
	reader, other *cache
	link          *link
	gfid          fop.GFID
	file          xlator.File
	ahead         atomic.Int64 // requests
}

const halfway, step = 2 << 20, 128 << 10

func (h *halfRead) must(_ any, err error) {
	h.t.Helper()
	if err != nil {
		h.t.Fatal(err)
	}
}

func (h *halfRead) open(c *cache) xlator.File {
	r, err := c.Open(h.t.Context(), &fop.OpenReq{Req: req(), GFID: h.gfid, Flags: syscall.O_RDWR})
	h.must(r, err)
	h.t.Cleanup(func() { r.File.Close() })
	return r.File
}

func (h *halfRead) write(f xlator.File, off int64, data []byte) {
	h.must(f.Writev(h.t.Context(), &fop.WritevReq{Req: req(), Off: off, Data: data}))
}

func readHalfway(t *testing.T, direct bool) *halfRead {
	h, brick := &halfRead{t: t, gfid: fop.NewGFID()}, newBrick(t)
	h.reader, h.link = connect(t, brick, 1)
	h.other, _ = connect(t, brick, 2)
	h.must(h.other.Mknod(t.Context(), &fop.MknodReq{Req: req(), Parent: fop.RootGFID, Name: "f", GFID: h.gfid,
		Type: fop.TypeReg, Mode: 0o666}))
	h.write(h.open(h.other), 0, bytes.Repeat([]byte("o"), 2*halfway))
	h.file = h.open(h.reader)
	h.link.SetRule(func(_ fop.Fop, q any) faults.Action {
		if q, ok := q.(*fop.ReadvReq); ok && q.Ahead {
			h.ahead.Add(1)
		}
		return faults.Action{}
	})
	buf := make([]byte, step)
	for off := int64(0); off < halfway; off += step {
		h.must(h.file.Readv(t.Context(), &fop.ReadvReq{Req: req(), Off: off, Buf: buf, Direct: direct}))
	}
	synctest.Wait()
	if used := h.reader.budget.Used(); (used == 0) != direct || (h.ahead.Load() == 0) != direct {
		t.Fatalf("O_DIRECT is %v, and %d bytes have been read ahead", direct, used)
	}
	return h
}

func (h *halfRead) next() ([]byte, error) {
	buf := make([]byte, step)
	r, err := h.file.Readv(h.t.Context(), &fop.ReadvReq{Req: req(), Off: halfway, Buf: buf})
	if err != nil {
		return nil, err
	}
	return buf[:r.N], nil
}

func TestNoReadAheadForDirectIO(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { readHalfway(t, true) })
}

func TestChangesVoidReadAhead(t *testing.T) {
	for name, change := range map[string]func(h *halfRead, by *cache) (want []byte){
		"write": func(h *halfRead, by *cache) []byte {
			data := bytes.Repeat([]byte("n"), step)
			h.write(h.open(by), halfway, data)
			return data
		},
		"truncation": func(h *halfRead, by *cache) []byte {
			h.must(by.Truncate(h.t.Context(), &fop.TruncateReq{Req: req(), GFID: h.gfid, Size: halfway + 1}))
			return []byte("o")
		},
		"hole": func(h *halfRead, by *cache) []byte {
			h.must(h.open(by).Fallocate(h.t.Context(), &fop.FallocateReq{Req: req(), Off: halfway, Len: step,
				Mode: unix.FALLOC_FL_PUNCH_HOLE | unix.FALLOC_FL_KEEP_SIZE}))
			return make([]byte, step)
		},
		"write whose recall is lost": func(h *halfRead, _ *cache) []byte {
			data := bytes.Repeat([]byte("n"), step)
			h.write(h.file.(*file).child, halfway, data)
			h.link.terms.Add(1)
			return data
		},
	} {
		for _, own := range []bool{true, false} {
			synctest.Test(t, func(t *testing.T) {
				h := readHalfway(t, false)
				want := change(h, map[bool]*cache{true: h.reader, false: h.other}[own])
				if got, err := h.next(); err != nil || !bytes.Equal(got, want) {
					t.Errorf("after a %s (own: %v): %d bytes of other data, or %v", name, own, len(got), err)
				}
			})
		}
	}
}

// A read fails once the file has lost a lock, even if its data is there already.
func TestLostLockVoidsReadAhead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := readHalfway(t, false)
		h.file.Lk(t.Context(), &fop.LkReq{Req: req(), Cmd: fop.LkSet, Type: fop.LkRead, Owner: 1, End: 1})
		h.link.SetRule(func(fop.Fop, any) faults.Action { return faults.Action{Err: syscall.EBADFD} })
		if _, err := h.next(); fop.Errno(err) != syscall.EBADFD {
			t.Errorf("the read returns %v", err)
		}
	})
}
