package nfs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/gofs/gofs/internal/sleep"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// The locks of NFS clients are POSIX locks on the bricks, like those of mounts. A host takes all its locks on a file
// through one open file, and also reads and writes through that, which the graph refuses once a lock is lost. NFS does
// not say which program a write is from, so a lost lock fails the whole machine's I/O on that file, and its changes of
// all others (eviction.go), until its owner unlocks it.
//
// A client sends flock(2) as a lock on the whole file, whereas gofs keeps the two kinds apart as Linux does. So such a
// lock takes both, in the same order as the gateway does. Its owner has the flock for as long as the lock is in one
// piece. We never wait for a flock on the bricks, since its holder may be waiting for the POSIX lock that we have.
//
// Invariant: whenever nobody holds lockedFile.changing, the bricks have for each owner what is in lockedFile.held, and
// beyond that only the locks for which a waiter has yet to settle.

const (
	// What one host may have.
	maxLockedFiles, maxRangesPerFile, maxWaiters = 1 << 14, 1 << 12, 1 << 10

	// exclusionTime is how long a host has to be refused before it loses its locks. DNS may fail for a moment.
	exclusionTime = 10 * time.Second

	// flockPause is the time between attempts at a lock on the whole file that has been refused.
	flockPause = 250 * time.Millisecond

	// These stand in the place of a fop.HeldLock's handle.
	valid, lost = 0, 1
)

// errLockLost is the EIO of a machine that has lost a lock.
var errLockLost = fmt.Errorf("the client has lost a lock: %w", syscall.EIO)

var errExcluded = errors.New("the volume is no longer exported to it")

type fileID struct {
	export uint64
	gfid   fop.GFID
}

// A lockedFile is a file on which a host has locks or asks for them. It stays for fileIdleTime afterwards.
type lockedFile struct {
	host     *host
	id       fileID
	changing mutex // held while locks are changed, and file is opened or closed
	held     fop.LockTable
	judged   *Export   // the latest rules that are known to admit the host; guarded by changing
	admitted time.Time // when that was last known; guarded by changing

	// These are for SQLite (wal_index.go).
	outdated atomic.Bool                     // another machine has had a turn since the host locked this database
	cached   atomic.Pointer[databaseVersion] // as of then
	keptFor  *lockedFile                     // the database for whose sake this index stays locked; guarded by changing

	// These are guarded by Server.mu. The first three change only under changing, too.
	volume   *volume     // which we use while file is open
	file     xlator.File // nil until the first lock
	writable bool
	waiters  []*waiter
	users    int // calls in progress, and waiters
	used     time.Time
}

// A waiter is a LOCK, from its arrival until its client knows the result. It is cancelled by the next call of its owner
// about the same range, which it must not take effect after.
type waiter struct {
	lock    *fop.LkReq
	ctx     context.Context
	cancel  context.CancelFunc
	blocked bool // it has waited on the bricks
	granted bool // the client may know that; guarded by Server.mu
}

// useFile returns the state of a file, which stays until done is called. It returns nil if there are too many, or the
// tenure has ended.
func (h *host) useFile(id fileID) *lockedFile {
	h.mu.Lock()
	defer h.mu.Unlock()
	f := h.files[id]
	if f == nil && len(h.files) >= maxLockedFiles || h.life.Err() != nil {
		return nil
	} else if f == nil {
		f = &lockedFile{host: h, id: id, changing: newMutex(), admitted: time.Now()}
		h.files[id] = f
	}
	f.users++
	return f
}

// done undoes useFile.
func (f *lockedFile) done() {
	f.host.mu.Lock()
	defer f.host.mu.Unlock()
	f.users, f.used = f.users-1, time.Now()
}

func (f *lockedFile) count() int { return f.held.Count(f.id.gfid) }

func (f *lockedFile) hasLostLock() bool { return f.held.CountOf(f.id.gfid, lost) > 0 }

