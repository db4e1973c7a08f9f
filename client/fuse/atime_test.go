package fuse

import (
	"testing"

	gofuse "github.com/hanwen/go-fuse/v2/fuse"

	"github.com/gofs/gofs/xlators/fop"
)

// TestSetAtimeAfterRead: the time of a read is written later, and must not replace one that a program has set since.
func TestSetAtimeAfterRead(t *testing.T) {
	s := newSite(t)
	s.b.opts.Atime = AtimeStrict
	n := s.file(s.a, "f")
	s.b.accessed(n, 0)
	in := gofuse.SetAttrInCommon{InHeader: header(n), Valid: gofuse.FATTR_ATIME, Atime: 1000}
	s.ok(s.b.SetAttr(nil, &gofuse.SetAttrIn{SetAttrInCommon: in}, &gofuse.AttrOut{}))
	s.b.writeAccesses()
	r, err := s.top.Stat(background, &fop.StatReq{Req: s.b.req(&in.InHeader), GFID: n.gfid})
	s.ok(status(err))
	if r.Iatt.Atime.Sec != 1000 {
		t.Errorf("the access time is %d, want 1000", r.Iatt.Atime.Sec)
	}
}
