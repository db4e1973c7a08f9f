package permit

import (
	"cmp"
	"context"
	"sync/atomic"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// opened is a file or directory that is open. A chmod does not take it away, as on a local disk; new Rights may. So it
// is checked once for each of the client's terms.
type opened struct {
	view               *View
	gfid               fop.GFID
	readable, writable atomic.Pointer[terms] // under which that was last found
}

func (o *opened) reading(ctx context.Context, q *fop.Req) check {
	return o.once(ctx, q, &o.readable, (*check).reads)
}

func (o *opened) writing(ctx context.Context, q *fop.Req) check {
	return o.once(ctx, q, &o.writable, (*check).writes)
}

// once judges by the reach: a descriptor may have been handed to another user.
func (o *opened) once(ctx context.Context, q *fop.Req, found *atomic.Pointer[terms],
	need func(*check, fop.GFID)) check {
	c := o.view.check(ctx, q)
	if c.decided() || found.Load() == c.terms {
		return c
	}
	wide := c.byReach()
	if need(&wide, o.gfid); wide.err == nil {
		found.Store(c.terms)
	}
	c.err = wide.err
	return c
}

// Open implements xlator.Inodes.
func (v *View) Open(ctx context.Context, q *fop.OpenReq) (*xlator.OpenReply, error) {
	c, f := v.check(ctx, &q.Req), &file{opened: opened{view: v, gfid: q.GFID}}
	if q.Flags&syscall.O_ACCMODE != syscall.O_WRONLY && !c.free {
		c.reads(q.GFID)
		f.readable.Store(c.terms)
	}
	if q.Flags&(syscall.O_ACCMODE|syscall.O_TRUNC) != syscall.O_RDONLY && !c.free {
		c.writes(q.GFID)
		f.writable.Store(c.terms)
	}
	r, err := then(&c, v.child.Open, q)
	if err != nil {
		return nil, err
	}
	if r.Content != nil && f.reading(ctx, &q.Req).err != nil {
		r.Content = nil
	}
	f.child, r.File, r.Xattrs = r.File, f, c.readable(q.GFID, r.Xattrs)
	return r, nil
}

type file struct {
	opened
	child xlator.File
}

func (f *file) Readv(ctx context.Context, q *fop.ReadvReq) (*fop.ReadvReply, error) {
	c := f.reading(ctx, &q.Req)
	return then(&c, f.child.Readv, q)
}

func (f *file) Rchecksum(ctx context.Context, q *fop.RchecksumReq) (*fop.RchecksumReply, error) {
	c := f.reading(ctx, &q.Req)
	return then(&c, f.child.Rchecksum, q)
}

func (f *file) Writev(ctx context.Context, q *fop.WritevReq) (*fop.WritevReply, error) {
	c := f.writing(ctx, &q.Req)
	return then(&c, f.child.Writev, q)
}

func (f *file) Fallocate(ctx context.Context, q *fop.FallocateReq) (*fop.InodeReply, error) {
	c := f.writing(ctx, &q.Req)
	return then(&c, f.child.Fallocate, q)
}

func (f *file) CopyFileRange(ctx context.Context, q *fop.CopyRangeReq, dst xlator.File) (*fop.CopyRangeReply, error) {
	to, ok := dst.(*file)
	if !ok {
		return nil, syscall.EXDEV
	}
	if err := cmp.Or(f.reading(ctx, &q.Req).err, to.writing(ctx, &q.Req).err); err != nil {
		return nil, err
	}
	return f.child.CopyFileRange(ctx, q, to.child)
}

func (f *file) Seek(ctx context.Context, q *fop.SeekReq) (*fop.SeekReply, error) {
	return f.child.Seek(ctx, q)
}

func (f *file) Fsync(ctx context.Context, q *fop.FsyncReq) (*fop.InodeReply, error) {
	return f.child.Fsync(ctx, q)
}

func (f *file) Flush(ctx context.Context, q *fop.FlushReq) (*fop.Empty, error) {
	return f.child.Flush(ctx, q)
}

func (f *file) Lk(ctx context.Context, q *fop.LkReq) (*fop.LkReply, error) {
	return f.child.Lk(ctx, q)
}

func (f *file) Close() error { return f.child.Close() }

// Opendir implements xlator.Inodes.
func (v *View) Opendir(ctx context.Context, q *fop.OpendirReq) (*xlator.OpendirReply, error) {
	c := v.check(ctx, &q.Req)
	switch q.GFID {
	case fop.IndexPending, fop.IndexDirty, fop.IndexEntries:
		c.require(c.terms.Server, syscall.EPERM)
	}
	c.reads(q.GFID)
	r, err := then(&c, v.child.Opendir, q)
	if err == nil {
		r.Dir = &dir{child: r.Dir, opened: opened{view: v, gfid: q.GFID}}
	}
	return r, err
}

type dir struct {
	opened
	child xlator.Dir
}

func (d *dir) Readdirp(ctx context.Context, q *fop.ReaddirpReq) (*fop.ReaddirpReply, error) {
	c := d.reading(ctx, &q.Req)
	r, err := then(&c, d.child.Readdirp, q)
	if err == nil && !c.free {
		for i := range r.Entries {
			e := &r.Entries[i]
			e.Xattrs = c.readable(e.Iatt.GFID, e.Xattrs)
		}
	}
	return r, err
}

func (d *dir) Fsync(ctx context.Context, q *fop.FsyncReq) (*fop.Empty, error) {
	return d.child.Fsync(ctx, q)
}

func (d *dir) Close() error { return d.child.Close() }
