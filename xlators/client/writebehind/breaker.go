package writebehind

import (
	"context"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// breakerCheck is the subvolume as write-behind sees it: it refuses requests whose fop.Breaker is tripped. The check
// belongs below the queues, because the breaker may trip while a request is waiting for one of them.
type breakerCheck struct{ xlator.Pass }

// A request is any fop's request.
type request interface{ Header() *fop.Req }

func unlessTripped[Q request, R any](ctx context.Context, q Q, do func(context.Context, Q) (*R, error)) (*R, error) {
	if err := q.Header().Breaker.Err(); err != nil {
		return nil, err
	}
	return do(ctx, q)
}

func (c *breakerCheck) Lookup(ctx context.Context, q *fop.LookupReq) (*fop.LookupReply, error) {
	return unlessTripped(ctx, q, c.Child.Lookup)
}

func (c *breakerCheck) Create(ctx context.Context, q *fop.CreateReq) (*xlator.CreateReply, error) {
	return unlessTripped(ctx, q, c.Child.Create)
}

func (c *breakerCheck) Mkdir(ctx context.Context, q *fop.MkdirReq) (*fop.EntryReply, error) {
	return unlessTripped(ctx, q, c.Child.Mkdir)
}

func (c *breakerCheck) Mknod(ctx context.Context, q *fop.MknodReq) (*fop.EntryReply, error) {
	return unlessTripped(ctx, q, c.Child.Mknod)
}

func (c *breakerCheck) Symlink(ctx context.Context, q *fop.SymlinkReq) (*fop.EntryReply, error) {
	return unlessTripped(ctx, q, c.Child.Symlink)
}

func (c *breakerCheck) Link(ctx context.Context, q *fop.LinkReq) (*fop.EntryReply, error) {
	return unlessTripped(ctx, q, c.Child.Link)
}

func (c *breakerCheck) Unlink(ctx context.Context, q *fop.UnlinkReq) (*fop.RemoveReply, error) {
	return unlessTripped(ctx, q, c.Child.Unlink)
}

func (c *breakerCheck) Rmdir(ctx context.Context, q *fop.RmdirReq) (*fop.RemoveReply, error) {
	return unlessTripped(ctx, q, c.Child.Rmdir)
}

func (c *breakerCheck) Rename(ctx context.Context, q *fop.RenameReq) (*fop.RenameReply, error) {
	return unlessTripped(ctx, q, c.Child.Rename)
}

func (c *breakerCheck) Stat(ctx context.Context, q *fop.StatReq) (*fop.StatReply, error) {
	return unlessTripped(ctx, q, c.Child.Stat)
}

func (c *breakerCheck) Setattr(ctx context.Context, q *fop.SetattrReq) (*fop.InodeReply, error) {
	return unlessTripped(ctx, q, c.Child.Setattr)
}

func (c *breakerCheck) Truncate(ctx context.Context, q *fop.TruncateReq) (*fop.InodeReply, error) {
	return unlessTripped(ctx, q, c.Child.Truncate)
}

func (c *breakerCheck) Getxattr(ctx context.Context, q *fop.GetxattrReq) (*fop.GetxattrReply, error) {
	return unlessTripped(ctx, q, c.Child.Getxattr)
}

func (c *breakerCheck) Setxattr(ctx context.Context, q *fop.SetxattrReq) (*fop.InodeReply, error) {
	return unlessTripped(ctx, q, c.Child.Setxattr)
}

func (c *breakerCheck) Removexattr(ctx context.Context, q *fop.RemovexattrReq) (*fop.InodeReply, error) {
	return unlessTripped(ctx, q, c.Child.Removexattr)
}

func (c *breakerCheck) Open(ctx context.Context, q *fop.OpenReq) (*xlator.OpenReply, error) {
	return unlessTripped(ctx, q, c.Child.Open)
}

func (c *breakerCheck) Opendir(ctx context.Context, q *fop.OpendirReq) (*xlator.OpendirReply, error) {
	return unlessTripped(ctx, q, c.Child.Opendir)
}
