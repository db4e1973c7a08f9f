package fuse

import (
	"testing"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	gofuse "github.com/hanwen/go-fuse/v2/fuse"
)

// TestMtimePutBack: another client writes as many bytes and puts the old mtime back, as copying tools do. The
// kernel is told, and sees no difference; so it must not keep what it has read.
func TestMtimePutBack(t *testing.T) {
	s := newSite(t)
	n := s.file(s.a, "f")
	open := func() (kept bool) {
		t.Helper()
		var out gofuse.OpenOut
		s.ok(s.b.Open(nil, &gofuse.OpenIn{InHeader: header(n)}, &out))
		return out.OpenFlags&gofuse.FOPEN_KEEP_CACHE != 0
	}
	write := func(data string, mtime fop.Time) {
		t.Helper()
		s.another(n, data)
		q := fop.Req{Caller: &fop.Caller{Time: fop.TimeOf(time.Now())}}
		if _, err := s.top.Setattr(background,
			&fop.SetattrReq{Req: q, GFID: n.gfid, Valid: fop.SetMtime, Mtime: mtime}); err != nil {
			t.Fatal(err)
		}
	}
	write("old", fop.Time{Sec: 1})
	s.stat(n)
	open()
	if !open() {
		t.Error("what was read is not kept")
	}
	write("new", fop.Time{Sec: 1})
	s.stat(n)
	if open() {
		t.Error("what was read before the write is kept")
	}
	if !open() {
		t.Error("what was read after the write is not kept")
	}
}

// A machine whose clock is behind empties a file, and gives it its old size. Other mounts must see another version.
func TestTruncateShows(t *testing.T) {
	s := newSite(t)
	n := s.file(s.a, "f")
	ahead := fop.Req{Caller: &fop.Caller{Time: fop.TimeOf(time.Now().Add(time.Minute))}}
	r, err := s.top.Truncate(background, &fop.TruncateReq{Req: ahead, GFID: n.gfid, Size: 4})
	s.ok(status(err))
	s.stat(n)
	for _, size := range []uint64{0, 4} {
		in := &gofuse.SetAttrIn{}
		in.InHeader, in.Valid, in.Size = header(n), gofuse.FATTR_SIZE|gofuse.FATTR_FH, size
		s.ok(s.b.SetAttr(nil, in, &gofuse.AttrOut{}))
	}
	if n.version() == versionOf(&r.Post) {
		t.Error("size, mtime and ctime are as before: other mounts keep the old data")
	}
}