// open opens the file in a volume that the caller is using, unless it is open. changing is held.
func (f *lockedFile) open(ctx context.Context, v *volume) error {
	if f.file != nil {
		return nil
	}
	writable := true
	file, err := openRegular(ctx, v.graph, f.id.gfid, syscall.O_RDWR)
	if fop.Errno(err) == syscall.EROFS {
		writable = false
		file, err = openRegular(ctx, v.graph, f.id.gfid, syscall.O_RDONLY)
	}
	if err != nil {
		return err
	}
	f.host.hold(v)
	f.host.mu.Lock()
	defer f.host.mu.Unlock()
	f.volume, f.file, f.writable = v, file, writable
	return nil
}

// close closes the file, which releases its locks unless the tenure has ended. changing is held.
func (f *lockedFile) close() {
	f.host.mu.Lock()
	v, file := f.volume, f.file
	f.volume, f.file = nil, nil
	f.host.mu.Unlock()
	if file == nil {
		return
	} else if f.host.life.Err() != nil {
		v.endTenure()
	}
	file.Close()
	f.host.release(v)
}

// set changes the owner's locks without waiting. The error is EAGAIN if another owner is in the way. changing is held.
func (f *lockedFile) set(ctx context.Context, v *volume, lock *fop.LkReq) error {
	switch {
	case lock.Type == fop.LkUnlock:
	case f.count() >= maxRangesPerFile, f.hasLostLock() && !lock.Reclaim:
		return syscall.ENOLCK
	}
	err := f.open(ctx, v)
	if err == nil {
		err = f.send(ctx, lock)
	}
	if err != nil && (lock.Type != fop.LkUnlock || fop.Errno(err) != syscall.EBADFD && !fop.IsGone(err)) {
		return err
	}
	if f.held.Record(f.id.gfid, valid, lock); f.count() == 0 {
		f.outdated.Store(false)
		f.cached.Store(nil)
	}
	return nil
}

// lose notes that the host believes in a lock that it does not have.
func (f *lockedFile) lose(lock *fop.LkReq, why error) {
	if !f.hasLostLock() {
		f.host.log.Error("a client has lost a lock, so its reads of the file and all its changes fail until it unlocks",
			"client", f.host.id.Client, "gfid", f.id.gfid, "reason", why)
	}
	if f.count() < 2*maxRangesPerFile {
		f.held.Record(f.id.gfid, lost, lock)
		f.host.losses.Add(1)
	}
}

// asFlock returns the flock that goes with a lock.
func asFlock(lock fop.LkReq) *fop.LkReq {
	lock.Flock, lock.Start, lock.End = true, 0, math.MaxInt64
	return &lock
}

// send makes a request of the bricks, with its flock. If only that fails, the caller has to restore the range.
// changing is held.
func (f *lockedFile) send(ctx context.Context, lock *fop.LkReq) error {
	lock = f.host.asHost(lock)
	hasFlock := f.wholeLockOf(lock.Owner) != nil
	if lock.Type == fop.LkUnlock && (hasFlock || lock.IsWhole()) {
		f.releaseFlock(lock.Owner) // first, since the unlock may wake a waiter that needs it
	}
	switch _, err := f.lk(ctx, lock); {
	case err != nil || lock.Type == fop.LkUnlock:
		return err
	case lock.IsWhole():
		_, err = f.file.Lk(ctx, asFlock(*lock))
		return err
	case hasFlock:
		f.releaseFlock(lock.Owner)
	}
	return nil
}

// wholeLockOf returns an owner's valid lock on the whole file, or nil.
func (f *lockedFile) wholeLockOf(owner fop.LkOwner) *fop.LkReq {
	for _, l := range f.held.Within(f.id.gfid, 0, 0) {
		if l.Handle == valid && l.Owner == owner && l.IsWhole() {
			return &l.LkReq
		}
	}
	return nil
}

// releaseFlock reports no error: one that lasts means that the flock is lost, and is met by the next request too.
func (f *lockedFile) releaseFlock(owner fop.LkOwner) {
	unlock := fop.LkReq{Req: asServer(), Cmd: fop.LkSet, Type: fop.LkUnlock, Owner: owner}
	_, _ = f.file.Lk(f.volume.life, asFlock(unlock))
}

