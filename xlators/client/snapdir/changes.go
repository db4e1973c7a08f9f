package snapdir

import (
	"context"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// isReserved reports whether a name is in a virtual directory, or is that of the hidden one. If the volume cannot tell
// that, the change is passed on, and meets the same error.
func (x *snapdir) isReserved(ctx context.Context, h fop.Req, parent fop.GFID, name string) bool {
	if x.isVirtual(parent) {
		return true
	}
	covered, _ := x.covers(ctx, h, parent, name)
	return covered
}

// unless passes a change on to the live volume, unless it concerns a snapshot.
func unless[Q, R any](ctx context.Context, readOnly bool, do func(context.Context, Q) (*R, error), q Q) (*R, error) {
	if readOnly {
		return nil, syscall.EROFS
	}
	return do(ctx, q)
}

func (x *snapdir) Create(ctx context.Context, q *fop.CreateReq) (*xlator.CreateReply, error) {
	return unless(ctx, x.isReserved(ctx, q.Req, q.Parent, q.Name), x.Child.Create, q)
}

func (x *snapdir) Mkdir(ctx context.Context, q *fop.MkdirReq) (*fop.EntryReply, error) {
	return unless(ctx, x.isReserved(ctx, q.Req, q.Parent, q.Name), x.Child.Mkdir, q)
}

func (x *snapdir) Mknod(ctx context.Context, q *fop.MknodReq) (*fop.EntryReply, error) {
	return unless(ctx, x.isReserved(ctx, q.Req, q.Parent, q.Name), x.Child.Mknod, q)
}

func (x *snapdir) Symlink(ctx context.Context, q *fop.SymlinkReq) (*fop.EntryReply, error) {
	return unless(ctx, x.isReserved(ctx, q.Req, q.Parent, q.Name), x.Child.Symlink, q)
}

func (x *snapdir) Link(ctx context.Context, q *fop.LinkReq) (*fop.EntryReply, error) {
	if x.isVirtual(q.GFID) {
		return nil, syscall.EXDEV
	}
	return unless(ctx, x.isReserved(ctx, q.Req, q.Parent, q.Name), x.Child.Link, q)
}

func (x *snapdir) Unlink(ctx context.Context, q *fop.UnlinkReq) (*fop.RemoveReply, error) {
	return unless(ctx, x.isReserved(ctx, q.Req, q.Parent, q.Name), x.Child.Unlink, q)
}

func (x *snapdir) Rmdir(ctx context.Context, q *fop.RmdirReq) (*fop.RemoveReply, error) {
	return unless(ctx, x.isReserved(ctx, q.Req, q.Parent, q.Name), x.Child.Rmdir, q)
}

func (x *snapdir) Rename(ctx context.Context, q *fop.RenameReq) (*fop.RenameReply, error) {
	reserved := x.isReserved(ctx, q.Req, q.OldParent, q.OldName) ||
		x.isReserved(ctx, q.Req, q.NewParent, q.NewName)
	return unless(ctx, reserved, x.Child.Rename, q)
}

func (x *snapdir) Setattr(ctx context.Context, q *fop.SetattrReq) (*fop.InodeReply, error) {
	return unless(ctx, x.isVirtual(q.GFID), x.Child.Setattr, q)
}

func (x *snapdir) Truncate(ctx context.Context, q *fop.TruncateReq) (*fop.InodeReply, error) {
	return unless(ctx, x.isVirtual(q.GFID), x.Child.Truncate, q)
}

func (x *snapdir) Setxattr(ctx context.Context, q *fop.SetxattrReq) (*fop.InodeReply, error) {
	return unless(ctx, x.isVirtual(q.GFID), x.Child.Setxattr, q)
}

func (x *snapdir) Removexattr(ctx context.Context, q *fop.RemovexattrReq) (*fop.InodeReply, error) {
	return unless(ctx, x.isVirtual(q.GFID), x.Child.Removexattr, q)
}
