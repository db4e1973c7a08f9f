package fuse

import (
	"context"
	"sync/atomic"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A lostLocksFile is an open file whose locks could not be reclaimed after the mount's process was restarted. It fails
// with EBADFD until the program has given them all up. The translators below cannot see to that, as they do otherwise,
// because they never knew these locks.
type lostLocksFile struct {
	xlator.File             // opened without the locks
	isHeld      func() bool // whether the program believes that it has a lock through the file
	ended       atomic.Bool // it has given up the lost ones, so any that it has now are valid
}

// usable returns the file on which to perform I/O through f.
func usable(f xlator.File) xlator.File {
	l, ok := f.(*lostLocksFile)
	if !ok {
		return f
	}
	if l.isHeld() && !l.ended.Load() {
		return lostFile{syscall.EBADFD}
	}
	l.ended.Store(true)
	return l.File
}

// refusesIO reports whether f is a lostLocksFile whose program has yet to unlock.
func refusesIO(f xlator.File) bool { return usable(f) == xlator.File(lostFile{syscall.EBADFD}) }

// Lk passes every unlock on, since its owner may have valid locks through other files. The unlock reports the loss.
func (f *lostLocksFile) Lk(ctx context.Context, q *fop.LkReq) (*fop.LkReply, error) {
	wasLost := !f.ended.Load()
	if file := usable(f); !wasLost || q.Type != fop.LkUnlock {
		return file.Lk(ctx, q)
	}
	f.File.Lk(ctx, q)
	return nil, syscall.EBADFD
}

func (f *lostLocksFile) Readv(ctx context.Context, q *fop.ReadvReq) (*fop.ReadvReply, error) {
	return usable(f).Readv(ctx, q)
}

func (f *lostLocksFile) Writev(ctx context.Context, q *fop.WritevReq) (*fop.WritevReply, error) {
	return usable(f).Writev(ctx, q)
}

func (f *lostLocksFile) Fsync(ctx context.Context, q *fop.FsyncReq) (*fop.InodeReply, error) {
	return usable(f).Fsync(ctx, q)
}

func (f *lostLocksFile) Fallocate(ctx context.Context, q *fop.FallocateReq) (*fop.InodeReply, error) {
	return usable(f).Fallocate(ctx, q)
}

func (f *lostLocksFile) Seek(ctx context.Context, q *fop.SeekReq) (*fop.SeekReply, error) {
	return usable(f).Seek(ctx, q)
}