// change calls set for a reclaim or an unlock, whose caller does not hold changing, and tries again after errLater.
func (f *lockedFile) change(ctx context.Context, v *volume, lock *fop.LkReq) error {
	if err := f.changing.lock(ctx); err != nil {
		return err
	}
	defer f.changing.unlock()
	err := f.set(ctx, v, lock)
	if err != nil && statusOf(err) != errLater && lock.Reclaim && lock.IsWhole() {
		f.restore(lock, f.rangesOf(lock))
	}
	return err
}

// take calls set for a waiter. If that is cancelled meanwhile, the owner keeps what it had, and the error is errLater.
func (f *lockedFile) take(ctx context.Context, v *volume, w *waiter) error {
	if err := f.changing.lock(ctx); err != nil {
		return err
	}
	defer f.changing.unlock()
	return f.settle(ctx, v, w)
}

// settle is take with changing held.
func (f *lockedFile) settle(ctx context.Context, v *volume, w *waiter) error {
	before, err := f.rangesOf(w.lock), error(errLater)
	if ctx.Err() == nil {
		if err = f.set(ctx, v, w.lock); err == nil && f.grant(w) {
			return nil
		}
	}
	if w.blocked || w.lock.IsWhole() || fop.Errno(err) != syscall.EAGAIN { // or else the bricks have changed nothing
		f.restore(w.lock, before)
	}
	return cmp.Or[error](err, errLater)
}

// test returns a lock that is in the way of one, or one of the type fop.LkUnlock.
func (f *lockedFile) test(ctx context.Context, v *volume, lock fop.LkReq) (*fop.LkReply, error) {
	if err := f.changing.lock(ctx); err != nil {
		return nil, err
	}
	defer f.changing.unlock()
	if err := f.open(ctx, v); err != nil {
		return nil, err
	}
	lock.Cmd = fop.LkGet
	holder, err := f.lk(ctx, &lock)
	if err == nil && holder.Type == fop.LkUnlock && lock.IsWhole() {
		return f.file.Lk(ctx, asFlock(lock))
	}
	return holder, err
}

// supersede cancels the waiters that an owner has within a range. It reports whether one of them was still waiting.
func (f *lockedFile) supersede(lock *fop.LkReq) (cancelled bool) {
	f.host.mu.Lock()
	defer f.host.mu.Unlock()
	for _, w := range f.waiters {
		if w.lock.Owner == lock.Owner && w.lock.Start <= lock.End && lock.Start <= w.lock.End {
			cancelled = cancelled || !w.granted && w.ctx.Err() == nil
			w.cancel()
		}
	}
	return cancelled
}

// enqueue returns a waiter that the caller must dequeue, or nil if the host has too many.
func (f *lockedFile) enqueue(lock *fop.LkReq) *waiter {
	h := f.host
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.waiters >= maxWaiters {
		return nil
	}
	w := &waiter{lock: lock}
	w.ctx, w.cancel = context.WithCancel(h.life)
	h.waiters, f.users, f.waiters = h.waiters+1, f.users+1, append(f.waiters, w)
	return w
}

func (f *lockedFile) dequeue(w *waiter) {
	w.cancel()
	f.host.mu.Lock()
	f.host.waiters, f.waiters = f.host.waiters-1, slices.DeleteFunc(f.waiters, func(o *waiter) bool { return o == w })
	f.host.mu.Unlock()
	f.done()
}

// grant marks a waiter whose lock is held as granted, and reports whether it has not been cancelled first.
func (f *lockedFile) grant(w *waiter) bool {
	f.host.mu.Lock()
	defer f.host.mu.Unlock()
	w.granted = w.ctx.Err() == nil
	return w.granted
}

