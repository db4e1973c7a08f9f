// Package lease manages one client's leases on the inodes of a set.
//
// A lease is an exclusive lock on all online bricks, each of which stores a dirty mark as it grants the lock. The first
// change takes the lease, and later ones share it. When it goes idle or another client wants it, the client syncs the
// changes, blames the bricks that lack them, clears the dirty marks and unlocks. A Ledger defines the format of the
// marks.
//
// # Invariants
//
//  1. Nothing is changed unless a quorum has granted the lease.
//  2. A lock ends with its connection. Every change names that connection (the session), so no brick applies it without
//     the lock.
//  3. A dirty mark is cleared only once every participating brick has synced the change or is blamed. Otherwise a brick
//     could lose both the change and its own marks in a power failure, and nothing would show that it is stale
//     (TestPowerTwice, TestPowerAfterHealing).
//  4. A change cannot be cancelled between its first effect and its last mark.
//
// # States
//
// An inode has one lease for data and attributes, and a directory a second one for its entries. Each lives in a slot,
// whose methods make these transitions:
//
//	         Begin                    a quorum granted the lock
//	free ─────────────► acquiring ─────────────────────────────► held ◄─┐ Begin and End:
//	 ▲ ▲                    │                                     │ └───┘ operations share it
//	 │ └── refused ─────────┘                                     │
//	 │                                                            │ no operation uses it, and another client
//	 │                                                            │ wants it, or it was idle for the post-op
//	 │   changes durable, marks undone, unlocked                  ▼ delay, or it is outdated
//	 └───────────────────────────────────────────────────── releasing
//
// A new file's lease comes with its creation, and goes straight from free to held. Clients that share a directory lock
// single names for one operation at a time, and such leases have no slot. A lease can also carry a write delegation
// (early.go).
//
// Lock order: Inode.mu, then the reaper's or a shard's. No mutex is held during a call to a child.
package lease

