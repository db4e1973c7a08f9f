package appends

import (
	"context"
	"sync/atomic"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

type file struct {
	xlator.PassFile
	x      *recorder
	gfid   fop.GFID
	bareAt atomic.Uint64 // the result of stores when the file was last found to have no receipts
}

// stores returns a number, never 0, that changes whenever the file may have got receipts.
func (f *file) stores() uint64 { return f.x.stores[f.gfid[15]].Load() + 1 }

// Writev keeps the receipts locked until an append is complete.
func (f *file) Writev(ctx context.Context, q *fop.WritevReq) (_ *fop.WritevReply, err error) {
	if q.Append != nil {
		defer f.x.lock(f.gfid)()
		err = f.prepare(ctx, &q.Req, q.Change)
	} else {
		err = f.settle(ctx, &q.Req, q.Change)
	}
	if err != nil {
		return nil, err
	}
	return f.Child.Writev(ctx, q)
}

func (f *file) Fallocate(ctx context.Context, q *fop.FallocateReq) (*fop.InodeReply, error) {
	if err := f.settle(ctx, &q.Req, nil); err != nil {
		return nil, err
	}
	return f.Child.Fallocate(ctx, q)
}

func (f *file) CopyFileRange(ctx context.Context, q *fop.CopyRangeReq, dst xlator.File) (*fop.CopyRangeReply, error) {
	to, ok := dst.(*file)
	if !ok {
		return nil, syscall.EXDEV
	}
	if err := to.settle(ctx, &q.Req, nil); err != nil {
		return nil, err
	}
	return f.Child.CopyFileRange(ctx, q, to.Child)
}

// settle is prepare for a change that is no append. It costs nothing for a file without receipts.
func (f *file) settle(ctx context.Context, q *fop.Req, c *fop.Change) error {
	if f.bareAt.Load() == f.stores() || isCopying(q) {
		return nil
	}
	defer f.x.lock(f.gfid)()
	return f.prepare(ctx, q, c)
}

// prepare stores the receipts for the change q, with the lock held. c is nil unless the file is dispersed.
func (f *file) prepare(ctx context.Context, q *fop.Req, c *fop.Change) error {
	stores := f.stores()
	s, err := f.x.load(ctx, f.gfid, fop.ReceiptsXattr)
	switch {
	case fop.IsGone(err): // nobody can ask about it any more
		return nil
	case err != nil:
		return err
	case q.Append == nil && len(s.stored.Value) == 0:
		f.bareAt.Store(stores)
		return nil
	case c == nil:
		return f.x.prepare(ctx, q, s, uncut)
	}
	s.size = uint64(c.PrevSize) // the brick is about to discard any later version
	return f.x.prepare(ctx, q, s, uint64(c.Next.Size))
}
