package fuse

import (
	"context"
	"testing"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
	gofuse "github.com/hanwen/go-fuse/v2/fuse"
)

// lagging is a replica set of which the copy that is read from gets a write later than the one that tells
// attributes: while before is set, files are read from it.
type lagging struct {
	xlator.Xlator
	before *fop.ReadvReply
}

func (l *lagging) Open(ctx context.Context, q *fop.OpenReq) (*xlator.OpenReply, error) {
	r, err := l.Xlator.Open(ctx, q)
	if err == nil {
		r.Content, r.File = nil, &laggingFile{r.File, l}
	}
	return r, err
}

type laggingFile struct {
	xlator.File
	l *lagging
}

func (f *laggingFile) Readv(ctx context.Context, q *fop.ReadvReq) (*fop.ReadvReply, error) {
	if f.l.before != nil {
		return f.l.before, nil
	}
	return f.File.Readv(ctx, q)
}

// TestReadFromAnotherCopy: what was read before a copy had a write is not kept for what the file is since.
func TestReadFromAnotherCopy(t *testing.T) {
	s := newSite(t)
	n := s.file(s.a, "f")
	l := &lagging{Xlator: s.b.graph().Child}
	s.b.graph().Child = l
	h := header(s.a)
	open := func() (kept bool) {
		t.Helper()
		var out gofuse.OpenOut
		s.ok(s.b.Open(nil, &gofuse.OpenIn{InHeader: header(n)}, &out))
		_, st := s.b.Read(nil, &gofuse.ReadIn{InHeader: header(n), Fh: out.Fh, Size: 10}, make([]byte, 10))
		s.ok(st)
		return out.OpenFlags&gofuse.FOPEN_KEEP_CACHE != 0
	}
	open()
	if !open() {
		t.Error("what was read is not kept")
	}
	old, err := l.Stat(background, &fop.StatReq{Req: s.b.req(&h), GFID: n.gfid})
	if err != nil {
		t.Fatal(err)
	}
	l.before = &fop.ReadvReply{Iatt: old.Iatt}
	s.another(n, "new")
	s.stat(n)
	open() // reads from the copy that lags
	l.before = nil
	if open() {
		t.Error("what was read from a copy that lagged is kept")
	}
	if !open() {
		t.Error("what was read since is not kept")
	}
}
