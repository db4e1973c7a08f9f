// Package lease manages one client's leases on the inodes of a set.
//
// A lease is an exclusive lock on all online bricks, each of which stores a dirty mark as it grants the lock. The first
// change takes the lease, and later ones share it. When it goes idle or another client wants it, the client syncs the
// changes, blames the bricks that lack them, clears the dirty marks and unlocks. A Ledger defines the format of the
// marks. progress.go tells which bricks may lack a change.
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
// A new file's lease comes with its creation, and goes straight from free to held. If the other client is content to
// share the lease, it is converted and goes from releasing back to held (shared.go). An exclusive lease can also carry
// a write delegation (delegation.go), and let a slow arbiter trail (trailing.go).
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
	slot  *slot  // nil until the lease is held, and for a lock that serves a single purpose
	entry bool   // covers entries rather than data and attributes
	name  string // the only name that it covers, for Freeze
	owner fop.LkOwner

	// Set while the lease is acquired, and not changed after.
	granted set // children that granted the lock
	// grantedDelegation are the children that also granted a write delegation.
	grantedDelegation set
	askedDelegation   bool   // for a new file: its creation asked for that
	recalls           uint64 // Inode.recalls before the children were asked
	// connections are from the View before locking. A child whose value has changed has lost the lock.
	connections [quorum.MaxBricks]uint64
	// session is the brick's own number for the connection on which it granted the lock. Changes have to name it.
	session [quorum.MaxBricks]uint64
	good    [3]set // by class: copies that had missed nothing when the lock was granted
	stale   set    // children that were blamed then
	lost    set    // children that lack an unlinked but open file
	// identical is set if all copies were identical at the grant, with no marks but this lease's.
	identical bool
	// onlyOwnMarks is set if no copy had a dirty mark at the grant but this lease's, and the lease has not been shared
	// since.
	onlyOwnMarks bool
	// delegation is the write delegation, or nil if none was requested.
	delegation atomic.Pointer[delegation]
	// undecided is set for the classes in which the grant found an interrupted change.
	undecided [3]bool

	// The fields below are guarded by in.mu.
	complete   set // of granted: children that took part in every change since
	dirty      changes.Counters
	progress   [changes.Classes]progress
	blamed     [3]set // by class: children that a quorum blames for what they missed under the lease
	everBlamed set    // children that a quorum has blamed under the lease for anything, even a single name
	memo       any    // see SetMemo
	// syncedAtEnd are the children that have synced for blameLost, without having reconnected. It is for assertions.
	syncedAtEnd set
	// blames counts how often blame was stored under the lease, and syncedBlames how many of these are durable.
	blames, syncedBlames int
	regions              regions
	// trails is set if the dirty mark includes fop.ArbiterTrails (trailing.go). contended keeps it from being added:
	// other clients want the inode too, and can share only a lease that does not trail.
	trails, contended bool
	// keepDirty is set if a change failed to reach a quorum, so the marks must stay for the healer.
	keepDirty bool
	ending    ending
	known     *knownNames
	users     int    // operations that are using it
	uses      uint64 // how many operations have begun to use it
	lastUse   time.Time

	sharing  fop.Sharing // zero while the lease is exclusive; changes only while it has no users
	sharedAt time.Time
	turns    map[Footprint]*turn // those that are granted, by turnKey
	nextTurn *turn               // the one that has been requested for a file
	owed     [3]set              // by class: children that blameAlone has to blame
}

// An ending says what happens to a lease once its present users have finished. A greater one overrides a lesser.
type ending uint8

const (
	toKeep    ending = iota
	toConvert        // it becomes shared if it is exclusive, and the reverse
	toRelease        // another client needs the lock, or we need a fresh look at the inode
)

// end stops new operations from using the lease as it is. in.mu is held.
func (l *Lease) end(e ending) { l.ending = max(l.ending, e) }

// A demand is what bricks have said about other clients that wait for a lock of ours.
type demand struct{ share, release bool }

// meet ends the lease as far as d requires. Each brick sends its own notice, so one may ask for a sharing that has
// already begun. in.mu is held.
func (l *Lease) meet(d demand) {
	if d.release {
		l.end(toRelease)
	} else if d.share && !l.shared() {
		l.end(toConvert)
	}
}

