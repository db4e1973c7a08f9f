package fragment

import (
	"cmp"
	"context"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// capability is the xattr that the kernel removes when a file is written or truncated.
const capability = "security.capability"

// share returns the part of a fragment that belongs to a span of whole stripes.
func (x *store) share(s fop.Span) fop.Span {
	return fop.Span{Off: x.Length(s.Off), End: x.Length(s.End)}
}

// wellFormed checks a change that comes with n bytes of data.
func (x *store) wellFormed(c *fop.Change, n int) bool {
	if c == nil || c.Next.Number >= fop.Rebuilding || c.Next.Size < 0 || c.Next.Size > x.MaxSize() ||
		len(c.Writes) > fop.MostSpans || n > maxRecord/2 {
		return false
	}
	var end, total int64
	for _, s := range c.Writes {
		if s.Off < end || s.End <= s.Off {
			return false
		}
		end, total = s.End, total+s.End-s.Off
	}
	return end <= x.Up(c.Next.Size) && total == int64(n)*int64(x.Data) &&
		!slices.ContainsFunc(append(c.Spans(), c.Allocate), func(s fop.Span) bool {
			return s.Off < 0 || s.End < s.Off || s.End > x.MaxSize() || x.Down(s.Off) != s.Off || x.Down(s.End) != s.End
		})
}

// change performs q.Change through the client's open file f. After an error the new version does not exist.
func (in *inode) change(ctx context.Context, f xlator.File, q *fop.WritevReq) (*fop.WritevReply, error) {
	if !in.x.wellFormed(q.Change, len(q.Data)) {
		return nil, syscall.EINVAL
	}
	disk, err := in.prepare(ctx, q.Change)
	if err != nil {
		return nil, err
	}
	reply := &fop.WritevReply{N: len(q.Data), Pre: *disk}
	in.describe(&reply.Pre)
	w := &writing{inode: in, f: f, q: q, disk: disk}
	if in.rebuilding {
		err = w.follow(ctx)
		in.following = err == nil
	} else if err = w.record(ctx); err != nil && in.rewind(ctx, len(in.records)) != nil {
		err = syscall.EIO
	}
	if err != nil {
		return nil, err
	}
	if q.Change.Next.Size == 0 && in.disputed.Load() {
		in.endDispute(ctx)
	}
	reply.Post, reply.Commit = *w.disk, in.exceeds(1)
	in.describe(&reply.Post)
	return reply, nil
}

// prepare makes c.Prev the newest version, and returns the attributes of the fragment.
func (in *inode) prepare(ctx context.Context, c *fop.Change) (*fop.Iatt, error) {
	a, err := in.stat(ctx)
	if err != nil {
		return nil, err
	}
	if in.following && in.base.Number == c.Prev {
		return &a.Iatt, nil
	}
	switch n, missing := in.find(c.Prev); {
	case missing != nil, n < len(in.records) && !c.Rewind, c.Next.Number <= c.Prev:
		return nil, fop.ErrVersion
	case in.committing:
		err = in.x.commit(ctx, in)[0]
	case in.hasMoreThan(n, &a.Iatt):
		err = in.rewind(ctx, n)
	case in.exceeds(4):
		return nil, syscall.ENOSPC
	default:
		return &a.Iatt, nil
	}
	if err == nil {
		a, err = in.stat(ctx)
	}
	if err != nil {
		return nil, err
	}
	return &a.Iatt, nil
}

// A writing is a change in progress.
type writing struct {
	*inode
	f    xlator.File
	q    *fop.WritevReq
	disk *fop.Iatt // of the fragment
}

// record adds a version without disturbing the earlier ones.
func (w *writing) record(ctx context.Context) error {
	c, data := w.q.Change, w.q.Data
	prev, top := w.newest()
	r := &record{prev: prev, next: c.Next}
	zero := w.x.share(c.Zero)
	if c.Next.Size < prev.Size {
		zero = w.x.share(fop.Span{Off: c.Next.Size, End: prev.Size})
	}
	if e := (extent{Span: fop.Span{Off: zero.Off, End: min(zero.End, top)}, kind: hole}); e.Off < e.End {
		if c.Allocate != (fop.Span{}) {
			e.kind = zeroed
		}
		r.extents = append(r.extents, e)
	}
	if zero.Off = max(zero.Off, top); zero.Off < zero.End { // it has only zeros, but may have been allocated
		_ = fallocate(ctx, w.f, own(), unix.FALLOC_FL_PUNCH_HOLE, zero)
	}
	if err := fallocate(ctx, w.f, w.q.Req, 0, w.x.share(c.Allocate)); err != nil {
		return err
	}
	for _, s := range c.Writes {
		s = w.x.share(s)
		if old := (fop.Span{Off: s.Off, End: min(s.End, top)}); old.Off < old.End {
			if err := w.reserve(ctx, old); err != nil {
				return err
			}
			r.extents, data, s.Off = append(r.extents, extent{Span: old, kind: logged}), data[old.End-old.Off:], old.End
		}
		if n := s.End - s.Off; n > 0 {
			if err := w.write(ctx, data[:n], s.Off); err != nil {
				return err
			}
			r.extents, data = append(r.extents, extent{Span: s, kind: inPlace, sum: checksum(data[:n])}), data[n:]
		}
	}
	r.place(w.logSize(), top)
	if err := w.conclude(ctx, max(r.top, w.x.Length(c.Next.Size))); err != nil {
		return err
	}
	buf := w.x.buffers.Get(int(r.end - r.start))
	defer buf.Free()
	r.encode(buf.B, w.q.Data) // the writes ascend, so the logged data comes first
	w.logged.Store(true)
	err := w.x.logs.WriteAt(w.gfid, buf.B, r.start)
	if err == nil {
		w.push(r)
	}
	return err
}

// follow applies the change directly, because nobody reads a fragment that is being rebuilt.
func (w *writing) follow(ctx context.Context) error {
	c, data := w.q.Change, w.q.Data
	length, zero := w.x.Length(c.Next.Size), w.x.share(c.Zero)
	zero.End = min(zero.End, length)
	if err := erase(ctx, w.f, extent{Span: zero, kind: hole}); err != nil {
		return err
	}
	_ = fallocate(ctx, w.f, w.q.Req, 0, w.x.share(c.Allocate)) // redundancy matters more than the reservation
	for _, s := range c.Writes {
		s = w.x.share(s)
		if err := w.write(ctx, data[:s.End-s.Off], s.Off); err != nil {
			return err
		}
		data = data[s.End-s.Off:]
	}
	w.base = c.Next
	return w.conclude(ctx, length)
}

// reserve allocates a range that the commit will write to, so that it is this request that fails on a full disk.
func (w *writing) reserve(ctx context.Context, s fop.Span) error {
	if !w.disk.HasHoles() {
		return nil
	}
	err := fallocate(ctx, w.f, w.q.Req, 0, s)
	if fop.IsFull(err) { // a full brick refuses even if there is nothing to allocate
		a, e := w.f.Seek(ctx, &fop.SeekReq{Req: own(), Off: s.Off, Whence: unix.SEEK_HOLE})
		if e == nil && a.Off >= s.End {
			return nil
		}
	}
	if fop.Errno(err) == syscall.EOPNOTSUPP {
		return nil
	}
	return err
}

func (w *writing) write(ctx context.Context, data []byte, off int64) error {
	a, err := xlator.WriteAll(ctx, w.f, &fop.WritevReq{Req: w.q.Req, Off: off, Data: data})
	if err == nil {
		w.disk = &a.Post
	}
	return err
}

// conclude gives the fragment its length, and the side effects of a write even if all data went into the log.
func (w *writing) conclude(ctx context.Context, length int64) error {
	if int64(w.disk.Size) != length {
		if err := w.resize(ctx, length); err != nil {
			return err
		}
	}
	if w.disk.Flags&fop.IattNoXattrs == 0 {
		a, err := w.lookup(ctx, capability)
		if err == nil && len(a.Xattrs) > 0 {
			err = w.removeXattrs(ctx, capability)
		}
		if err != nil {
			return err
		}
	}
	return w.write(ctx, nil, length) // sets the times
}

func (in *inode) removeXattrs(ctx context.Context, names ...string) error {
	_, err := in.x.Child.Removexattr(ctx, &fop.RemovexattrReq{Req: own(), GFID: in.gfid, Names: names, Internal: true})
	return err
}

func (in *inode) resize(ctx context.Context, length int64) error {
	_, err := in.x.Child.Truncate(ctx, &fop.TruncateReq{Req: own(), GFID: in.gfid, Size: uint64(length)})
	return err
}

// fallocate is fallocate(2) without a change of length. An empty span is ignored.
func fallocate(ctx context.Context, f xlator.File, q fop.Req, mode uint32, s fop.Span) error {
	if s.Off >= s.End {
		return nil
	}
	_, err := f.Fallocate(ctx,
		&fop.FallocateReq{Req: q, Mode: mode | unix.FALLOC_FL_KEEP_SIZE, Off: s.Off, Len: s.End - s.Off})
	return err
}

// erase applies an extent of zeros.
func erase(ctx context.Context, f xlator.File, e extent) error {
	err := fallocate(ctx, f, own(), unix.FALLOC_FL_PUNCH_HOLE, e.Span)
	if err == nil && e.kind == zeroed {
		_ = fallocate(ctx, f, own(), 0, e.Span) // the contents are right even if another file has taken the space
	}
	if fop.Errno(err) != syscall.EOPNOTSUPP {
		return err
	}
	zeros := make([]byte, 128<<10)
	for err = nil; e.Off < e.End && err == nil; e.Off += int64(len(zeros)) {
		_, err = xlator.WriteAll(ctx, f,
			&fop.WritevReq{Req: own(), Off: e.Off, Data: zeros[:min(e.End-e.Off, 128<<10)]})
	}
	return err
}

// modify calls do with the open fragment, for changes that applications must not notice. It restores the capabilities,
// which may have been set since the write that is now being applied.
func (in *inode) modify(ctx context.Context, do func(xlator.File) error) error {
	o, err := in.x.Child.Open(ctx,
		&fop.OpenReq{Req: own(), GFID: in.gfid, Flags: syscall.O_RDWR, Want: []string{capability}})
	if err != nil {
		return err
	}
	defer o.File.Close()
	if err = do(o.File); len(o.Xattrs) > 0 {
		_, e := in.x.Child.Setxattr(ctx, &fop.SetxattrReq{Req: own(), GFID: in.gfid, Xattrs: o.Xattrs, Internal: true})
		err = cmp.Or(err, e)
	}
	return err
}

// hasMoreThan reports whether there are more than n records, or the data of an append whose record was never written.
func (in *inode) hasMoreThan(n int, disk *fop.Iatt) bool {
	return n < len(in.records) || n == 0 && int64(disk.Size) > in.x.Length(in.base.Size)
}

// rewind discards all but the first n records, and whatever later changes have written in place.
func (in *inode) rewind(ctx context.Context, n int) error {
	in.keep(n)
	v, top := in.newest()
	err := in.trimLog()
	if err == nil && !in.rebuilding {
		err = in.modify(ctx, func(xlator.File) error {
			if err := in.resize(ctx, top); err != nil || in.x.Length(v.Size) <= top {
				return err
			}
			return in.resize(ctx, in.x.Length(v.Size))
		})
	}
	if err != nil {
		in.loaded.Store(false)
	}
	return err
}