import (
	"context"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/members"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

type set = quorum.Set

// A Lease is a lock that bricks have granted, with its marks. Once acquired, it is safe for concurrent use.
type Lease struct {
	// Compared is set by the first operation that compares the metadata of the copies.
	Compared atomic.Bool

	in    *Inode
	slot  *slot // nil for single names, and until the lease is held
	entry bool  // covers entries rather than data and attributes
	names []string
	owner fop.LkOwner

	// Set while the lease is acquired, and not changed after.
	granted set // children that granted the lock
	// grantedEarly are the children that also granted a write delegation.
	grantedEarly set
	askedEarly   bool   // for a new file: its creation asked for that
	yields       uint64 // Inode.yields before the children were asked
	// connections are from the View before locking. A child whose value has changed has lost the lock.
	connections [quorum.MaxBricks]uint64
	// session is the brick's own number for the connection on which it granted the lock. Changes have to name it.
	session [quorum.MaxBricks]uint64
	good    [3]set // by class: copies that had missed nothing when the lock was granted
	lost    set    // children that lack an unlinked but open file
	// alike is set if all copies were identical at the grant, with no marks but this lease's.
	alike bool
	// early is the write delegation, or nil if none was requested.
	early atomic.Pointer[early]
	// undecided is set for the classes in which the grant found an interrupted change.
	undecided [3]bool

	// The fields below are guarded by in.mu.
	complete set // of granted: children that took part in every change since
	dirty    changes.Counters
	changed  [3]bool // classes in which something was changed under the lease
	blamed   [3]set  // by class: children that a quorum blames for what they missed under the lease
	// blames counts how often blame was stored under the lease, and syncedBlames how many of these are durable.
	blames, syncedBlames int
	regions              regions
	// keepDirty is set if a change failed to reach a quorum, so the marks must stay for the healer.
	keepDirty bool
	contended bool // another client wants the lock, or could have it without this one
	known     knownNames
	users     int    // operations that are using it
	uses      uint64 // how many operations have begun to use it
	lastUse   time.Time
}

// GFID is the inode that the lease is on.
func (l *Lease) GFID() fop.GFID { return l.in.gfid }

// OnSingleNames reports whether the lease is from LockNames: other clients may change other names of the directory.
func (l *Lease) OnSingleNames() bool { return l.names != nil }

// Session is the number of the connection on which child i granted the lock: changes under the lease have to name it.
func (l *Lease) Session(i int) uint64 { return l.session[i] }

// Lost returns the children that lack an unlinked but open file. Healing never recreates it there.
func (l *Lease) Lost() set { return l.lost }

// Good returns the children whose copy had missed nothing of a class when the lock was granted.
func (l *Lease) Good(class changes.Class) set { return l.good[class] }

// GoodForAll returns the children whose attributes are right: a directory's times and links follow its names, a file's
// size and times its data.
func (l *Lease) GoodForAll() set {
	return l.good[changes.Data] & l.good[changes.Metadata] & l.good[changes.Entry]
}

// Members returns the children that took part in all changes since the lock was granted.
func (l *Lease) Members(v *members.View) set {
	l.in.mu.Lock()
	defer l.in.mu.Unlock()
	return l.members(v)
}

// members is Members; in.mu is held.
func (l *Lease) members(v *members.View) set { return l.complete & l.connected(v) }

// connected returns the children that have stayed connected since granting the lock.
func (l *Lease) connected(v *members.View) set {
	s := l.granted & v.Up
	for i := range s.Each {
		if l.connections[i] != v.Connections[i] {
			s &^= quorum.Of(i)
		}
	}
	return s
}

// Alike reports whether all copies are known to be identical: every brick granted the lock, none is stale, and no
// change was interrupted before or under the lease.
func (l *Lease) Alike(v *members.View) bool {
	l.in.mu.Lock()
	defer l.in.mu.Unlock()
	return l.alike && !l.keepDirty && l.members(v) == l.granted
}

// Undecided reports whether a change was interrupted before or under the lease, so that good copies may differ.
func (l *Lease) Undecided(c changes.Class) bool {
	l.in.mu.Lock()
	defer l.in.mu.Unlock()
	return l.undecided[c] || l.keepDirty
}

// Exclude takes children out of the lease: they miss a change under it.
func (l *Lease) Exclude(missed set) {
	l.in.mu.Lock()
	defer l.in.mu.Unlock()
	l.complete &^= missed
}

func (l *Lease) isContended() bool {
	l.in.mu.Lock()
	defer l.in.mu.Unlock()
	return l.contended
}

// LeaveToHealer keeps the dirty marks and ends the lease after its present users: a change may have happened on some
// copies only.
func (t *Table) LeaveToHealer(l *Lease) {
	l.in.mu.Lock()
	defer l.in.mu.Unlock()
	l.keepDirty = true
	t.afterYield(l, func() { l.contended = true })
}

// mustRenew reports whether the lease must be reacquired before its next use, because another client wants it or a
// brick has connected. in.mu is held.
func (l *Lease) mustRenew(v *members.View) bool {
	if l.contended {
		return true
	}
	return l.misses(v) && !l.early.Load().mayHaveUnsent() // write-back has to drain first
}

// misses reports whether an online brick has connected since the lease was granted.
func (l *Lease) misses(v *members.View) bool {
	for i := range v.Up.Each {
		if l.connections[i] != v.Connections[i] {
			return true
		}
	}
	return false
}

// outdated reports whether the lease must be reacquired before a change of class. That includes having too few good
// copies left, since others may have been healed. in.mu is held.
func (t *Table) outdated(l *Lease, class changes.Class) bool {
	v := t.group.View()
	if l.mustRenew(v) {
		return true
	}
	members := l.members(v)
	return t.group.Usable(v.Up) && t.group.Enough(l.good[class]&members, members) != nil
}

// Begin starts an operation under the inode's lease for class, acquiring it if necessary, and waits for this client's
// operations whose footprints conflict. The caller must hold a reference to in, and call End on success. Errors include
// ENOTCONN without a quorum, EINTR if ctx ends, and Unhealed if too few bricks have the inode.
func (t *Table) Begin(ctx context.Context, q *fop.Req, in *Inode, class changes.Class, f Footprint) (*Lease, error) {
	s := in.slotOf(class)
	in.mu.Lock()
	defer in.mu.Unlock()
	// Use a lease that we have just acquired even if it is already contended, or two clients could livelock.
	var own *Lease
	for {
		usable := s.state == held && (s.lease == own || !t.outdated(s.lease, class))
		switch {
		case s.state == free:
			s.acquire()
			in.mu.Unlock()
			l, err := t.acquire(ctx, q, in, class)
			in.mu.Lock()
			if err != nil {
				s.refuse()
				return nil, err
			}
			s.grant(l)
			t.reaper.add(t, s)
			own = l
		case usable && !slices.ContainsFunc(s.running, f.conflicts):
			s.lease.users++
			s.lease.uses++
			s.running = append(s.running, f)
			return s.lease, nil
		case s.state == held && !usable && s.lease.users == 0:
			s.release()
			in.mu.Unlock()
			t.giveUp(s)
			in.mu.Lock()
		default:
			if err := s.wait(ctx); err != nil {
				return nil, err
			}
		}
	}
}

// End ends what Begin or LockNames began.
func (t *Table) End(l *Lease, f Footprint) {
	s := l.slot
	if s == nil {
		t.reaper.giveUpNames(t, l)
		return
	}
	l.in.mu.Lock()
	defer l.in.mu.Unlock()
	l.users--
	l.lastUse = time.Now()
	if i := slices.Index(s.running, f); i >= 0 {
		s.running = slices.Delete(s.running, i, i+1)
	}
	s.tell()
	switch {
	case l.users > 0:
	case l.contended && s.state == held:
		s.release()
		t.group.Tasks.Go(func() { t.giveUp(s) })
	default:
		t.syncRegions(l)
	}
}

// Retire releases this client's leases on g and waits for that, for example before a new generation is created, since
// their marks are on the previous one. It returns EINTR if ctx ends, and ENOTCONN if a write-back would have to wait
// for itself.
func (t *Table) Retire(ctx context.Context, g fop.GFID) error {
	in := t.peek(g)
	if in == nil {
		return nil
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	for _, s := range []*slot{&in.contents, &in.names} {
		for s.state != free {
			if s.state == held && s.lease.early.Load().mayHaveUnsent() {
				if xlator.IsAnswered(ctx) { // the change would wait for itself
					return members.ErrDown
				}
				l := s.lease
				in.mu.Unlock()
				t.settle(l)
				in.mu.Lock()
			} else if s.state == held && s.lease.users == 0 {
				s.release()
				in.mu.Unlock()
				t.giveUp(s)
				in.mu.Lock()
			} else if err := s.wait(ctx); err != nil {
				return err
			}
		}
	}
	return nil
}

// Contended handles a brick's notice that another client wants one of our locks. It does not block.
func (t *Table) Contended(e xlator.Event) {
	in := t.peek(e.GFID)
	if in == nil {
		return
	}
	s := &in.contents
	if e.Entry {
		s = &in.names
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	if e.Entry && e.Name == "" {
		in.sharedUntil = time.Now().Add(sharedFor)
	}
	s.contended = s.contended || s.state == acquiring
	if s.state == held {
		t.afterYield(s.lease, func() { t.contend(s) })
	}
}

// contend releases a lease that another client wants, as soon as it has no users. in.mu is held.
func (t *Table) contend(s *slot) {
	s.lease.contended = true
	if s.lease.users == 0 {
		s.release()
		t.group.Tasks.Go(func() { t.giveUp(s) })
	}
}

// sharedFor is how long the names of a directory that several clients want are locked one by one.
const sharedFor = 3 * time.Second

// A slot is the place of one lease of an inode. Everything in it is guarded by in.mu.
type slot struct {
	in        *Inode
	state     slotState
	lease     *Lease // nil, unless the state is held or releasing
	running   []Footprint
	contended bool          // another client wanted the lease while it was being acquired
	changed   chan struct{} // closed when anything changes; nil if no operation waits
}

type slotState uint8

const (
	free slotState = iota
	acquiring
	held
	releasing
)

// The methods that change the state follow; in.mu is held.

// acquire: free → acquiring.
func (s *slot) acquire() { s.move(free, acquiring, nil); s.contended = false }

// refuse: acquiring → free.
func (s *slot) refuse() { s.move(acquiring, free, nil) }

// grant: acquiring → held.
func (s *slot) grant(l *Lease) {
	l.contended = l.contended || s.contended
	s.hold(acquiring, l)
}

// adopt: free → held, for the lease that came with a new file.
func (s *slot) adopt(l *Lease) { s.hold(free, l) }

func (s *slot) hold(from slotState, l *Lease) {
	l.slot = s
	l.missEarly()
	s.move(from, held, l)
}

// release: held → releasing. No operation uses the lease.
func (s *slot) release() { s.move(held, releasing, s.lease) }

// released: releasing → free.
func (s *slot) released() { s.move(releasing, free, nil) }

func (s *slot) move(from, to slotState, l *Lease) {
	if s.state != from {
		panic("lease: a slot is not in the state that it leaves")
	}
	s.state, s.lease = to, l
	s.tell()
}

// tell wakes the operations that wait for the slot to change.
func (s *slot) tell() {
	if s.changed != nil {
		close(s.changed)
		s.changed = nil
	}
}

// wait unlocks in.mu until the slot changes or ctx ends; it returns with in.mu locked.
func (s *slot) wait(ctx context.Context) error {
	if s.changed == nil {
		s.changed = make(chan struct{})
	}
	c := s.changed
	s.in.mu.Unlock()
	defer s.in.mu.Lock()
	select {
	case <-c:
		return nil
	case <-ctx.Done():
		return syscall.EINTR
	}
}
