package writebehind

import (
	"context"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// fenced is the subvolume as write-behind sees it: it refuses requests whose fop.Fence is raised. The check belongs
// below the queues, because the fence may go up while a request is waiting for one of them.
type fenced struct{ xlator.Pass }

// A request is any fop's request.
type request interface{ Header() *fop.Req }

func unlessFenced[Q request, R any](ctx context.Context, q Q, do func(context.Context, Q) (*R, error)) (*R, error) {
	if err := q.Header().Fence.Err(); err != nil {
		return nil, err
	}
	return do(ctx, q)
}

func (f *fenced) Lookup(ctx context.Context, q *fop.LookupReq) (*fop.LookupReply, error) {
	return unlessFenced(ctx, q, f.Child.Lookup)
}

func (f *fenced) Create(ctx context.Context, q *fop.CreateReq) (*xlator.CreateReply, error) {
	return unlessFenced(ctx, q, f.Child.Create)
}

func (f *fenced) Mkdir(ctx context.Context, q *fop.MkdirReq) (*fop.EntryReply, error) {
	return unlessFenced(ctx, q, f.Child.Mkdir)
}

func (f *fenced) Mknod(ctx context.Context, q *fop.MknodReq) (*fop.EntryReply, error) {
	return unlessFenced(ctx, q, f.Child.Mknod)
}

func (f *fenced) Symlink(ctx context.Context, q *fop.SymlinkReq) (*fop.EntryReply, error) {
	return unlessFenced(ctx, q, f.Child.Symlink)
}

func (f *fenced) Link(ctx context.Context, q *fop.LinkReq) (*fop.EntryReply, error) {
	return unlessFenced(ctx, q, f.Child.Link)
}

func (f *fenced) Unlink(ctx context.Context, q *fop.UnlinkReq) (*fop.RemoveReply, error) {
	return unlessFenced(ctx, q, f.Child.Unlink)
}

func (f *fenced) Rmdir(ctx context.Context, q *fop.RmdirReq) (*fop.RemoveReply, error) {
	return unlessFenced(ctx, q, f.Child.Rmdir)
}

func (f *fenced) Rename(ctx context.Context, q *fop.RenameReq) (*fop.RenameReply, error) {
	return unlessFenced(ctx, q, f.Child.Rename)
}

func (f *fenced) Stat(ctx context.Context, q *fop.StatReq) (*fop.StatReply, error) {
	return unlessFenced(ctx, q, f.Child.Stat)
}

func (f *fenced) Setattr(ctx context.Context, q *fop.SetattrReq) (*fop.InodeReply, error) {
	return unlessFenced(ctx, q, f.Child.Setattr)
}

func (f *fenced) Truncate(ctx context.Context, q *fop.TruncateReq) (*fop.InodeReply, error) {
	return unlessFenced(ctx, q, f.Child.Truncate)
}

func (f *fenced) Getxattr(ctx context.Context, q *fop.GetxattrReq) (*fop.GetxattrReply, error) {
	return unlessFenced(ctx, q, f.Child.Getxattr)
}

func (f *fenced) Setxattr(ctx context.Context, q *fop.SetxattrReq) (*fop.InodeReply, error) {
	return unlessFenced(ctx, q, f.Child.Setxattr)
}

func (f *fenced) Removexattr(ctx context.Context, q *fop.RemovexattrReq) (*fop.InodeReply, error) {
	return unlessFenced(ctx, q, f.Child.Removexattr)
}

func (f *fenced) Open(ctx context.Context, q *fop.OpenReq) (*xlator.OpenReply, error) {
	return unlessFenced(ctx, q, f.Child.Open)
}

func (f *fenced) Opendir(ctx context.Context, q *fop.OpendirReq) (*xlator.OpendirReply, error) {
	return unlessFenced(ctx, q, f.Child.Opendir)
}