// wait blocks until a waiter has its lock, and then calls offer, which reports whether the client may have taken it.
// If not, or after an error, the owner has what it had before. The client asks again by itself then.
func (f *lockedFile) wait(w *waiter, v *volume, offer func() (taken bool)) {
	file, _ := f.opened() // it stays open while it has a waiter
	blocking := *f.host.asHost(w.lock)
	blocking.Cmd, w.blocked = fop.LkWait, true
	polls := w.lock.IsWhole() || xlator.IsForWALByte(w.lock) // it needs more than what the bricks have it wait for
	var before []fop.LkRange
	for {
		if _, err := file.Lk(w.ctx, &blocking); err != nil {
			w.cancel()
		}
		if f.changing.lock(f.host.life) != nil {
			return
		}
		before = f.rangesOf(w.lock)
		err := f.settle(w.ctx, v, w) // it takes the lock again, since another waiter may have restored its range
		if f.changing.unlock(); err == nil {
			break
		} else if fop.Errno(err) != syscall.EAGAIN || polls && sleep.For(w.ctx, flockPause) != nil {
			return
		}
	}
	if offer() || f.changing.lock(f.host.life) != nil {
		return
	}
	defer f.changing.unlock()
	if w.ctx.Err() == nil { // otherwise the client has asked for it again, or is going to unlock it
		f.restore(w.lock, before)
	}
}

// opened returns the open file, or nil.
func (f *lockedFile) opened() (file xlator.File, writable bool) {
	f.host.mu.Lock()
	defer f.host.mu.Unlock()
	return f.file, f.writable
}

// rangesOf returns what the owner of a lock holds within its range, in order.
func (f *lockedFile) rangesOf(lock *fop.LkReq) (ranges []fop.LkRange) {
	for _, l := range f.held.Within(f.id.gfid, lock.Start, lock.End) {
		if l.Handle == valid && l.Owner == lock.Owner {
			ranges = append(ranges,
				fop.LkRange{Type: l.Type, Start: max(l.Start, lock.Start), End: min(l.End, lock.End)})
		}
	}
	return ranges
}

// restore gives the owner of a lock exactly these ranges within it. changing is held.
func (f *lockedFile) restore(lock *fop.LkReq, ranges []fop.LkRange) {
	if f.file == nil {
		return
	}
	for _, undo := range lock.Undo(&fop.LkReply{Was: ranges}) {
		undo.Req = asServer()
		if whole := f.wholeLockOf(lock.Owner); whole != nil && whole.Type == undo.Type { // it stays in one piece
			undo.Start, undo.End = whole.Start, whole.End
		}
		if err := f.send(f.volume.life, &undo); err != nil && undo.Type != fop.LkUnlock {
			f.lose(&undo, err)
		} else if !f.lostBy(lock.Owner) {
			f.held.Record(f.id.gfid, valid, &undo)
		}
	}
	if lock.IsWhole() && len(ranges) > 0 && (ranges[0].Start != lock.Start || ranges[0].End != lock.End) {
		f.releaseFlock(lock.Owner)
	}
}

func (f *lockedFile) lostBy(owner fop.LkOwner) bool {
	return slices.ContainsFunc(f.held.Summary(f.id.gfid), func(l fop.HeldLock) bool {
		return l.Handle == lost && l.Owner == owner
	})
}

// releaseAll takes the host's locks off the bricks. They are forgotten if it is known to have restarted, and otherwise
// count as lost.
func (f *lockedFile) releaseAll(hasRestarted bool) {
	f.cancelWaiters()
	if f.changing.lock(f.host.life) != nil {
		return
	}
	defer f.changing.unlock()
	f.revoke(errors.New("it is said to have restarted, and its rpc.statd is not running"), hasRestarted)
}

// revoke is releaseAll with changing held.
func (f *lockedFile) revoke(why error, forget bool) {
	for _, l := range f.held.On(f.id.gfid) {
		all := &fop.LkReq{Req: asServer(), Cmd: fop.LkSet, Type: fop.LkUnlock, Owner: l.Owner, End: math.MaxInt64}
		if forget {
			f.held.Record(f.id.gfid, valid, all)
			f.outdated.Store(false)
		} else if l.Handle == valid {
			f.lose(&l.LkReq, why)
		}
		if f.file != nil && l.Handle == valid {
			_ = f.send(f.volume.life, all) // it waits through an outage, so the lock is gone if it fails
		}
	}
}

