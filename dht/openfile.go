package dht

import (
	"context"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/gofs/gofs/dht/locate"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/internal/assert"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// openFile is an application's file handle. After a migration it reopens the file on the new subvolume.
type openFile struct {
	d     *distribute
	gfid  fop.GFID
	flags uint32 // the flags for reopening, without O_CREAT, O_EXCL and O_TRUNC
	// number is the file's handle in programLocks.held.
	number uint64

	// following is a semaphore that is held while the file is being reopened. That can take as long as a migration, so
	// waiters must be able to give up, which a mutex would not allow.
	following chan struct{}

	// As the destination of copies: a mover has been asked to bring it to a source, and it has been marked as a clone.
	fetched, marked atomic.Bool

	mu     sync.Mutex
	at     *openAt     // guarded by mu
	kept   xlator.File // guarded by mu; see keepOpen
	locked bool        // guarded by mu; an application has requested a lock through this handle
	closed bool        // guarded by mu
}

// openAt is a reference-counted handle on one subvolume.
type openAt struct {
	xlator.File
	sub  int
	uses int // guarded by openFile.mu; one for each running fop, and one for openFile.at
}

var _ xlator.File = (*openFile)(nil)

func (d *distribute) newOpenFile(f xlator.File, sub int, g fop.GFID, flags uint32) *openFile {
	flags &^= syscall.O_CREAT | syscall.O_EXCL | syscall.O_TRUNC
	open := &openFile{d: d, gfid: g, number: d.files.Add(1), flags: flags, following: make(chan struct{}, 1),
		at: &openAt{File: f, sub: sub, uses: 1}}
	d.opened.add(open)
	return open
}

// Open opens a file on its subvolume.
func (d *distribute) Open(ctx context.Context, q *fop.OpenReq) (*xlator.OpenReply, error) {
	return read(ctx, d, &q.Req, q.GFID, func(i int) (*xlator.OpenReply, error) {
		r, err := d.vol.Subs[i].Open(ctx, q)
		if err != nil || d.vol.Single() {
			return r, err
		}
		if r.Iatt.Mode&syscall.S_ISVTX != 0 {
			now, err := d.lookupStill(ctx, i, q)
			if err != nil {
				r.File.Close()
				return nil, err
			}
			r.Iatt = now.Iatt
		}
		r.File = d.newOpenFile(r.File, i, q.GFID, q.Flags)
		return r, err
	})
}

// lookupStill looks up a file that was just opened on subvolume i, and returns EREMCHG if it has been frozen since. The
// mode in the reply to the open may then be the mover's.
func (d *distribute) lookupStill(ctx context.Context, i int, q *fop.OpenReq) (*fop.LookupReply, error) {
	r, err := d.finder.LookupAt(ctx, i, &fop.LookupReq{Req: subvols.OwnRequest(&q.Req), GFID: q.GFID,
		Want: subvols.LookupWant})
	if err != nil {
		return nil, err
	}
	if _, link := d.vol.Linkto(r); link {
		return nil, syscall.EREMCHG
	}
	return r, nil
}

func (f *openFile) use() *openAt {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.at.uses++
	return f.at
}

func (f *openFile) release(at *openAt) {
	f.mu.Lock()
	at.uses--
	last := at.uses == 0
	f.mu.Unlock()
	if last {
		at.Close()
	}
}

// wasLocked reports whether an application has ever requested a lock through this handle.
func (f *openFile) wasLocked() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.locked
}

// replace switches from old to now, unless the file has been switched or closed meanwhile. It returns the handle that
// the caller has to release.
func (f *openFile) replace(old, now *openAt) (left *openAt) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.at != old || f.closed {
		return now
	}
	f.at = now
	return old
}

func (f *openFile) isAt(at *openAt) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.at == at
}

// beginFollowing waits for other operations that are reopening the file, so that its locks are taken only once. It
// returns false if ctx ends; otherwise endFollowing must be called.
func (f *openFile) beginFollowing(ctx context.Context) bool {
	select {
	case f.following <- struct{}{}:
		return true
	case <-ctx.Done():
		return false
	}
}

func (f *openFile) endFollowing() { <-f.following }

// follow reopens the file on its current subvolume, unless another operation already has. The error is EBADFD if one of
// its locks did not migrate with it.
func (f *openFile) follow(ctx context.Context, left *openAt) error {
	if !f.beginFollowing(ctx) {
		return syscall.EINTR
	}
	defer f.endFollowing()
	if !f.isAt(left) {
		return nil
	}
	f.d.finder.ForgetPlace(f.gfid)
	var sub int
	open := func(ctx context.Context, q *fop.OpenReq) (*xlator.OpenReply, error) {
		return locate.OnFile(ctx, f.d.finder, &q.Req, f.gfid, func(i int) (*xlator.OpenReply, error) {
			sub = i
			return f.d.vol.Subs[i].Open(ctx, q)
		})
	}
	file, err := xlator.Reopen(ctx, open, f.gfid, f.flags, func() []fop.LkReq { return f.d.locks.heldThrough(f) })
	if err != nil {
		return err
	}
	f.release(f.replace(left, &openAt{File: file, sub: sub, uses: 1}))
	return nil
}

// followIfOffline follows a file that is known to have left a subvolume that is now offline, and so cannot redirect us.
func (f *openFile) followIfOffline(ctx context.Context) {
	at := f.use()
	defer f.release(at)
	if f.d.vol.IsUp(at.sub) || len(f.d.locks.heldThrough(f)) > 0 { // a lost lock must be noticed
		return
	}
	if c := f.d.vol.Inodes.Get(f.gfid); c != nil && c.Cached != at.sub {
		f.follow(ctx, at) // if this fails, the fop reports that the subvolume is offline
	}
}

