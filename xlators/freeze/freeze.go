// Package freeze holds back all changes while a brick's directory is copied file by file. A barrier is not enough for
// that: it holds back answers only, and suits snapshots that the disk makes in one step.
//
// It lies right above storage/posix. Higher up, a change under way may wait for another client's change, and would
// never end once that one is held back.
//
// Intercepts: every fop that changes names, content, attributes or marks.
//
// Invariant: a hold that is not renewed ends by itself.
package freeze

import (
	"context"
	"fmt"
	"sync"
	"syscall"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// Freeze is the translator. Its methods are safe for concurrent use.
type Freeze struct {
	xlator.Pass

	mu       sync.Mutex
	news     sync.Cond              // a hold or the last change has ended
	holds    map[string]*time.Timer // guarded by mu; by name
	changing int                    // guarded by mu; changes under way
}

// New makes a Freeze over one subvolume. It holds nothing back.
func New(env xlator.Env, _ xlator.Options, subvols []xlator.Xlator) (xlator.Xlator, error) {
	if len(subvols) != 1 {
		return nil, fmt.Errorf("features/freeze %s: needs one subvolume, has %d", env.Name, len(subvols))
	}
	x := &Freeze{Pass: xlator.Pass{Child: subvols[0]}, holds: map[string]*time.Timer{}}
	x.news.L = &x.mu
	return x, nil
}

// Hold holds changes back for d, and returns when those under way have ended. No two holds have the same name.
func (x *Freeze) Hold(name string, d time.Duration) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.holds[name] = time.AfterFunc(d, func() { x.Thaw(name) })
	for x.changing > 0 && x.holds[name] != nil {
		x.news.Wait()
	}
}

// Renew lets a hold last for d from now, and reports whether it has lasted so far.
func (x *Freeze) Renew(name string, d time.Duration) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.holds[name] != nil && x.holds[name].Reset(d)
}

// Thaw ends a hold, and reports whether it has lasted so far.
func (x *Freeze) Thaw(name string) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	timer := x.holds[name]
	delete(x.holds, name)
	x.news.Broadcast()
	return timer != nil && timer.Stop()
}

// enter waits until nothing is held back. Unless it fails, leave must follow.
func (x *Freeze) enter(ctx context.Context) error {
	x.mu.Lock()
	defer x.mu.Unlock()
	if len(x.holds) > 0 {
		defer context.AfterFunc(ctx, x.wake)()
	}
	for len(x.holds) > 0 {
		if ctx.Err() != nil {
			return syscall.EINTR
		}
		x.news.Wait()
	}
	x.changing++
	return nil
}

func (x *Freeze) wake() {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.news.Broadcast()
}

func (x *Freeze) leave() {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.changing--; x.changing == 0 {
		x.news.Broadcast()
	}
}

// change does a fop when nothing is held back.
func change[Q, R any](x *Freeze, do func(context.Context, Q) (*R, error), ctx context.Context, q Q) (*R, error) {
	if err := x.enter(ctx); err != nil {
		return nil, err
	}
	defer x.leave()
	return do(ctx, q)
}

func (x *Freeze) Create(ctx context.Context, q *fop.CreateReq) (*xlator.CreateReply, error) {
	r, err := change(x, x.Child.Create, ctx, q)
	if err == nil {
		r.File = &file{xlator.PassFile{Child: r.File}, x}
	}
	return r, err
}

func (x *Freeze) Open(ctx context.Context, q *fop.OpenReq) (r *xlator.OpenReply, err error) {
	if q.Flags&syscall.O_TRUNC != 0 {
		r, err = change(x, x.Child.Open, ctx, q)
	} else {
		r, err = x.Child.Open(ctx, q)
	}
	if err == nil {
		r.File = &file{xlator.PassFile{Child: r.File}, x}
	}
	return r, err
}

func (x *Freeze) Mkdir(ctx context.Context, q *fop.MkdirReq) (*fop.EntryReply, error) {
	return change(x, x.Child.Mkdir, ctx, q)
}

func (x *Freeze) Mknod(ctx context.Context, q *fop.MknodReq) (*fop.EntryReply, error) {
	return change(x, x.Child.Mknod, ctx, q)
}

func (x *Freeze) Symlink(ctx context.Context, q *fop.SymlinkReq) (*fop.EntryReply, error) {
	return change(x, x.Child.Symlink, ctx, q)
}

func (x *Freeze) Link(ctx context.Context, q *fop.LinkReq) (*fop.EntryReply, error) {
	return change(x, x.Child.Link, ctx, q)
}

func (x *Freeze) Unlink(ctx context.Context, q *fop.UnlinkReq) (*fop.RemoveReply, error) {
	return change(x, x.Child.Unlink, ctx, q)
}

func (x *Freeze) Rmdir(ctx context.Context, q *fop.RmdirReq) (*fop.RemoveReply, error) {
	return change(x, x.Child.Rmdir, ctx, q)
}

func (x *Freeze) Rename(ctx context.Context, q *fop.RenameReq) (*fop.RenameReply, error) {
	return change(x, x.Child.Rename, ctx, q)
}

func (x *Freeze) Setattr(ctx context.Context, q *fop.SetattrReq) (*fop.InodeReply, error) {
	return change(x, x.Child.Setattr, ctx, q)
}

func (x *Freeze) Truncate(ctx context.Context, q *fop.TruncateReq) (*fop.InodeReply, error) {
	return change(x, x.Child.Truncate, ctx, q)
}

func (x *Freeze) Setxattr(ctx context.Context, q *fop.SetxattrReq) (*fop.InodeReply, error) {
	return change(x, x.Child.Setxattr, ctx, q)
}

func (x *Freeze) Removexattr(ctx context.Context, q *fop.RemovexattrReq) (*fop.InodeReply, error) {
	return change(x, x.Child.Removexattr, ctx, q)
}

func (x *Freeze) Xattrop(ctx context.Context, q *fop.XattropReq) (*fop.XattropReply, error) {
	return change(x, x.Child.Xattrop, ctx, q)
}

func (x *Freeze) Release(ctx context.Context, q *fop.ReleaseReq) (*fop.ReleaseReply, error) {
	return change(x, x.Child.Release, ctx, q)
}

// file is an open file.
type file struct {
	xlator.PassFile
	x *Freeze
}

func (f *file) Writev(ctx context.Context, q *fop.WritevReq) (*fop.WritevReply, error) {
	return change(f.x, f.Child.Writev, ctx, q)
}

func (f *file) Fallocate(ctx context.Context, q *fop.FallocateReq) (*fop.InodeReply, error) {
	return change(f.x, f.Child.Fallocate, ctx, q)
}

// CopyFileRange hands the child its own file.
func (f *file) CopyFileRange(ctx context.Context, q *fop.CopyRangeReq, dst xlator.File) (*fop.CopyRangeReply, error) {
	d, ok := dst.(*file)
	if !ok {
		return nil, syscall.EXDEV
	}
	if err := f.x.enter(ctx); err != nil {
		return nil, err
	}
	defer f.x.leave()
	return f.Child.CopyFileRange(ctx, q, d.Child)
}