// mayDelegate reports whether the lease is exclusive and is going to stay so.
func (l *Lease) mayDelegate() bool {
	l.in.mu.Lock()
	defer l.in.mu.Unlock()
	return l.ending == toKeep && !l.shared()
}

// GFID is the inode that the lease is on.
func (l *Lease) GFID() fop.GFID { return l.in.gfid }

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

// Identical reports whether all copies are known to be identical: every brick granted the lock, none is stale, and no
// change was interrupted before or under the lease.
func (l *Lease) Identical(v *members.View) bool {
	l.in.mu.Lock()
	defer l.in.mu.Unlock()
	return l.isIdentical(v)
}

// isIdentical is Identical with in.mu held.
func (l *Lease) isIdentical(v *members.View) bool {
	return l.identical && !l.keepDirty && l.members(v) == l.granted
}

// Settled reports whether changes under the lease can be made without healing first. The good copies are then
// identical, and are either all copies or a quorum that meets every other.
func (t *Table) Settled(l *Lease, v *members.View) bool {
	if l.Identical(v) {
		return true
	}
	l.in.mu.Lock()
	defer l.in.mu.Unlock()
	return l.onlyOwnMarks && !l.keepDirty && !l.misses(v) && !t.group.Quorum.Divides() &&
		t.group.Usable(l.members(v)&l.GoodForAll())
}

// Unblamed returns the children that take no part in the lease, and that it has not blamed yet.
func (t *Table) Unblamed(l *Lease, v *members.View) set {
	l.in.mu.Lock()
	defer l.in.mu.Unlock()
	return t.group.All() &^ l.members(v) &^ l.everBlamed
}

// Undecided reports whether a change was interrupted before or under the lease, so that good copies may differ.
func (l *Lease) Undecided(c changes.Class) bool {
	l.in.mu.Lock()
	defer l.in.mu.Unlock()
	return l.undecided[c] || l.keepDirty
}

// Exclude takes children out of the lease: they miss a change under it.
func (t *Table) Exclude(l *Lease, missed set) {
	l.in.mu.Lock()
	defer l.in.mu.Unlock()
	t.keepOnly(l, l.complete&^missed)
}

// LeaveToHealer keeps the dirty marks and ends the lease after its present users: a change may have happened on some
// copies only.
func (t *Table) LeaveToHealer(l *Lease) {
	l.in.mu.Lock()
	defer l.in.mu.Unlock()
	l.keepDirty = true
	t.afterRecall(l, func() { l.end(toRelease) })
}

// mustRenew reports whether the lease must be reacquired before its next use, because another client wants it or a
// brick has connected. in.mu is held.
func (l *Lease) mustRenew(v *members.View) bool {
	if l.ending != toKeep {
		return true
	}
	return l.misses(v) && !l.delegation.Load().mayHaveUnsent() // write-back has to drain first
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
	return t.group.Usable(v.Up) && t.Enough(l, l.good[class]&members, members) != nil
}

// Enough is members.Group.Enough for a change under l, which needs no brick that has lost the file for good.
func (t *Table) Enough(l *Lease, good, part set) error {
	return t.group.Enough(t.group.Quorum.Excusing(good, l.lost), part)
}

// Begin starts an operation under the inode's lease for class, acquiring it if necessary, and waits for the operations
// of this and other clients that conflict with it. The caller must hold a reference to in, and call End on success.
// Errors include ENOTCONN without a quorum, EINTR if ctx ends, Unhealed if too few bricks have the inode, and those of
// abandonWriteBack.
func (t *Table) Begin(ctx context.Context, q *fop.Req, in *Inode, class changes.Class, f Footprint) (*Lease, error) {
	in.mu.Lock()
	defer in.mu.Unlock()
	for attempt := 0; ; attempt++ {
		l, err := t.enter(ctx, q, in, class, f, attempt < joinAttempts && mayShare(q, class, f))
		if err != nil || !l.shared() || t.takeTurn(ctx, l, f) == nil {
			return l, err
		}
		if t.leave(l, f); ctx.Err() != nil {
			return nil, syscall.EINTR
		}
	}
}