// isLost reports whether err means that a brick has lost the handle, or no longer has the file.
func isLost(err error) bool {
	return fop.Errno(err) == syscall.EBADFD || fop.Errno(err) == syscall.ESTALE
}

// onOpen runs a fop on the file's current handle. If the file has migrated, it reopens the file and retries.
func onOpen[Q, R any](ctx context.Context, f *openFile, do func(xlator.File, context.Context, Q) (R, error),
	q Q) (R, error) {
	f.followIfOffline(ctx)
	for try := 0; ; try++ {
		at := f.use()
		r, err := do(at.File, ctx, q)
		f.release(at)
		switch {
		case fop.IsHalfDone(err) && !fop.IsFull(err) && f.appends(q):
			return r, syscall.ENOTCONN // the outcome is unknown, and a retry could append twice
		// A handle with locks is not reopened, because the application must learn that they are lost.
		case isLost(err) && len(f.d.locks.heldThrough(f)) > 0:
			assert.Reached("locked-handle-is-not-reopened")
			return r, syscall.EBADFD
		case isLost(err) && try < subvols.CopyTries:
			// Either a migration kept the file from being reopened after a reconnect, or some replicas have dropped it
			// since it migrated.
		case !fop.IsMoved(err):
			return r, err
		case try == subvols.SettleTries:
			return r, syscall.ENOTCONN
		}
		if try > 0 && try%locate.ClearAfter == 0 {
			f.d.moves.ClearMarks(ctx, f.gfid)
		}
		// If the migration is aborted we keep the handle, because another application could take a released lock.
		if try < locate.ClearAfter && f.wasLocked() && f.stays(ctx, at.sub) {
			continue
		}
		if err := f.follow(ctx, at); err != nil {
			return r, err
		}
	}
}

// stays waits for a migration from subvolume i to end, and reports whether the file is still there.
func (f *openFile) stays(ctx context.Context, i int) bool {
	own := subvols.OwnRequest(&fop.Req{})
	r, err := locate.UntilSettled(ctx, f.d.finder, &own, nil, func(int) (*fop.LookupReply, error) {
		return f.d.finder.LookupAt(ctx, i, &fop.LookupReq{Req: own, GFID: f.gfid, Want: subvols.LookupWant})
	})
	if err != nil {
		return false
	}
	_, link := f.d.vol.Linkto(r)
	return !link
}

// appends reports whether q is a write to the end of the file.
func (f *openFile) appends(q any) bool {
	w, write := q.(*fop.WritevReq)
	return write && (f.flags|w.Flags)&syscall.O_APPEND != 0 && w.Flags&fop.WriteInPlace == 0
}

func (f *openFile) Readv(ctx context.Context, q *fop.ReadvReq) (*fop.ReadvReply, error) {
	return onOpen(ctx, f, xlator.File.Readv, q)
}

// Writev continues after a short write to a full disk. A short append is not continued, since other appends could come
// in between.
func (f *openFile) Writev(ctx context.Context, q *fop.WritevReq) (*fop.WritevReply, error) {
	r, err := f.write(ctx, q)
	for err == nil && r.N > 0 && r.N < len(q.Data) && !f.appends(q) {
		rest := *q
		rest.Off, rest.Data, rest.More = q.Off+int64(r.N), q.Data[r.N:], nil
		more, err := f.write(ctx, &rest)
		if err != nil || more.N == 0 {
			break // the application gets the error when it writes the rest
		}
		r.N, r.Post = r.N+more.N, more.Post
	}
	return r, err
}

func (f *openFile) write(ctx context.Context, q *fop.WritevReq) (*fop.WritevReply, error) {
	need := len(q.Data)
	for _, p := range q.More {
		need += len(p.Data) + 2*4096 // it may begin and end in new blocks
	}
	r, err := growing(ctx, f.d, f.gfid, int64(need), func() (*fop.WritevReply, error) {
		return onOpen(ctx, f, xlator.File.Writev, q)
	})
	if err == nil {
		f.d.noteGrowth(&r.Pre, &r.Post)
	}
	return r, err
}

func (f *openFile) Fsync(ctx context.Context, q *fop.FsyncReq) (*fop.InodeReply, error) {
	return onOpen(ctx, f, xlator.File.Fsync, q)
}

func (f *openFile) Fallocate(ctx context.Context, q *fop.FallocateReq) (*fop.InodeReply, error) {
	return f.d.resized(growing(ctx, f.d, f.gfid, q.Len, func() (*fop.InodeReply, error) {
		return onOpen(ctx, f, xlator.File.Fallocate, q)
	}))
}

func (f *openFile) Seek(ctx context.Context, q *fop.SeekReq) (*fop.SeekReply, error) {
	return onOpen(ctx, f, xlator.File.Seek, q)
}

func (f *openFile) Rchecksum(ctx context.Context, q *fop.RchecksumReq) (*fop.RchecksumReply, error) {
	return onOpen(ctx, f, xlator.File.Rchecksum, q)
}

// Close releases the handles on the subvolumes, and forgets the file's locks.
func (f *openFile) Close() error {
	f.d.opened.forget(f)
	f.mu.Lock()
	f.closed = true
	at, kept, locked := f.at, f.kept, f.locked
	f.mu.Unlock()
	if kept != nil {
		kept.Close()
	}
	f.release(at)
	if locked {
		f.d.locks.forget(f)
	}
	return nil
}
