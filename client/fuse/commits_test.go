package fuse

import (
	"context"
	"sync/atomic"
	"syscall"
	"testing"

	gofuse "github.com/hanwen/go-fuse/v2/fuse"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// syncCounter counts the syncs of files.
type syncCounter struct {
	xlator.Xlator
	syncs int
}

type countedFile struct {
	xlator.File
	in *syncCounter
}

func (c *syncCounter) Open(ctx context.Context, q *fop.OpenReq) (*xlator.OpenReply, error) {
	r, err := c.Xlator.Open(ctx, q)
	if err == nil {
		r.File = countedFile{r.File, c}
	}
	return r, err
}

func (f countedFile) Fsync(ctx context.Context, q *fop.FsyncReq) (*fop.InodeReply, error) {
	f.in.syncs++
	return f.File.Fsync(ctx, q)
}

// Where sync does not reach the mount, each change of attributes is synced: at once, or by the file's close.
func TestAttributesAreCommitted(t *testing.T) {
	s := newSite(t)
	n, bricks := s.file(s.a, "f"), &syncCounter{Xlator: s.b.graph().Child}
	s.b.graph().Child, s.b.opts.Commits = bricks, new(atomic.Bool)
	s.b.opts.Commits.Store(true)
	h, open := header(n), gofuse.OpenOut{}
	step := func(what string, st gofuse.Status, syncs int) {
		if s.ok(st); bricks.syncs != syncs {
			t.Errorf("%s: %d syncs, want %d", what, bricks.syncs, syncs)
		}
		bricks.syncs = 0
	}
	chmod := &gofuse.SetAttrIn{}
	chmod.InHeader, chmod.Valid, chmod.Mode = h, gofuse.FATTR_MODE, 0o600
	step("chmod", s.b.SetAttr(nil, chmod, &gofuse.AttrOut{}), 1)
	step("setxattr", s.b.SetXAttr(nil, &gofuse.SetXAttrIn{InHeader: h}, "user.a", []byte("b")), 1)
	step("removexattr", s.b.RemoveXAttr(nil, &h, "user.a"), 1)
	step("open", s.b.Open(nil, &gofuse.OpenIn{InHeader: h, Flags: syscall.O_WRONLY}, &open), 0)
	step("chmod while open", s.b.SetAttr(nil, chmod, &gofuse.AttrOut{}), 0)
	step("close", s.b.Flush(nil, &gofuse.FlushIn{InHeader: h, Fh: open.Fh}), 1)
	step("chmod before the release", s.b.SetAttr(nil, chmod, &gofuse.AttrOut{}), 1)
}
