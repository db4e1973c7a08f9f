// Package freeze holds back all changes for the moment in which a snapshot is taken.
//
// A mount has it at the very top, so that no operation is left half done. A brick has it near the bottom. Higher up
// there, a change in flight could wait for another client's change, and would never end once that one is held back.
//
// Intercepts: every fop that changes names, content, attributes or marks.
package freeze

import (
	"context"
	"slices"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

type freezer struct {
	xlator.Pass
	gate *Gate
}

// Over creates a translator whose changes pass through gate.
func Over(child xlator.Xlator, gate *Gate) xlator.Xlator {
	return &freezer{xlator.Pass{Child: child}, gate}
}

// change performs a fop once the gate is open.
func change[Q, R any](x *freezer, do func(context.Context, Q) (*R, error), ctx context.Context, q Q) (*R, error) {
	x.gate.Enter()
	defer x.gate.Leave()
	return do(ctx, q)
}

func (x *freezer) Create(ctx context.Context, q *fop.CreateReq) (*xlator.CreateReply, error) {
	r, err := change(x, x.Child.Create, ctx, q)
	if err == nil {
		r.File = &file{xlator.PassFile{Child: r.File}, x}
	}
	return r, err
}

func (x *freezer) Open(ctx context.Context, q *fop.OpenReq) (r *xlator.OpenReply, err error) {
	if q.Flags&syscall.O_TRUNC != 0 {
		r, err = change(x, x.Child.Open, ctx, q)
	} else {
		r, err = x.Child.Open(ctx, q)
	}
	if err == nil {
		r.File = &file{xlator.PassFile{Child: r.File}, x}
	}
	return r, err
}

func (x *freezer) Mkdir(ctx context.Context, q *fop.MkdirReq) (*fop.EntryReply, error) {
	return change(x, x.Child.Mkdir, ctx, q)
}

func (x *freezer) Mknod(ctx context.Context, q *fop.MknodReq) (*fop.EntryReply, error) {
	return change(x, x.Child.Mknod, ctx, q)
}

func (x *freezer) Symlink(ctx context.Context, q *fop.SymlinkReq) (*fop.EntryReply, error) {
	return change(x, x.Child.Symlink, ctx, q)
}

func (x *freezer) Link(ctx context.Context, q *fop.LinkReq) (*fop.EntryReply, error) {
	return change(x, x.Child.Link, ctx, q)
}

func (x *freezer) Unlink(ctx context.Context, q *fop.UnlinkReq) (*fop.RemoveReply, error) {
	return change(x, x.Child.Unlink, ctx, q)
}

func (x *freezer) Rmdir(ctx context.Context, q *fop.RmdirReq) (*fop.RemoveReply, error) {
	return change(x, x.Child.Rmdir, ctx, q)
}

func (x *freezer) Rename(ctx context.Context, q *fop.RenameReq) (*fop.RenameReply, error) {
	return change(x, x.Child.Rename, ctx, q)
}

func (x *freezer) Setattr(ctx context.Context, q *fop.SetattrReq) (*fop.InodeReply, error) {
	return change(x, x.Child.Setattr, ctx, q)
}

func (x *freezer) Truncate(ctx context.Context, q *fop.TruncateReq) (*fop.InodeReply, error) {
	return change(x, x.Child.Truncate, ctx, q)
}

func (x *freezer) Setxattr(ctx context.Context, q *fop.SetxattrReq) (*fop.InodeReply, error) {
	return change(x, x.Child.Setxattr, ctx, q)
}

func (x *freezer) Removexattr(ctx context.Context, q *fop.RemovexattrReq) (*fop.InodeReply, error) {
	return change(x, x.Child.Removexattr, ctx, q)
}

func (x *freezer) Xattrop(ctx context.Context, q *fop.XattropReq) (*fop.XattropReply, error) {
	return change(x, x.Child.Xattrop, ctx, q)
}

func (x *freezer) Release(ctx context.Context, q *fop.ReleaseReq) (*fop.ReleaseReply, error) {
	if !slices.ContainsFunc(q.Items, func(it fop.ReleaseItem) bool { return len(it.Undo) > 0 }) {
		return x.Child.Release(ctx, q) // a sync can take long, and changes nothing
	}
	return change(x, x.Child.Release, ctx, q)
}

// file is an open file.
type file struct {
	xlator.PassFile
	x *freezer
}

func (f *file) Writev(ctx context.Context, q *fop.WritevReq) (*fop.WritevReply, error) {
	return change(f.x, f.Child.Writev, ctx, q)
}

func (f *file) Fallocate(ctx context.Context, q *fop.FallocateReq) (*fop.InodeReply, error) {
	return change(f.x, f.Child.Fallocate, ctx, q)
}

// CopyFileRange hands the child its own file.
func (f *file) CopyFileRange(ctx context.Context, q *fop.CopyRangeReq, dst xlator.File) (*fop.CopyRangeReply, error) {
	d, ok := dst.(*file)
	if !ok {
		return nil, syscall.EXDEV
	}
	f.x.gate.Enter()
	defer f.x.gate.Leave()
	return f.Child.CopyFileRange(ctx, q, d.Child)
}