func (f *lockedFile) cancelWaiters() {
	f.host.mu.Lock()
	defer f.host.mu.Unlock()
	for _, w := range f.waiters {
		w.cancel()
	}
}

// tidy closes a file that has no valid lock left. It also ends the locks of a host that is no longer admitted, since it
// could never release them.
func (f *lockedFile) tidy() {
	h := f.host
	select {
	case f.changing <- struct{}{}:
		defer f.changing.unlock()
	default: // it may be paused for long
		return
	}
	f.tidyIndex()
	e := (*h.exports.Load())[f.id.export]
	if e != nil && (e == f.judged || e.admits(h.id.Client)) {
		f.judged, f.admitted = e, time.Now()
	} else if e == nil || time.Since(f.admitted) > exclusionTime {
		f.cancelWaiters()
		f.revoke(errExcluded, false)
	}
	h.mu.Lock()
	unused := f.users == 0 && f.held.CountOf(f.id.gfid, valid) == 0 && (e == nil || time.Since(f.used) > fileIdleTime)
	if unused && !f.hasLostLock() {
		delete(h.files, f.id)
	}
	h.mu.Unlock()
	if unused {
		f.close()
	}
}

// changeExcluded is change for a machine that is not admitted at the moment. An unlock needs no rights, and if it were
// refused, nobody would ever release the lock. A reclaim loses the lock, as in reclaimLock.
func (c *conn) changeExcluded(id fileID, lock *fop.LkReq) error {
	c.mu.Lock()
	h := c.hosts[c.ends]
	known := h != nil && (lock.Reclaim || h.files[id] != nil)
	c.mu.Unlock()
	var f *lockedFile
	if known {
		f = h.useFile(id)
	}
	if f != nil {
		defer f.done()
	}
	switch {
	case lock.Reclaim && f != nil:
		defer h.reclaiming()()
		f.lose(lock, errExcluded)
		return nil
	case lock.Reclaim:
		return syscall.EACCES
	case f == nil:
		return nil
	}
	f.supersede(lock)
	if err := f.changing.lock(c.life); err != nil {
		return err
	}
	defer f.changing.unlock()
	if f.file != nil && f.rangesOf(lock) != nil {
		return f.set(f.volume.life, f.volume, lock)
	}
	f.held.Record(id.gfid, valid, lock) // which forgets a lost lock
	return nil
}

// abandon closes the file at the end of the tenure, once its calls have ended.
func (f *lockedFile) abandon() {
	for busy := true; busy; time.Sleep(time.Millisecond) {
		f.host.mu.Lock()
		busy = f.users > 0
		f.host.mu.Unlock()
	}
	f.changing <- struct{}{}
	defer f.changing.unlock()
	f.close()
}

// underLocks calls do with the file through which the request's machine has locked g, or with nil if it has no
// lock on it. The error is EIO if a lock is lost.
func (q *request) underLocks(ctx context.Context, g fop.GFID, do func(locked xlator.File, writable bool) error) error {
	vs, id := q.conn.virtualServer, fileID{q.volume.id, g}
	vs.mu.Lock()
	h := vs.hosts[q.conn.ends]
	vs.mu.Unlock()
	if h == nil {
		return do(nil, false)
	} else if err := h.awaitRecovery(ctx); err != nil {
		return err
	}
	vs.mu.Lock()
	f := h.files[id]
	if f == nil || f.count() == 0 {
		vs.mu.Unlock()
		return do(nil, false)
	}
	f.users++
	vs.mu.Unlock()
	defer f.done()
	if file, writable := f.opened(); file != nil && !f.hasLostLock() {
		return do(file, writable)
	}
	return errLockLost
}
