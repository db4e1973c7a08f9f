package fop

import (
	"maps"
	"math"
	"slices"
	"sync"
)

// HeldLock is a granted POSIX or flock lock, as the request that would take it again.
type HeldLock struct {
	Handle uint64 // of the file it was taken through
	LkReq
}

// LockTable remembers which locks programs hold, so that a client can reclaim them after a reconnect. They are kept by
// inode: an owner may unlock through another file than it locked through. The zero value is ready; safe for concurrent
// use.
//
// A file may have many thousands of locks. So what runs for each request must not use On or Of, which copy them all.
type LockTable struct {
	mu     sync.Mutex
	inodes map[GFID]*inodeLocks // guarded by mu; each has a lock
}

// inodeLocks are the locks of one inode.
type inodeLocks struct {
	posix, flocks RangeTree[lockedRange] // apart, since a flock overlaps everything
	groups        []*lockGroup           // the oldest first
}

func (in *inodeLocks) tree(flock bool) *RangeTree[lockedRange] {
	if flock {
		return &in.flocks
	}
	return &in.posix
}

// A lockGroup is what some locks have in common, which is everything but their ranges.
type lockGroup struct {
	handle uint64
	owner  LkOwner
	pid    uint32
	typ    LkType
	flock  bool
	count  int
}

type lockedRange struct {
	*lockGroup
	start, end uint64
}

func (r lockedRange) held() HeldLock {
	return HeldLock{r.handle,
		LkReq{Cmd: LkSet, Type: r.typ, Owner: r.owner, PID: r.pid, Start: r.start, End: r.end, Flock: r.flock}}
}

// A LockChange says how the locks of an inode have changed. A lock that was cut is removed, and its rest is added.
type LockChange struct{ Added, Removed []HeldLock }

// Record notes that q succeeded on the file handle of gfid: a lock replaces what its
// owner had in that range, an unlock removes it.
func (t *LockTable) Record(gfid GFID, handle uint64, q *LkReq) (c LockChange) {
	t.mu.Lock()
	defer t.mu.Unlock()
	in := t.inodes[gfid]
	switch {
	case q.Start > q.End, in == nil && q.Type == LkUnlock:
		return c
	case in == nil:
		if in = new(inodeLocks); t.inodes == nil {
			t.inodes = map[GFID]*inodeLocks{}
		}
		t.inodes[gfid] = in
	}
	isOwn := func(r *lockedRange) bool { return r.owner == q.Owner }
	for _, r := range c.remove(in.tree(q.Flock).Take(q.Start, q.End, isOwn)) {
		if r.start < q.Start {
			in.add(&c, lockedRange{r.lockGroup, r.start, q.Start - 1})
		}
		if r.end > q.End && q.End < math.MaxInt64 {
			in.add(&c, lockedRange{r.lockGroup, q.End + 1, r.end})
		}
	}
	if q.Type != LkUnlock {
		in.add(&c, lockedRange{in.groupOf(handle, q), q.Start, q.End})
	}
	t.tidy(gfid, in)
	return c
}

// groupOf returns the group for a new lock, and makes it if need be.
func (in *inodeLocks) groupOf(handle uint64, q *LkReq) *lockGroup {
	for _, g := range in.groups {
		if g.handle == handle && g.owner == q.Owner && g.pid == q.PID && g.typ == q.Type && g.flock == q.Flock {
			return g
		}
	}
	g := &lockGroup{handle: handle, owner: q.Owner, pid: q.PID, typ: q.Type, flock: q.Flock}
	in.groups = append(in.groups, g)
	return g
}

func (in *inodeLocks) add(c *LockChange, r lockedRange) {
	r.count++
	in.tree(r.flock).Add(r.start, r.end, r)
	c.Added = append(c.Added, r.held())
}

// remove accounts for ranges that were taken out of their tree, and returns them.
func (c *LockChange) remove(taken []lockedRange) []lockedRange {
	for _, r := range taken {
		r.count--
		c.Removed = append(c.Removed, r.held())
	}
	return taken
}

// tidy ends each change. It drops what has no locks left.
func (t *LockTable) tidy(gfid GFID, in *inodeLocks) {
	if in.groups = slices.DeleteFunc(in.groups, func(g *lockGroup) bool { return g.count == 0 }); len(in.groups) == 0 {
		delete(t.inodes, gfid)
	}
}

// Flush notes that the POSIX locks of owner are gone.
func (t *LockTable) Flush(gfid GFID, owner LkOwner) LockChange {
	return t.drop(gfid, func(g *lockGroup) bool { return !g.flock && g.owner == owner })
}

// Close notes that the locks taken through handle are gone.
func (t *LockTable) Close(gfid GFID, handle uint64) LockChange {
	return t.drop(gfid, func(g *lockGroup) bool { return g.handle == handle })
}

func (t *LockTable) drop(gfid GFID, pick func(*lockGroup) bool) (c LockChange) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if in := t.inodes[gfid]; in != nil && slices.ContainsFunc(in.groups, pick) {
		picked := func(r *lockedRange) bool { return pick(r.lockGroup) }
		c.remove(in.posix.Take(0, math.MaxUint64, picked))
		c.remove(in.flocks.Take(0, math.MaxUint64, picked))
		t.tidy(gfid, in)
	}
	return c
}

// Within returns the locks of an inode that have any byte from start to end: POSIX locks by their start, then flocks.
func (t *LockTable) Within(gfid GFID, start, end uint64) (locks []HeldLock) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if in := t.inodes[gfid]; in != nil {
		for _, flock := range [...]bool{false, true} {
			for r := range in.tree(flock).Within(start, end) {
				locks = append(locks, r.held())
			}
		}
	}
	return locks
}

// On returns all locks of an inode.
func (t *LockTable) On(gfid GFID) []HeldLock { return t.Within(gfid, 0, math.MaxUint64) }

// Of returns the locks held through handle.
func (t *LockTable) Of(gfid GFID, handle uint64) (locks []LkReq) {
	if t.CountOf(gfid, handle) == 0 {
		return nil
	}
	for _, l := range t.On(gfid) {
		if l.Handle == handle {
			locks = append(locks, l.LkReq)
		}
	}
	return locks
}

// Summary is On without the ranges: locks that differ in nothing else appear once, with Start and End 0.
func (t *LockTable) Summary(gfid GFID) (locks []HeldLock) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if in := t.inodes[gfid]; in != nil {
		for _, g := range in.groups {
			locks = append(locks, lockedRange{lockGroup: g}.held())
		}
	}
	return locks
}

// Count returns how many locks an inode has.
func (t *LockTable) Count(gfid GFID) int {
	t.mu.Lock()
	defer t.mu.Unlock()
	if in := t.inodes[gfid]; in != nil {
		return in.posix.Len() + in.flocks.Len()
	}
	return 0
}

// CountOf returns how many locks are held through handle.
func (t *LockTable) CountOf(gfid GFID, handle uint64) (n int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if in := t.inodes[gfid]; in != nil {
		for _, g := range in.groups {
			if g.handle == handle {
				n += g.count
			}
		}
	}
	return n
}

// Inodes returns those that have locks, in no order.
func (t *LockTable) Inodes() []GFID {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Collect(maps.Keys(t.inodes))
}
