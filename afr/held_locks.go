package afr

import (
	"context"
	"math"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/gofs/gofs/cluster/members"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// An application's lock is valid while a quorum of bricks has held it without a gap, since anybody else would need one
// of those bricks. Each open file knows the holders of its locks, and before any I/O through it:
//
//	the holders that are online are a quorum    the I/O goes ahead
//	the holders are a quorum, some are offline  ENOTCONN, until those come back and say whether they still hold it
//	the holders are no quorum                   EBADFD, until the application unlocks or closes the file
//
// A brick stops being a holder when it refuses a reclaim (xlators/brick/locks/reclaim.go). It becomes one again, as
// does a brick that was offline at the grant, by being given the lock while that is still valid (spreadLock). Otherwise
// no lock would outlast a reboot of one server after another (TestLockOutlastsRollingOutages).

// checkLocks returns an error unless all locks that were taken through the file are valid. Only a reconnect loses
// locks, so we ask the children once after each change of the view.
func (f *file) checkLocks(ctx context.Context) error {
	g := f.r.group
	v := g.View()
	if f.locksChecked.Load() != v.Version {
		if f.askHolders(ctx); ctx.Err() != nil && f.hasLock() { // answers may be missing; the next request asks again
			return syscall.EINTR
		}
		f.locksChecked.Store(v.Version)
	}
	if f.lockLost.Load() {
		return syscall.EBADFD
	}
	if v.Up != g.All() && slices.ContainsFunc(f.lockSummary(), func(l fop.HeldLock) bool {
		return !f.lockedBy(set(l.Handle) & v.Up)
	}) {
		return members.ErrDown
	}
	return nil
}

// askHolders strikes the children that have lost the file's locks off their holders. It returns those that have
// answered that the file is still open there, with whatever locks it had.
func (f *file) askHolders(ctx context.Context) (confirmed set) {
	f.mu.Lock()
	files := f.files
	f.mu.Unlock()
	if !f.hasLock() {
		return 0
	}
	f.r.tiebreaker.await(ctx)
	q := &fop.LkReq{Req: fop.Req{Caller: members.Internal}, Cmd: fop.LkGet, Type: fop.LkRead, End: math.MaxInt64}
	var lost set
	for i, c := range files {
		if c == nil {
			continue
		}
		if _, err := c.Lk(ctx, q); err == nil {
			confirmed |= quorum.Of(i)
		} else if fop.Errno(err) == syscall.EBADFD {
			lost |= quorum.Of(i)
		}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	gfid := f.in.GFID()
	if slices.ContainsFunc(f.locks.Summary(gfid), func(l fop.HeldLock) bool { return set(l.Handle)&lost != 0 }) {
		for _, l := range f.locks.On(gfid) {
			f.locks.Record(gfid, l.Handle&^uint64(lost), &l.LkReq)
		}
	}
	f.countHolders()
	return confirmed
}

// lockedBy reports whether a lock that the children in holders have keeps all others out.
func (f *file) lockedBy(holders set) bool {
	rule := f.r.group.Quorum
	return rule.Entitles(rule.Excusing(holders, set(f.lostOn.Load())))
}

// lostLock reports whether a lock that was taken through the file has lost its quorum.
func (f *file) lostLock(ctx context.Context) bool {
	f.askHolders(ctx)
	return f.lockLost.Load()
}

// countHolders recomputes lockLost. mu is held. While a witnessed pair is not usable, either brick may turn out to be
// its quorum.
func (f *file) countHolders() {
	g := f.r.group
	enough := f.lockedBy
	if !g.Usable(g.View().Up) {
		enough = g.Quorum.Met
	}
	f.lockLost.Store(slices.ContainsFunc(f.locks.Summary(f.in.GFID()), func(l fop.HeldLock) bool {
		return !enough(set(l.Handle))
	}))
}

// noteLock notes a lock that some children have granted, or an unlock. It replaces what the owner had in that range,
// through whichever file.
func (f *file) noteLock(q *fop.LkReq, holders set) {
	replaced := *q
	replaced.Type = fop.LkUnlock
	f.changeLocks(func(through *file) {
		if through == f {
			f.locks.Record(f.in.GFID(), uint64(holders), q)
		} else {
			through.locks.Record(f.in.GFID(), 0, &replaced)
		}
	})
	if holders != 0 && f.r.group.View().Up&^holders != 0 {
		f.r.spreader.wake()
	}
}

// changeLocks calls change, with its mu held, for f and each other file through which the inode has been locked.
func (f *file) changeLocks(change func(through *file)) {
	others := slices.DeleteFunc(f.r.locked.of(f.in.GFID()), func(o *file) bool { return o == f })
	for _, through := range append(others, f) {
		through.mu.Lock()
		change(through)
		through.countHolders()
		through.mu.Unlock()
	}
}

// heldLocks returns the locks between two offsets that were taken through the file. The Handle of each is the set of
// its holders.
func (f *file) heldLocks(start, end uint64) []fop.HeldLock {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.locks.Within(f.in.GFID(), start, end)
}

// lockSummary is like heldLocks, but returns a fop.LockTable.Summary.
func (f *file) lockSummary() []fop.HeldLock {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.locks.Summary(f.in.GFID())
}

// hasLock reports whether an application may hold a lock through the file.
func (f *file) hasLock() bool { return len(f.lockSummary()) > 0 }

// spreadPause is the time between attempts to give a lock to a brick that refuses it. The brick may lack the file until
// it is healed, or have granted the lock to a waiter for a moment.
const spreadPause = time.Second

// A spreader gives valid locks to the online bricks that lack them, in the background.
type spreader struct {
	woken chan struct{}
	stop  context.CancelFunc
	loop  sync.WaitGroup

	mu sync.Mutex
	// requests counts each owner's lock requests that are in progress, and spreading has a channel for each owner whose
	// lock is being spread. They exclude each other, or a lock that was just released could come back. Guarded by mu.
	requests  map[lockOwner]int
	spreading map[lockOwner]chan struct{}
}

type lockOwner struct {
	gfid fop.GFID
	lk   fop.LkOwner
}

// start runs the spreader on the files in locked, until close is called.
func (s *spreader) start(locked *fileSet) {
	ctx, stop := context.WithCancel(context.Background())
	s.woken, s.stop = make(chan struct{}, 1), stop
	s.requests, s.spreading = map[lockOwner]int{}, map[lockOwner]chan struct{}{}
	s.loop.Go(func() {
		for again := (<-chan time.Time)(nil); ; {
			select {
			case <-ctx.Done():
				return
			case <-s.woken:
			case <-again:
			}
			again = nil
			for _, f := range locked.all() {
				if !f.spreadLocks(ctx) {
					again = time.After(spreadPause)
				}
			}
		}
	})
}

// wake does not block.
func (s *spreader) wake() {
	select {
	case s.woken <- struct{}{}:
	default:
	}
}

func (s *spreader) close() {
	s.stop()
	s.loop.Wait()
}

// beginRequest is called before an owner changes its locks. The caller must call end afterwards.
func (s *spreader) beginRequest(o lockOwner) (end func()) {
	s.mu.Lock()
	s.requests[o]++
	spread := s.spreading[o]
	s.mu.Unlock()
	if spread != nil {
		<-spread
	}
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.requests[o]--; s.requests[o] == 0 {
			delete(s.requests, o)
		}
	}
}

// beginSpreading holds an owner's requests back until end is called. It returns nil if one is in progress.
func (s *spreader) beginSpreading(o lockOwner) (end func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.requests[o] > 0 {
		return nil
	}
	spread := make(chan struct{})
	s.spreading[o] = spread
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.spreading, o)
		close(spread)
	}
}

