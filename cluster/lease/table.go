package lease

import (
	"cmp"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/members"
	"github.com/gofs/gofs/xlators/fop"
)

// Table holds this client's state for each inode that is referenced or leased. It is safe for concurrent use.
type Table struct {
	group       *members.Group
	ledger      Ledger
	postOpDelay time.Duration // how long an idle lease is kept
	owners      atomic.Uint64 // the last lock owner given out
	shards      [64]shard
	reaper      reaper
	reviews     reviews
	unsynced    atomic.Pointer[Unsynced]
}

type shard struct {
	mu     sync.Mutex
	inodes map[fop.GFID]*Inode // guarded by mu
}

// An Inode is what this client knows of an inode.
type Inode struct {
	gfid fop.GFID
	refs int // guarded by its shard's mu

	mu   sync.Mutex
	seen seen // guarded by mu
	// opened is the last View.Version in which a quorum had this open inode, or 0 if no application here has opened it.
	// See SoundFor. Guarded by mu.
	opened  uint64
	stale   set    // the children whose data were blamed when this client last knew; guarded by mu. See stale.go
	recalls uint64 // how often Table.RecallWrite was called; guarded by mu
	doubts  uint64 // how often Table.Forget was called; guarded by mu

	locking lockRequests // guarded by mu
	clean   foundClean   // guarded by mu

	contents slot // data and attributes; guarded by mu
	names    slot // of a directory; guarded by mu
}

// seen is which copies were good when their marks were last read without a lease.
type seen struct {
	look  members.Look
	good  [3]set // by class
	valid bool
}

// NewTable creates a table that releases leases idle for postOpDelay. The caller must call Close.
func NewTable(g *members.Group, ledger Ledger, postOpDelay time.Duration) *Table {
	t := &Table{group: g, ledger: ledger, postOpDelay: postOpDelay}
	for i := range t.shards {
		t.shards[i].inodes = map[fop.GFID]*Inode{}
	}
	t.UseUnsynced(&Unsynced{})
	t.reaper.start(t)
	return t
}

// Close releases all leases.
func (t *Table) Close() { t.reaper.stop(t) }

// NewOwner returns a lock owner that this client has not used.
func (t *Table) NewOwner() fop.LkOwner { return fop.LkOwner(t.owners.Add(1)) }

func (t *Table) shard(g fop.GFID) *shard { return &t.shards[g[15]%64] }

// Get returns the inode with a reference, which Put releases.
func (t *Table) Get(g fop.GFID) *Inode {
	s := t.shard(g)
	s.mu.Lock()
	defer s.mu.Unlock()
	in := s.inodes[g]
	if in == nil {
		in = &Inode{gfid: g}
		in.contents.in, in.names.in = in, in
		s.inodes[g] = in
	}
	in.refs++
	return in
}

// Put releases a reference.
func (t *Table) Put(in *Inode) {
	s := t.shard(in.gfid)
	s.mu.Lock()
	defer s.mu.Unlock()
	if in.refs--; in.refs == 0 {
		delete(s.inodes, in.gfid)
	}
}

// peek returns the inode if it is in the table, without a reference.
func (t *Table) peek(g fop.GFID) *Inode {
	s := t.shard(g)
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.inodes[g]
}

// GFID names the inode.
func (in *Inode) GFID() fop.GFID { return in.gfid }

func (in *Inode) slotOf(class changes.Class) *slot {
	if class == changes.Entry {
		return &in.names
	}
	return &in.contents
}

// Opened records that an application has opened the inode, which a quorum had in that view. Later opens are ignored,
// since they may be closed first and take an unlinked file's good copies with them. See Table.Remember.
func (in *Inode) Opened(version uint64) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.opened = cmp.Or(in.opened, version)
}

// SoundFor returns the bricks of which any one can answer for g, which may be none.
//
// An unlinked file survives on a brick only while it is open there. If the bricks with the good copies restart, their
// blame vanishes too, and a stale copy looks clean. So after a change of view, open files are checked on a quorum
// first.
func (t *Table) SoundFor(g fop.GFID, v *members.View) set {
	sound := t.group.Clean.Sound() & v.Up
	if sound == 0 {
		return 0
	}
	in := t.peek(g)
	if in == nil {
		return sound
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.opened != 0 && in.opened != v.Version {
		return 0
	}
	return sound
}

// Remember caches which copies were found good since look, provided that the inode is referenced. It caches nothing if
// we have heard of new blame since, or if the only good copy may be on a child that did not answer, which would look
// like a split-brain.
func (t *Table) Remember(g fop.GFID, found Condition, look members.Look) {
	in := t.peek(g)
	if in == nil {
		return
	}
	s := seen{look: look, good: found.Good, valid: true}
	for c := range s.good {
		s.valid = s.valid && (s.good[c] != 0 || found.Present == t.group.All())
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	if t.group.StillHolds(look) { // NoteBlame precedes Forget, so no invalidation is missed
		in.seen = s
		t.noteStale(in, found.StaleData, found.Present)
	} else {
		t.noteStale(in, found.StaleData, 0) // these marks clear nobody
	}
	// Blame vanishes when unlinked copies are closed, and a stale one would then look clean.
	if in.opened != 0 && found.Stale == 0 {
		in.opened = max(in.opened, look.Version)
	}
}

// Forget forgets which copies of g are good.
func (t *Table) Forget(g fop.GFID) {
	in := t.peek(g)
	if in == nil {
		return
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	in.seen.valid = false
	in.doubts++
}

// Doubts counts how often this client has forgotten which copies are good, mostly since it heard of new blame. A copy
// that was good when a read began may be stale when it answers. So a reader compares the count before and after.
func (in *Inode) Doubts() uint64 {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.doubts
}

// RecentlyGood returns which copies of g are good for class, if that was seen a moment ago.
func (t *Table) RecentlyGood(g fop.GFID, class changes.Class, v *members.View) (good set, ok bool) {
	in := t.peek(g)
	if in == nil {
		return 0, false
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	s := in.seen
	return s.good[class], s.valid && s.look.Version == v.Version && time.Since(s.look.At) < members.FreshFor &&
		!s.look.Outdated()
}

// Good returns which copies of g are good for class, if this client has the lease, and the lease's members.
func (t *Table) Good(g fop.GFID, class changes.Class, v *members.View) (good, members set, ok bool) {
	in := t.peek(g)
	if in == nil {
		return 0, 0, false
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	s := in.slotOf(class)
	if s.state != held || s.lease.mustRenew(v) || s.lease.shared() {
		return 0, 0, false
	}
	members = s.lease.members(v)
	return s.lease.good[class] & members, members, true
}

// GoodForAll returns the copies of g whose data, names and attributes are right, if this client has its lease.
func (t *Table) GoodForAll(g fop.GFID, v *members.View) (good set, ok bool) {
	in := t.peek(g)
	if in == nil {
		return 0, false
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	s := &in.contents
	if s.state != held || s.lease.mustRenew(v) || s.lease.shared() {
		return 0, false
	}
	return s.lease.GoodForAll() & s.lease.members(v) & t.group.Storing(), true
}
