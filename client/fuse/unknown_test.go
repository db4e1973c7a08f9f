package fuse

import (
	"context"
	"syscall"
	"testing"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
	gofuse "github.com/hanwen/go-fuse/v2/fuse"
)

// silent changes inodes without telling what they are like then, as afr does while the copy that answers
// has missed something else.
type silent struct{ xlator.Xlator }

func (s *silent) Setattr(ctx context.Context, q *fop.SetattrReq) (*fop.InodeReply, error) {
	_, err := s.Xlator.Setattr(ctx, q)
	return &fop.InodeReply{}, err
}

func (s *silent) Truncate(ctx context.Context, q *fop.TruncateReq) (*fop.InodeReply, error) {
	_, err := s.Xlator.Truncate(ctx, q)
	return &fop.InodeReply{}, err
}

// TestUnknownAttributes: the kernel gives up an inode for good that it is told has no type.
func TestUnknownAttributes(t *testing.T) {
	s := newSite(t)
	var found gofuse.EntryOut
	s.ok(s.b.Mknod(nil, &gofuse.MknodIn{InHeader: header(s.a), Mode: 0o104755}, "f", &found))
	s.b.graph().Child = &silent{s.b.graph().Child}
	in := gofuse.SetAttrIn{SetAttrInCommon: gofuse.SetAttrInCommon{InHeader: gofuse.InHeader{NodeId: found.NodeId},
		Valid: gofuse.FATTR_UID, Owner: gofuse.Owner{Uid: 7}}}
	var out gofuse.AttrOut
	s.ok(s.b.SetAttr(nil, &in, &out))
	if out.Mode != 0o100755 || out.Uid != 7 {
		t.Errorf("chown of a set-user-id program tells %+v", out.Attr)
	}
	var created gofuse.CreateOut // of a name that another client made meanwhile
	s.ok(s.b.Create(nil, &gofuse.CreateIn{InHeader: header(s.a), Flags: syscall.O_RDWR | syscall.O_TRUNC, Mode: 0o644},
		"f", &created))
	if created.NodeId != found.NodeId || created.Mode != 0o100755 {
		t.Errorf("open with O_TRUNC tells %+v", created.Attr)
	}
}
