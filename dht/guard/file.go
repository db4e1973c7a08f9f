package guard

import (
	"context"
	"math"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// file is an open file.
type file struct {
	xlator.PassFile
	x       *Guard
	g       fop.GFID
	in      *inode
	appends bool // open with O_APPEND
}

var _ xlator.File = (*file)(nil)

func (x *Guard) Create(ctx context.Context, q *fop.CreateReq) (*xlator.CreateReply, error) {
	r, err := makeName(ctx, x, &q.Req, q.Parent, xlator.Xlator.Create, q)
	if err == nil {
		r.File = x.newFile(r.File, q.GFID, q.Flags, false)
	}
	return r, err
}

// Open allows an internal request to open a file that has moved, even on behalf of an application. The application is
// refused when it uses the handle.
func (x *Guard) Open(ctx context.Context, q *fop.OpenReq) (*xlator.OpenReply, error) {
	defer x.share(q.GFID, q.GFID)()
	moved, err := x.hasMoved(ctx, q.GFID)
	if err != nil || moved && q.ByProgram() {
		return nil, refusal(err)
	}
	r, err := x.Child.Open(ctx, q)
	if err == nil {
		f := x.newFile(r.File, q.GFID, q.Flags, moved)
		if q.Flags&syscall.O_TRUNC != 0 {
			f.in.note(fop.From(0))
		}
		r.File = f
	}
	return r, err
}

func (x *Guard) newFile(child xlator.File, g fop.GFID, flags uint32, moved bool) *file {
	x.mu.Lock()
	defer x.mu.Unlock()
	in := x.open[g]
	if in == nil {
		in = &inode{}
		in.moved.Store(&moved)
		x.open[g] = in
	}
	in.opens++
	return &file{xlator.PassFile{Child: child}, x, g, in, flags&syscall.O_APPEND != 0}
}

func (f *file) Close() error {
	f.x.mu.Lock()
	if f.in.opens--; f.in.opens == 0 && f.x.open[f.g] == f.in {
		delete(f.x.open, f.g)
	}
	f.x.mu.Unlock()
	return f.Child.Close()
}

// check returns EREMCHG if an application uses a file that has moved, or inode.replaced if the handle is obsolete.
func (f *file) check(ctx context.Context, q *fop.Req) error {
	if why := f.in.replaced.Load(); why != 0 {
		return syscall.Errno(why)
	}
	if moved := f.in.moved.Load(); moved != nil {
		return verdict(q, *moved)
	}
	defer f.x.share(f.g, f.g)() // keeps the state from changing while we read it
	return f.checkShared(ctx, q)
}

// checkShared is check with the file's inode locked.
func (f *file) checkShared(ctx context.Context, q *fop.Req) error {
	if why := f.in.replaced.Load(); why != 0 {
		return syscall.Errno(why)
	}
	moved := f.in.moved.Load()
	if moved == nil {
		now, err := f.x.hasMoved(ctx, f.g)
		if err != nil {
			return err
		}
		moved = &now
		f.in.moved.Store(moved)
	}
	return verdict(q, *moved)
}

func verdict(q *fop.Req, moved bool) error {
	if moved && q.ByProgram() {
		return syscall.EREMCHG
	}
	return nil
}

// reading runs a read-only fop without locking the inode. It repeats the check afterwards, because a migration may have
// emptied this copy in the meantime.
func reading[Q, R any](ctx context.Context, f *file, h *fop.Req, do func(xlator.File, context.Context, Q) (R, error),
	q Q) (R, error) {
	if err := f.check(ctx, h); err != nil {
		var none R
		return none, err
	}
	r, err := do(f.Child, ctx, q)
	if e := f.check(ctx, h); e != nil {
		var none R
		return none, e
	}
	return r, err
}

// lockForChange keeps the file from being frozen until unlock is called. It returns EREMCHG if it already is.
func (f *file) lockForChange(ctx context.Context, q *fop.Req) (unlock func(), err error) {
	unlock = f.x.share(f.g, f.g)
	if err := f.checkShared(ctx, q); err != nil {
		unlock()
		return nil, err
	}
	return unlock, nil
}

func (f *file) Readv(ctx context.Context, q *fop.ReadvReq) (*fop.ReadvReply, error) {
	return reading(ctx, f, &q.Req, xlator.File.Readv, q)
}

func (f *file) Seek(ctx context.Context, q *fop.SeekReq) (*fop.SeekReply, error) {
	return reading(ctx, f, &q.Req, xlator.File.Seek, q)
}

func (f *file) Rchecksum(ctx context.Context, q *fop.RchecksumReq) (*fop.RchecksumReply, error) {
	return reading(ctx, f, &q.Req, xlator.File.Rchecksum, q)
}

func (f *file) Fsync(ctx context.Context, q *fop.FsyncReq) (*fop.InodeReply, error) {
	return reading(ctx, f, &q.Req, xlator.File.Fsync, q)
}

// Writev records the range that was written. For an append, that is known only from the reply.
func (f *file) Writev(ctx context.Context, q *fop.WritevReq) (*fop.WritevReply, error) {
	unlock, err := f.lockForChange(ctx, &q.Req)
	if err != nil {
		return nil, err
	}
	defer unlock()
	r, err := f.Child.Writev(ctx, q)
	if q.Change != nil {
		for _, s := range append(q.Change.Spans(), q.Change.Allocate) {
			f.in.note(s)
		}
	} else {
		f.in.note(fop.Span{Off: q.Off, End: q.Off + int64(len(q.Data))})
	}
	if err != nil && f.appends {
		f.in.note(fop.From(0)) // it may have failed half-way
	} else if err == nil && r.Post.Size > r.Pre.Size {
		f.in.note(fop.Span{Off: int64(r.Pre.Size), End: int64(r.Post.Size)})
	}
	return r, err
}

func (f *file) Fallocate(ctx context.Context, q *fop.FallocateReq) (*fop.InodeReply, error) {
	unlock, err := f.lockForChange(ctx, &q.Req)
	if err != nil {
		return nil, err
	}
	defer unlock()
	r, err := f.Child.Fallocate(ctx, q)
	s := fop.Span{Off: q.Off, End: min(q.Off, math.MaxInt64-q.Len) + q.Len}
	if q.Mode&(unix.FALLOC_FL_COLLAPSE_RANGE|unix.FALLOC_FL_INSERT_RANGE) != 0 {
		s = fop.From(q.Off) // the rest of the file has shifted
	}
	f.in.note(s)
	return r, err
}

// Lk releases a newly granted lock if the file began to migrate during the wait, because other clients now take their
// locks on the new subvolume.
//
// A client with a write delegation requests locks from all bricks in parallel (cluster/lease/program_locks.go). If
// another request raced with that, both could be refused, so the delegation is recalled first. A lower layer cannot do
// this, because it would wait while we hold the inode lock, which the delegation's holder may need.
func (f *file) Lk(ctx context.Context, q *fop.LkReq) (*fop.LkReply, error) {
	if q.Cmd != fop.LkGet && q.Type != fop.LkUnlock {
		if err := f.x.awaitWriteBack(ctx, &q.Req, f.g); err != nil {
			return nil, err
		}
	}
	if q.Cmd != fop.LkWait || q.Type == fop.LkUnlock {
		unlock, err := f.lockForChange(ctx, &q.Req)
		if err != nil {
			return nil, err
		}
		defer unlock()
		return f.Child.Lk(ctx, q)
	}
	if err := f.check(ctx, &q.Req); err != nil {
		return nil, err
	}
	r, err := f.Child.Lk(ctx, q)
	if err != nil {
		return nil, err
	}
	if err := f.check(ctx, &q.Req); err != nil {
		for _, back := range q.Undo(r) {
			f.Child.Lk(context.WithoutCancel(ctx), &back)
		}
		return nil, err
	}
	return r, nil
}

// Flush is refused if the file has moved, because the locks that it should release have moved with it.
func (f *file) Flush(ctx context.Context, q *fop.FlushReq) (*fop.Empty, error) {
	unlock, err := f.lockForChange(ctx, &q.Req)
	if fop.IsMoved(err) {
		return nil, err
	} else if err == nil {
		defer unlock()
	}
	return f.Child.Flush(ctx, q)
}

// CopyFileRange checks both files, and unwraps dst for the child.
func (f *file) CopyFileRange(ctx context.Context, q *fop.CopyRangeReq, dst xlator.File) (*fop.CopyRangeReply, error) {
	d, ok := dst.(*file)
	if !ok {
		return nil, syscall.EXDEV
	}
	defer f.x.share(f.g, d.g)()
	for _, f := range []*file{f, d} {
		if err := f.checkShared(ctx, &q.Req); err != nil {
			return nil, err
		}
	}
	r, err := f.Child.CopyFileRange(ctx, q, d.Child)
	d.in.note(fop.Span{Off: q.DstOff, End: min(q.DstOff, math.MaxInt64-q.Len) + q.Len})
	return r, err
}
