package afr

import (
	"context"
	"slices"
	"sync"

	"github.com/gofs/gofs/afr/replicas"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// Distribution locks the names that it changes, at two round trips each. But bricks give no other client a lock on a
// name while we hold the directory's write delegation (xlators/brick/locks/delegation.go). So, like an NFSv4 client, we
// grant such locks locally, and tell the bricks only if somebody else needs to know:
//
//   - Before the delegation is returned, the bricks get every local lock that is still held.
//   - Before a conflicting request of this client goes to the bricks, they get the local lock, and make it wait.
//
// Invariant: a local lock excludes exactly what it would exclude on the bricks, or its breaker is tripped
// (TestLocalNameLocks, tests/model/delegated_locks.pml).
//
// For example, we lock x locally for a rename, and meanwhile another client asks for x. The bricks recall our
// delegation, we lock x on them and acknowledge, and the other client waits for our unlock as usual. The recall does
// not wait for the rename, which may itself be waiting for a name that the other client has locked on another set.

// nameLocks are the locks on names that the translators above hold or are asking for. The zero value is ready to use.
//
// Lock order: mu, then lease.Inode.mu.
type nameLocks struct {
	mu sync.Mutex
	in map[fop.GFID][]*nameLock // guarded by mu; by directory
}

// A nameLock is a lock on a name, from its request until its unlock, whoever grants it.
type nameLock struct {
	q fop.EntrylkReq

	// The rest is for a lock that was granted locally.

	local  bool
	ticket uint64 // the bricks whose delegation it relies on
	lost   fop.Breaker
	// sent is nil while the bricks do not know of the lock, and closed when they have answered. granted is their
	// answer, or nil. Both are guarded by nameLocks.mu.
	sent    chan struct{}
	granted *fop.LockReply
}

// conflicts reports whether q wants a name that l covers, even for the same owner. "" stands for all names.
func (l *nameLock) conflicts(q *fop.EntrylkReq) bool {
	return l.q.Domain == q.Domain && (l.q.Name == q.Name || l.q.Name == "" || q.Name == "")
}

// Entrylk implements xlator.Xlator.
func (r *replicaSet) Entrylk(ctx context.Context, q *fop.EntrylkReq) (*fop.LockReply, error) {
	if q.Cmd == fop.LockUnlock {
		return r.unlockName(ctx, q)
	}
	// The change needs the lease next, which may make this lock local. That spares a wait for a slow arbiter.
	if q.Name != "" && (xlator.IsAnswered(ctx) || q.ByProgram() && q.Cmd == fop.LockWait && r.group.ArbiterMayTrail()) {
		if under, _ := r.entryDelegation(q.GFID); under == nil {
			r.Delegate(ctx, &fop.DelegateReq{Req: fop.Req{Caller: q.Caller, Delegate: true}, GFID: q.GFID})
		}
	}
	if reply := r.lockLocally(q); reply != nil {
		return reply, nil
	}
	r.sendLocalLocks(q.GFID, func(l *nameLock) bool { return l.conflicts(q) })
	reply, err := r.entrylkOnBricks(ctx, q)
	if err != nil {
		r.locksOnNames.take(q)
	}
	return reply, err
}

// lockLocally records the request q, and grants it if the bricks are not needed. Otherwise it returns nil.
func (r *replicaSet) lockLocally(q *fop.EntrylkReq) *fop.LockReply {
	t, l := &r.locksOnNames, &nameLock{q: *q}
	t.mu.Lock()
	defer t.mu.Unlock()
	contended := slices.ContainsFunc(t.in[q.GFID], func(other *nameLock) bool { return other.conflicts(q) })
	if t.in == nil {
		t.in = map[fop.GFID][]*nameLock{}
	}
	t.in[q.GFID] = append(t.in[q.GFID], l)
	// A lock that is only tried may be part of a batch, whose sender needs its Hash checked and unlocks with Release.
	if contended || q.Cmd != fop.LockWait || q.Name == "" || len(q.Mark)+len(q.Want) > 0 {
		return nil
	}
	under, ticket := r.entryDelegation(q.GFID)
	if under == nil || !holds(r.group, ticket) {
		return nil
	}
	l.local, l.ticket = true, ticket
	return &fop.LockReply{Lost: &l.lost, Under: under}
}

// entryDelegation returns the write delegation on a directory's entries with its ticket, or nil. It will not be
// returned before the bricks have the local locks.
func (r *replicaSet) entryDelegation(dir fop.GFID) (*fop.Delegation, uint64) {
	v := r.group.View()
	under, holders := r.leases.OnEntryRecall(dir, v, func() {
		r.sendLocalLocks(dir, func(*nameLock) bool { return true })
	})
	return under, ticket(v, holders)
}

// sendLocalLocks returns when each local lock in dir for which due is true is on the bricks, or lost.
func (r *replicaSet) sendLocalLocks(dir fop.GFID, due func(*nameLock) bool) {
	t := &r.locksOnNames
	var sending []chan struct{}
	t.mu.Lock()
	for _, l := range t.in[dir] {
		if !l.local || !due(l) {
			continue
		}
		if l.sent == nil {
			l.sent = make(chan struct{})
			r.group.Tasks.Go(func() { r.sendLocalLock(l) })
		}
		sending = append(sending, l.sent)
	}
	t.mu.Unlock()
	for _, sent := range sending {
		<-sent
	}
}

// sendLocalLock takes a local lock on the bricks. A recall may be waiting for that, so it never waits for a client.
func (r *replicaSet) sendLocalLock(l *nameLock) {
	q := l.q
	q.Cmd = fop.LockWait
	granted, err := r.entrylkOnBricks(xlator.Answered(), &q)
	if err != nil {
		l.lost.Trip()
	}
	r.locksOnNames.mu.Lock()
	defer r.locksOnNames.mu.Unlock()
	l.granted = granted
	l.review(r.group)
	close(l.sent)
}

// unlockName releases a lock. If the bricks have never heard of it, that takes no message.
func (r *replicaSet) unlockName(ctx context.Context, q *fop.EntrylkReq) (*fop.LockReply, error) {
	if q.Name == "" { // its holder may have changed what others have cached
		if under, _ := r.entryDelegation(q.GFID); under != nil {
			under.Xattrs.Store(nil)
		}
	}
	if l := r.locksOnNames.take(q); l != nil && l.local {
		if l.sent != nil {
			<-l.sent
		}
		if l.granted == nil {
			return &fop.LockReply{}, nil
		}
	}
	return r.entrylkOnBricks(ctx, q)
}

// release forgets the locks that a Release gives up on the bricks.
func (t *nameLocks) release(items []fop.ReleaseItem) {
	for _, it := range items {
		if it.Entry && !it.NoUnlock {
			t.take(&fop.EntrylkReq{GFID: it.GFID, Domain: it.Domain, Owner: it.Owner, Name: it.Name})
		}
	}
}

// take forgets the lock that q refers to, and returns it, or nil. Nobody begins to send it afterwards.
func (t *nameLocks) take(q *fop.EntrylkReq) *nameLock {
	t.mu.Lock()
	defer t.mu.Unlock()
	locks := t.in[q.GFID]
	k := slices.IndexFunc(locks, func(l *nameLock) bool {
		return l.q.Domain == q.Domain && l.q.Name == q.Name && l.q.Owner == q.Owner
	})
	if k < 0 {
		return nil
	}
	l := locks[k]
	if t.in[q.GFID] = slices.Delete(locks, k, k+1); len(locks) == 1 {
		delete(t.in, q.GFID)
	}
	return l
}

// byProgramIn reports whether a name in dir is locked on behalf of an application.
func (t *nameLocks) byProgramIn(dir fop.GFID) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.ContainsFunc(t.in[dir], func(l *nameLock) bool { return l.q.ByProgram() })
}

// review trips the breakers of lost local locks. It is called after lockGrants.review.
func (t *nameLocks) review(g *replicas.Group) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, locks := range t.in {
		for _, l := range locks {
			l.review(g)
		}
	}
}

// review is nameLocks.review for one lock. nameLocks.mu is held.
func (l *nameLock) review(g *replicas.Group) {
	if l.local && (!holds(g, l.ticket) || l.granted != nil && l.granted.Lost.Err() != nil) {
		l.lost.Trip()
	}
}
