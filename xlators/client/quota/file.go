package quota

import (
	"context"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// An openInode remembers the size of a file that is in use, so that a write need not ask for it. Another client may
// have changed it since. That can make one change cost too little, but never gets one refused.
type openInode struct {
	gfid  fop.GFID
	users int
	size  atomic.Uint64 // as of the last reply
}

// use returns the state of an inode, until unuse.
func (e *enforcer) use(g fop.GFID) *openInode {
	e.mu.Lock()
	defer e.mu.Unlock()
	in := e.open[g]
	if in == nil {
		in = &openInode{gfid: g}
		e.open[g] = in
	}
	in.users++
	return in
}

func (e *enforcer) unuse(in *openInode) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if in.users--; in.users == 0 {
		delete(e.open, in.gfid)
	}
}

func (in *openInode) saw(a *fop.Iatt) {
	if a.Known() {
		in.size.Store(a.Size)
	}
}

// stat refreshes the size.
func (e *enforcer) stat(ctx context.Context, q *fop.Req, in *openInode) error {
	r, err := e.Child.Stat(ctx, &fop.StatReq{Req: fop.Req{Caller: q.Caller}, GFID: in.gfid})
	if err == nil {
		in.saw(&r.Iatt)
	}
	return err
}

// grow charges a change that makes a file at least end bytes long, or appends so many bytes.
func (e *enforcer) grow(ctx context.Context, q *fop.Req, in *openInode, end, appended uint64) (*charge, error) {
	cost := func() fop.Space {
		size := in.size.Load()
		return fop.Space{Bytes: fop.QuotaBytes(max(end, size+appended)) - fop.QuotaBytes(size)}
	}
	need := cost()
	if need.Bytes == 0 || exempt(q) {
		return nil, nil
	}
	c, s, err := e.charge(ctx, in.gfid, need)
	if err == nil && s.isTrash() { // all of it has to fit, as if it had grown before it was deleted
		c.release()
		if err := e.stat(ctx, q, in); err != nil {
			return nil, err
		}
		whole := fop.QuotaBytes(max(end, in.size.Load()+appended))
		return e.reservations.charge(ctx, s.limits, fop.Space{Bytes: whole})
	}
	if err == syscall.EDQUOT && e.stat(ctx, q, in) == nil && cost() != need {
		return e.reservations.charge(ctx, s.limits, cost())
	}
	return c, err
}

// endOf returns the end of a range, or 0 if it is empty or invalid.
func endOf(off, length int64) uint64 {
	if off < 0 || length <= 0 || off+length < 0 {
		return 0
	}
	return uint64(off + length)
}

func (e *enforcer) Truncate(ctx context.Context, q *fop.TruncateReq) (*fop.InodeReply, error) {
	in := e.use(q.GFID)
	defer e.unuse(in)
	if q.Size > 0 {
		if err := e.stat(ctx, &q.Req, in); err != nil {
			return nil, err
		}
	}
	c, err := e.grow(ctx, &q.Req, in, q.Size, 0)
	if err != nil {
		return nil, err
	}
	defer c.release()
	r, err := e.Child.Truncate(ctx, holding(c, q))
	if err != nil {
		return nil, err
	}
	if in.saw(&r.Post); r.Pre.Size > q.Size {
		e.reservations.truncated.Set(time.Now())
	}
	return r, nil
}

func (e *enforcer) Open(ctx context.Context, q *fop.OpenReq) (*xlator.OpenReply, error) {
	r, err := e.Child.Open(ctx, q)
	if err != nil {
		return nil, err
	}
	f := e.newFile(r.File, q.GFID, q.Flags, &r.Iatt)
	if r.File = f; q.Flags&syscall.O_TRUNC != 0 {
		f.in.size.Store(0)
		e.reservations.truncated.Set(time.Now())
	}
	return r, nil
}

// file is an open file.
type file struct {
	xlator.PassFile
	e     *enforcer
	in    *openInode
	flags uint32
}

func (e *enforcer) newFile(child xlator.File, g fop.GFID, flags uint32, a *fop.Iatt) *file {
	f := &file{xlator.PassFile{Child: child}, e, e.use(g), flags}
	f.in.saw(a)
	return f
}

func (f *file) Close() error {
	f.e.unuse(f.in)
	return f.Child.Close()
}

func (f *file) Writev(ctx context.Context, q *fop.WritevReq) (*fop.WritevReply, error) {
	end, appended := endOf(q.Off, int64(len(q.Data))), uint64(0)
	for _, p := range q.More {
		end = max(end, endOf(p.Off, int64(len(p.Data))))
	}
	if (f.flags|q.Flags)&syscall.O_APPEND != 0 && q.Flags&fop.WriteInPlace == 0 {
		end, appended = 0, uint64(len(q.Data))
	}
	c, err := f.e.grow(ctx, &q.Req, f.in, end, appended)
	if err != nil {
		return nil, err
	}
	defer c.release()
	r, err := f.Child.Writev(ctx, holding(c, q))
	if err == nil {
		f.in.saw(&r.Post)
	}
	return r, err
}

// Fallocate refuses to allocate beyond the end of a file under a limit, because those blocks would not be counted.
func (f *file) Fallocate(ctx context.Context, q *fop.FallocateReq) (*fop.InodeReply, error) {
	if q.Mode&unix.FALLOC_FL_PUNCH_HOLE != 0 {
		return f.Child.Fallocate(ctx, q)
	}
	if err := f.e.stat(ctx, &q.Req, f.in); err != nil {
		return nil, err
	}
	c, err := f.e.grow(ctx, &q.Req, f.in, endOf(q.Off, q.Len), 0)
	if err != nil {
		return nil, err
	}
	defer c.release()
	if q.Mode&unix.FALLOC_FL_KEEP_SIZE != 0 && c.limitsBytes() {
		return nil, syscall.EOPNOTSUPP
	}
	r, err := f.Child.Fallocate(ctx, holding(c, q))
	if err == nil {
		f.in.saw(&r.Post)
	}
	return r, err
}

func (f *file) CopyFileRange(ctx context.Context, q *fop.CopyRangeReq, dst xlator.File) (*fop.CopyRangeReply, error) {
	to, ok := dst.(*file)
	if !ok {
		return nil, syscall.EXDEV
	}
	if err := f.e.stat(ctx, &q.Req, f.in); err != nil { // cp asks for far more than the source has
		return nil, err
	}
	c, err := f.e.grow(ctx, &q.Req, to.in, endOf(q.DstOff, min(q.Len, int64(f.in.size.Load())-q.Off)), 0)
	if err != nil {
		return nil, err
	}
	defer c.release()
	r, err := f.Child.CopyFileRange(ctx, holding(c, q), to.Child)
	if err == nil {
		to.in.saw(&r.Post)
	}
	return r, err
}
