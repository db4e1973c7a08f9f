package fragment

import (
	"bytes"
	"encoding/binary"
	"reflect"
	"testing"

	"github.com/gofs/gofs/xlators/fop"
)

const testMaxSize = 1 << 50

func sampleRecord() (*record, []byte) {
	r := &record{prev: fop.Version{Number: 1, Size: 9}, next: fop.Version{Number: 7, Size: 4000}, extents: []extent{
		{Span: fop.Span{Off: 0, End: 4}, kind: logged},
		{Span: fop.Span{Off: 4, End: 512}, kind: hole},
		{Span: fop.Span{Off: 512, End: 1024}, kind: inPlace, sum: 5},
	}}
	r.place(0, 0)
	b := make([]byte, r.end)
	r.encode(b, []byte("data"))
	return r, b
}

func TestTornRecords(t *testing.T) {
	want, b := sampleRecord()
	if got := decode(b, testMaxSize); !reflect.DeepEqual(got, want) {
		t.Fatalf("decoded %+v, want %+v", got, want)
	}
	for i := range b {
		flipped := bytes.Clone(b)
		if flipped[i] ^= 1; decode(flipped, testMaxSize) != nil || decode(b[:i], testMaxSize) != nil {
			t.Errorf("a record that is damaged or cut at byte %d is accepted", i)
		}
	}
}

func TestCorruptLogIsNotServed(t *testing.T) {
	logs, buf := directory(t.TempDir()), make([]byte, 1024)
	in := &inode{x: &store{logs: logs}}
	r := &record{extents: []extent{{Span: fop.Span{Off: 512, End: 2048}, kind: logged}}}
	r.place(0, 0)
	b := make([]byte, r.end)
	r.encode(b, bytes.Repeat([]byte("abc"), 512))
	in.push(r)
	b[len(b)-1]++
	logs.WriteAt(in.gfid, b, 0)
	if good, bad := in.overlay(buf, 512, 1), in.overlay(buf, 1024, 1); good != nil || !fop.IsRotten(bad) {
		t.Errorf("the intact chunks: %v; the corrupt one: %v", good, bad)
	}
}

func FuzzRecord(f *testing.F) {
	_, b := sampleRecord()
	f.Add(b[8:])
	f.Fuzz(func(t *testing.T, body []byte) {
		b := append(binary.BigEndian.AppendUint64(nil, uint64(checksum(body))), body...)
		r := decode(b, testMaxSize)
		if r == nil {
			return
		}
		for _, e := range r.extents {
			if e.Off < 0 || e.End > testMaxSize || e.kind == logged && e.at+e.End-e.Off > int64(len(b)) {
				t.Errorf("extent %+v is out of bounds", e)
			}
		}
	})
}
