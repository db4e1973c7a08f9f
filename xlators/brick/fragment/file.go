package fragment

import (
	"context"
	"math"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A file is an open fragment.
type file struct {
	xlator.PassFile
	in         *inode // with a reference
	generation int
	syncs      bool // it was opened with O_DSYNC or O_SYNC
}

// childFlags removes the open flags that make no sense for a fragment, or that file implements itself. Writers
// have to read the stripes that they change in part.
func childFlags(flags uint32) uint32 {
	if flags&syscall.O_ACCMODE == syscall.O_WRONLY {
		flags ^= syscall.O_WRONLY | syscall.O_RDWR
	}
	return flags &^ (syscall.O_APPEND | syscall.O_TRUNC | syscall.O_SYNC | syscall.O_DIRECT)
}

func (in *inode) newFile(child xlator.File, flags uint32) *file {
	return &file{xlator.PassFile{Child: child}, in.x.get(in.gfid), in.generation, flags&syscall.O_DSYNC != 0}
}

// use is with for an open file. It returns EBADFD if the GFID belongs to another inode by now.
func use[R any](ctx context.Context, f *file, how access, do func(*inode) (*R, error)) (*R, error) {
	return with(ctx, f.in.x, f.in.gfid, how, func(in *inode) (*R, error) {
		if in.generation != f.generation {
			return nil, syscall.EBADFD
		}
		return do(in)
	})
}

// Readv reads the fragment as of q.Version, or of the newest version.
func (f *file) Readv(ctx context.Context, q *fop.ReadvReq) (*fop.ReadvReply, error) {
	return use(ctx, f, shared, func(in *inode) (*fop.ReadvReply, error) {
		if !q.ByHealer() && in.isDisputed(ctx) {
			return nil, syscall.EIO
		}
		v, _ := in.newest()
		if q.Version != nil {
			v = *q.Version
		}
		n, err := in.find(v.Number)
		if err != nil {
			return nil, err
		}
		v, top := in.versionAt(n)
		buf := q.Buf[:max(min(int64(len(q.Buf)), in.x.Length(v.Size)-q.Off), 0)]
		stored := buf[:max(min(int64(len(buf)), top-q.Off), 0)]
		a, err := f.Child.Readv(ctx, &fop.ReadvReq{Req: q.Req, Off: q.Off, Buf: stored, Ahead: q.Ahead})
		if err != nil {
			return nil, err
		}
		if clear(buf[a.N:]); a.N < len(stored) || in.overlay(buf, q.Off, n) != nil {
			in.loaded.Store(false) // the next access finds the damage
			return nil, syscall.EIO
		}
		in.describe(&a.Iatt)
		a.N, a.Version, a.Iatt.Size = len(buf), v.Number, uint64(v.Size)
		return a, nil
	})
}

// overlay applies the first n records to buf, which was read at off.
func (in *inode) overlay(buf []byte, off int64, n int) error {
	// Go back only as far as necessary: a hot block may have been overwritten thousands of times.
	var hits []*extent
	end := off + int64(len(buf))
search:
	for n--; n >= 0; n-- {
		for k := len(in.records[n].extents) - 1; k >= 0; k-- {
			if e := &in.records[n].extents[k]; e.kind != inPlace && max(e.Off, off) < min(e.End, end) {
				if hits = append(hits, e); e.Off <= off && end <= e.End {
					break search
				}
			}
		}
	}
	for _, e := range slices.Backward(hits) {
		from := max(e.Off, off)
		if part := buf[from-off : min(e.End, end)-off]; e.kind != logged {
			clear(part)
		} else if err := in.x.logs.ReadAt(in.gfid, part, e.at+from-e.Off); err != nil {
			return err
		} else if !e.intact(part, from) {
			return fop.ErrRotten
		}
	}
	return nil
}

func (f *file) Writev(ctx context.Context, q *fop.WritevReq) (*fop.WritevReply, error) {
	reply, err := use(ctx, f, exclusive, func(in *inode) (*fop.WritevReply, error) {
		return in.change(ctx, f.Child, q)
	})
	if err == nil && (f.syncs || q.Flags&syscall.O_DSYNC != 0) {
		if _, err := f.Fsync(ctx, &fop.FsyncReq{Req: q.Req}); err != nil {
			return nil, syscall.EIO // any other error would say that nothing was written
		}
	}
	return reply, err
}

// Fsync syncs the fragment and its log. The log is written first, so that the fragment's flushes serve both.
func (f *file) Fsync(ctx context.Context, q *fop.FsyncReq) (*fop.InodeReply, error) {
	x := f.in.x
	if f.in.logged.Load() {
		if err := x.logs.WriteOut(f.in.gfid); err != nil {
			return nil, x.synced(err)
		}
	}
	reply, err := f.Child.Fsync(ctx, q)
	if err == nil && f.in.logged.Load() {
		err = x.logs.Sync([]fop.GFID{f.in.gfid})
	}
	return x.inodeReply(ctx, reply, x.synced(err))
}

// Seek counts everything as data that is data in any version. Its offsets are those of the file.
func (f *file) Seek(ctx context.Context, q *fop.SeekReq) (*fop.SeekReply, error) {
	return use(ctx, f, shared, func(in *inode) (*fop.SeekReply, error) {
		var written fop.Spans
		for _, r := range in.records {
			for _, e := range r.extents {
				if e.kind == logged {
					written.Add(e.Span)
				}
			}
		}
		for off := in.x.Down(q.Off) / int64(in.x.Data); ; {
			found := int64(math.MaxInt64)
			if a, err := f.Child.Seek(ctx, &fop.SeekReq{Req: q.Req, Off: off, Whence: q.Whence}); err == nil {
				found = a.Off
			} else if fop.Errno(err) != syscall.ENXIO {
				return nil, err
			}
			if q.Whence == unix.SEEK_HOLE {
				off = found
			}
			next := fop.From(math.MaxInt64)
			for next = range written.Within(fop.From(off)) {
				break
			}
			switch found = min(found, next.Off); {
			case found == math.MaxInt64:
				return nil, syscall.ENXIO
			case q.Whence == unix.SEEK_DATA || found < next.Off:
				return &fop.SeekReply{Off: max(found*int64(in.x.Data), q.Off)}, nil
			}
			off = next.End
		}
	})
}

// Fallocate is refused, like every modification of data that is not a fop.Change.
func (*file) Fallocate(context.Context, *fop.FallocateReq) (*fop.InodeReply, error) {
	return nil, syscall.EINVAL
}

func (*file) CopyFileRange(context.Context, *fop.CopyRangeReq, xlator.File) (*fop.CopyRangeReply, error) {
	return nil, syscall.EXDEV
}

func (*file) Rchecksum(context.Context, *fop.RchecksumReq) (*fop.RchecksumReply, error) {
	return nil, syscall.EOPNOTSUPP
}

func (f *file) Close() error {
	defer f.in.x.put(f.in)
	err := f.Child.Close()
	if f.in.logged.Load() {
		f.in.x.reap(context.Background(), f.in.gfid)
	}
	return err
}