// spreadLocks reports whether nothing is left to do for the file until another brick connects.
func (f *file) spreadLocks(ctx context.Context) (done bool) {
	if f.checkLocks(ctx) != nil {
		return true
	}
	up := f.r.group.View().Up
	if !slices.ContainsFunc(f.lockSummary(), func(l fop.HeldLock) bool { return up&^set(l.Handle) != 0 }) {
		return true
	}
	done = true
	for _, l := range f.heldLocks(0, math.MaxUint64) {
		if lacking := f.r.group.View().Up &^ set(l.Handle); lacking != 0 {
			done = f.spreadLock(ctx, l, lacking) && done
		}
	}
	return done
}

// spreadLock takes l on the children in to, and reports whether all have it now. They count as holders only if the
// lock is still valid afterwards, since only then was there no gap.
func (f *file) spreadLock(ctx context.Context, l fop.HeldLock, to set) bool {
	end := f.r.spreader.beginSpreading(lockOwner{f.in.GFID(), l.Owner})
	if end == nil {
		return false
	}
	defer end()
	isL := func(now fop.HeldLock) bool {
		return now.Owner == l.Owner && now.Flock == l.Flock && now.Type == l.Type && now.Start == l.Start &&
			now.End == l.End
	}
	if !slices.ContainsFunc(f.heldLocks(l.Start, l.Start), isL) {
		return false
	}
	q := l.LkReq
	q.Caller, q.Cmd = members.Internal, fop.LkSet
	granted := members.Ask(to, func(i int) (*fop.LkReply, error) { return f.lkOn(ctx, i, &q) }).OK()
	if granted == 0 {
		return false
	}
	confirmed := f.askHolders(ctx)
	f.mu.Lock()
	held := f.locks.Within(f.in.GFID(), l.Start, l.Start)
	k := slices.IndexFunc(held, isL)
	valid := k >= 0 && f.lockedBy(set(held[k].Handle)&confirmed)
	if valid {
		f.locks.Record(f.in.GFID(), held[k].Handle|uint64(granted&confirmed), &q)
	}
	f.mu.Unlock()
	if q.Type = fop.LkUnlock; !valid {
		f.tellMissed(granted, func(c xlator.File) { c.Lk(context.WithoutCancel(ctx), &q) })
	}
	return valid && granted&confirmed == to
}