// enter makes an operation a user of the lease, which may be a shared one if join is set. in.mu is held, and released
// meanwhile.
func (t *Table) enter(ctx context.Context, q *fop.Req, in *Inode, class changes.Class, f Footprint,
	join bool) (*Lease, error) {
	s := in.slotOf(class)
	// Use a lease that we have just acquired even if it is already contended, or two clients could livelock.
	var own *Lease
	for {
		if s.state == held && s.lease.shared() && !join {
			s.lease.end(toRelease)
		}
		usable := s.state == held && (s.lease == own || !t.outdated(s.lease, class))
		switch {
		case s.state == free:
			s.acquire()
			in.mu.Unlock()
			l, err := t.acquire(ctx, q, in, class, join)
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
		case s.state == held && !usable && s.lease.ending == toKeep && s.lease.delegation.Load().mayHaveUnsent():
			return nil, t.abandonWriteBack(ctx, s.lease)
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

// End ends the operation that Begin started with the same footprint.
func (t *Table) End(l *Lease, f Footprint) {
	l.in.mu.Lock()
	defer l.in.mu.Unlock()
	if l.shared() {
		t.endTurn(l, f)
	}
	t.leave(l, f)
}

// leave undoes enter. in.mu is held.
func (t *Table) leave(l *Lease, f Footprint) {
	s := l.slot
	l.users--
	l.lastUse = time.Now()
	if i := slices.Index(s.running, f); i >= 0 {
		s.running = slices.Delete(s.running, i, i+1)
	}
	s.tell()
	if t.giveUpIfDue(s); s.state == held && l.users == 0 {
		t.syncRegions(l)
	}
}

// giveUpIfDue starts converting or releasing a lease that is ending and has no users. in.mu is held.
func (t *Table) giveUpIfDue(s *slot) {
	if s.state == held && s.lease.ending != toKeep && s.lease.users == 0 {
		s.release()
		t.group.Tasks.Go(func() { t.giveUp(s) })
	}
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
	d := demand{share: e.Join, release: !e.Join || e.Shared}
	if s.state != held {
		s.demand = demand{s.demand.share || d.share, s.demand.release || d.release}
		return
	}
	l := s.lease
	t.afterRecall(l, func() {
		l.meet(d)
		t.giveUpIfDue(s)
	})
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
			if s.state == held && s.lease.delegation.Load().mayHaveUnsent() {
				if xlator.IsAnswered(ctx) { // the change would wait for itself
					return members.ErrDown
				}
				l := s.lease
				in.mu.Unlock()
				t.settle(l)
				in.mu.Lock()
			} else if s.state == held && s.lease.users == 0 {
				s.lease.end(toRelease)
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

// A slot is the place of one lease of an inode. Everything in it is guarded by in.mu.
type slot struct {
	in      *Inode
	state   slotState
	lease   *Lease // nil, unless the state is held or releasing
	running []Footprint
	demand  demand        // from notices that arrived while the lease was being acquired or converted
	changed chan struct{} // closed when anything changes; nil if no operation waits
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
func (s *slot) acquire() { s.move(free, acquiring, nil); s.demand = demand{} }

// refuse: acquiring → free.
func (s *slot) refuse() { s.move(acquiring, free, nil) }

// grant: acquiring → held.
func (s *slot) grant(l *Lease) {
	l.meet(s.demand)
	s.hold(acquiring, l)
}

// adopt: free → held, for the lease that came with a new file.
func (s *slot) adopt(l *Lease) { s.hold(free, l) }

func (s *slot) hold(from slotState, l *Lease) {
	l.slot = s
	l.dropRecalledDelegation()
	s.move(from, held, l)
}

// release: held → releasing. No operation uses the lease.
func (s *slot) release() { s.move(held, releasing, s.lease); s.demand = demand{} }

// converted: releasing → held.
func (s *slot) converted() {
	s.lease.ending = toKeep
	s.lease.meet(s.demand)
	s.move(releasing, held, s.lease)
}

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
