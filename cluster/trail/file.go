package trail

import (
	"context"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A file is open on the brick, or will be when its request has been sent.
type file struct {
	x *Queue
	// child is set before the step that opens the file is done, unless that fails. It is read after draining the queue.
	child xlator.File
}

// own returns the file for one that the brick has opened already.
func (x *Queue) own(child xlator.File) xlator.File { return &file{x, child} }

// onFile performs a fop once the queue has drained. It returns EBADFD if the file could not be opened, as a connection
// does for one that it could not open again.
func onFile[Q, R any](ctx context.Context, f *file, do func(xlator.File, context.Context, Q) (*R, error), q Q) (*R,
	error) {
	if err := f.x.Drain(ctx); err != nil {
		return nil, err
	}
	if f.child == nil {
		return nil, syscall.EBADFD
	}
	return do(f.child, ctx, q)
}

// Close keeps its place in the queue too, since an unlinked file must last for the requests before it.
func (f *file) Close() error {
	if !f.x.closeLater(f) {
		f.closeNow()
	}
	return nil
}

func (f *file) closeNow() {
	if f.child != nil {
		f.child.Close()
	}
}

// CopyFileRange is never asked of an arbiter, which has no data.
func (f *file) CopyFileRange(context.Context, *fop.CopyRangeReq, xlator.File) (*fop.CopyRangeReply, error) {
	return nil, syscall.EXDEV
}

func (f *file) Readv(ctx context.Context, q *fop.ReadvReq) (*fop.ReadvReply, error) {
	return onFile(ctx, f, xlator.File.Readv, q)
}

func (f *file) Writev(ctx context.Context, q *fop.WritevReq) (*fop.WritevReply, error) {
	return onFile(ctx, f, xlator.File.Writev, q)
}

func (f *file) Fsync(ctx context.Context, q *fop.FsyncReq) (*fop.InodeReply, error) {
	return onFile(ctx, f, xlator.File.Fsync, q)
}

func (f *file) Flush(ctx context.Context, q *fop.FlushReq) (*fop.Empty, error) {
	return onFile(ctx, f, xlator.File.Flush, q)
}

func (f *file) Fallocate(ctx context.Context, q *fop.FallocateReq) (*fop.InodeReply, error) {
	return onFile(ctx, f, xlator.File.Fallocate, q)
}

func (f *file) Seek(ctx context.Context, q *fop.SeekReq) (*fop.SeekReply, error) {
	return onFile(ctx, f, xlator.File.Seek, q)
}

func (f *file) Lk(ctx context.Context, q *fop.LkReq) (*fop.LkReply, error) {
	return onFile(ctx, f, xlator.File.Lk, q)
}

func (f *file) Rchecksum(ctx context.Context, q *fop.RchecksumReq) (*fop.RchecksumReply, error) {
	return onFile(ctx, f, xlator.File.Rchecksum, q)
}
