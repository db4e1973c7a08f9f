package gateway

import (
	"context"
	"math"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/protocol/gluster"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// piece is how much is read from the graph or written to it at once, as by a mount. A larger append is not atomic.
const piece = 1 << 20

func checkRange(off, n int64) error {
	if off < 0 || n < 0 || n > math.MaxInt64-off {
		return syscall.EINVAL
	}
	return nil
}

func (q *request) read(ctx context.Context, h *handle) error {
	if q.Size > maxIO || checkRange(q.Off, int64(q.Size)) != nil {
		return syscall.EINVAL
	}
	for buf := range slices.Chunk(q.buf, piece) {
		r, err := h.file.Readv(ctx, &fop.ReadvReq{Req: q.header, Off: q.Off + int64(len(q.out.Data)), Buf: buf})
		if err != nil {
			return err
		}
		if q.out.Attr, q.out.Data = r.Iatt, q.buf[:len(q.out.Data)+r.N]; r.N < len(buf) {
			break
		}
	}
	return nil
}

func (q *request) write(ctx context.Context, h *handle) error {
	if err := checkRange(q.Off, int64(len(q.Data))); err != nil {
		return err
	}
	flags := openFlags(q.Flags) & syscall.O_SYNC
	// A mount repeats the file's flags, except when the kernel writes back a mapping through that descriptor.
	if h.flags&gluster.Appending != 0 && q.fuse && q.Flags&gluster.Appending == 0 {
		flags |= fop.WriteInPlace
	}
	for data := range slices.Chunk(q.Data, piece) {
		r, err := xlator.WriteAll(ctx, h.file,
			&fop.WritevReq{Req: q.header, Off: q.Off + int64(q.out.Written), Data: data, Flags: flags})
		if err != nil {
			return err
		}
		if q.out.Written == 0 {
			q.out.Pre = r.Pre
		}
		q.out.Attr, q.out.Written = r.Post, q.out.Written+len(data)
	}
	return nil
}

func (q *request) fsync(ctx context.Context, h *handle) error {
	sync := &fop.FsyncReq{Req: q.header, Datasync: q.Flags != 0}
	if h.dir != nil {
		_, err := h.dir.Fsync(ctx, sync)
		return err
	}
	err := change(ctx, q, h.file.Fsync, sync)
	if err == nil {
		err = q.takeSuspicion(h)
	}
	if (fop.Errno(err) == syscall.EIO || fop.IsFull(err)) && q.FD != gluster.Anonymous {
		q.flagLoss(ctx, h.gfid)
	}
	return err
}

// flush is close(2). It fails if the bricks have lost an unsynced write to the file.
func (q *request) flush(ctx context.Context, h *handle) error {
	if err := q.unlockAll(ctx, h); err != nil || h.dir != nil {
		return err
	}
	_, err := h.file.Flush(ctx, &fop.FlushReq{Req: q.header, NoLocks: true})
	return err
}

// ftruncate names no user, because the open descriptor is the permission, whatever the file's mode is by now.
func (q *request) ftruncate(ctx context.Context, h *handle) error {
	q.header.Caller.PID = 0
	return q.truncate(q.underLocks(ctx, h))
}

func (q *request) fallocate(ctx context.Context, h *handle) error {
	if err := checkRange(q.Off, q.Len); err != nil {
		return err
	}
	var mode uint32
	switch {
	case q.Procedure == gluster.Discard:
		mode = unix.FALLOC_FL_PUNCH_HOLE | unix.FALLOC_FL_KEEP_SIZE
	case q.Procedure == gluster.Zerofill:
		mode = unix.FALLOC_FL_ZERO_RANGE
	case q.Flags != 0:
		mode = unix.FALLOC_FL_KEEP_SIZE
	}
	return change(ctx, q, h.file.Fallocate, &fop.FallocateReq{Req: q.header, Mode: mode, Off: q.Off, Len: q.Len})
}

func (q *request) seek(ctx context.Context, h *handle) error {
	if q.Flags > 1 {
		return syscall.EINVAL
	}
	r, err := h.file.Seek(ctx, &fop.SeekReq{Req: q.header, Off: q.Off, Whence: unix.SEEK_DATA + int(q.Flags)})
	if err == nil {
		q.out.Off = r.Off
	}
	return err
}
