package writebehind

import (
	"context"
	"sync"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// file is an open file.
type file struct {
	b     *writeBehind
	gfid  fop.GFID
	flags uint32

	// resent says that the caller will create the file itself if its buffered creation fails (see fop.Breaker).
	resent bool

	mu     sync.Mutex  // guards the fields below
	child  xlator.File // nil while the creation is buffered, or after it has failed
	failed error       // why there is no child
}

// created records the outcome of a buffered creation.
func (f *file) created(child xlator.File, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.child, f.failed = child, err
}

// opened returns the file on the bricks, for the request q.
func (f *file) opened(ctx context.Context, q *fop.Req) (xlator.File, error) {
	if err := q.Breaker.Err(); err != nil {
		return nil, err
	}
	f.mu.Lock()
	child, failed := f.child, f.failed
	f.mu.Unlock()
	if child == nil && f.resent && !xlator.IsAnswered(ctx) { // an open may heal, which waits for the queue
		return f.reopen(ctx)
	}
	return child, failed
}

// reopen opens a file that the caller has created after its buffered creation failed. Of concurrent calls, the first
// to succeed provides the file for all.
func (f *file) reopen(ctx context.Context) (xlator.File, error) {
	r, err := f.b.Child.Open(ctx, &fop.OpenReq{Req: fop.Req{Caller: &fop.Caller{}}, GFID: f.gfid, Flags: f.flags})
	if err != nil {
		return nil, err
	}
	f.mu.Lock()
	first := f.child
	if first == nil {
		f.child, f.failed = r.File, nil
	}
	f.mu.Unlock()
	if first == nil {
		return r.File, nil
	}
	r.File.Close()
	return first, nil
}

// there waits for the file's buffered changes, and returns the file on the bricks.
func (f *file) there(ctx context.Context, q *fop.Req) (xlator.File, error) {
	f.b.await(f.gfid)
	return f.opened(ctx, q)
}

// onFile performs a fop that does not modify the file, after its buffered changes.
func onFile[Q request, R any](ctx context.Context, f *file, q Q,
	do func(xlator.File, context.Context, Q) (R, error)) (R, error) {
	child, err := f.there(ctx, q.Header())
	if err != nil {
		var none R
		return none, err
	}
	return do(child, ctx, q)
}

// durable are the flags with which a write must be on disk when it returns.
const durable = syscall.O_SYNC | syscall.O_DSYNC

// Writev implements xlator.File.
func (f *file) Writev(ctx context.Context, q *fop.WritevReq) (*fop.WritevReply, error) {
	if q.Later == nil || (f.flags|q.Flags)&durable != 0 || q.Flags&fop.WriteInPlace != 0 || len(q.Data) == 0 ||
		len(q.More) > 0 || !f.b.isDelegated(f.gfid) {
		return f.writeNow(ctx, q)
	}
	done := q.Later(f.gfid)
	if done == nil {
		return f.writeNow(ctx, q)
	}
	w := newWrite(f, q)
	c := &change{dones: []func(error){done}, write: w, make: w.make}
	appends := f.flags&syscall.O_APPEND != 0
	if pre, post, ok := f.b.buffer(f.gfid, c, len(q.Data), func(a *fop.Iatt) bool {
		return written(a, q, appends)
	}); ok {
		return &fop.WritevReply{N: len(q.Data), Pre: pre, Post: post}, nil
	}
	w.free()
	done(nil) // not buffered after all, so any error goes to the caller
	return f.writeNow(ctx, q)
}

// writeNow writes synchronously, after the file's buffered changes.
func (f *file) writeNow(ctx context.Context, q *fop.WritevReq) (*fop.WritevReply, error) {
	var r *fop.WritevReply
	err := f.changes(ctx, &q.Req, func(child xlator.File) (*fop.Iatt, error) {
		a, err := child.Writev(ctx, q)
		if err != nil {
			return nil, err
		}
		r = a
		return &r.Post, nil
	})
	return r, err
}

// changes performs a synchronous change of the file, after its buffered ones. do returns the new attributes.
func (f *file) changes(ctx context.Context, q *fop.Req, do func(child xlator.File) (*fop.Iatt, error)) error {
	child, err := f.there(ctx, q)
	if err != nil {
		return err
	}
	at := f.b.begin(f.gfid)
	var post *fop.Iatt
	if err = q.Breaker.Err(); err == nil { // begin may have waited for newer changes
		post, err = do(child)
	}
	f.b.end(f.gfid, at, post)
	return err
}

func (f *file) Fallocate(ctx context.Context, q *fop.FallocateReq) (r *fop.InodeReply, err error) {
	err = f.changes(ctx, &q.Req, func(child xlator.File) (*fop.Iatt, error) {
		if r, err = child.Fallocate(ctx, q); err != nil {
			return nil, err
		}
		return &r.Post, nil
	})
	return r, err
}

func (f *file) CopyFileRange(ctx context.Context, q *fop.CopyRangeReq, dst xlator.File) (r *fop.CopyRangeReply,
	err error) {
	d, ok := dst.(*file)
	if !ok {
		return nil, syscall.EXDEV
	}
	from, err := f.there(ctx, &q.Req)
	if err != nil {
		return nil, err
	}
	err = d.changes(ctx, &q.Req, func(to xlator.File) (*fop.Iatt, error) {
		if r, err = from.CopyFileRange(ctx, q, to); err != nil {
			return nil, err
		}
		return &r.Post, nil
	})
	return r, err
}

func (f *file) Readv(ctx context.Context, q *fop.ReadvReq) (*fop.ReadvReply, error) {
	return onFile(ctx, f, q, xlator.File.Readv)
}

func (f *file) Fsync(ctx context.Context, q *fop.FsyncReq) (*fop.InodeReply, error) {
	return onFile(ctx, f, q, xlator.File.Fsync)
}

func (f *file) Flush(ctx context.Context, q *fop.FlushReq) (*fop.Empty, error) {
	if q.NoLocks {
		f.b.await(f.gfid)
		return &fop.Empty{}, nil
	}
	return onFile(ctx, f, q, xlator.File.Flush)
}

func (f *file) Seek(ctx context.Context, q *fop.SeekReq) (*fop.SeekReply, error) {
	return onFile(ctx, f, q, xlator.File.Seek)
}

func (f *file) Lk(ctx context.Context, q *fop.LkReq) (*fop.LkReply, error) {
	return onFile(ctx, f, q, xlator.File.Lk)
}

func (f *file) Rchecksum(ctx context.Context, q *fop.RchecksumReq) (*fop.RchecksumReply, error) {
	return onFile(ctx, f, q, xlator.File.Rchecksum)
}

// Close closes the file, or queues that behind its buffered changes.
func (f *file) Close() error {
	f.b.mu.Lock()
	in := f.b.inodes[f.gfid]
	if in == nil || len(in.queue) == 0 {
		f.b.mu.Unlock()
		return f.close()
	}
	closing := func(context.Context) (*fop.Iatt, error) { return nil, f.close() }
	f.b.push(in, &change{done: make(chan struct{}), closes: f, iatt: in.iatt, make: closing, always: true})
	f.b.mu.Unlock()
	return nil
}

func (f *file) close() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.child == nil {
		return nil
	}
	return f.child.Close()
}
