package lease

import (
	"iter"
	"sync"

	"github.com/gofs/gofs/cluster/quorum"
)

// A change is acknowledged before it is on any disk, so it lives in the memory of the bricks that applied it until its
// lease is released. If one of them loses power, the others normally heal it. But they may be too few: one was offline,
// full or being rebuilt, and never got the change. Applications must then be told, or their next fsync would succeed.
//
// So the client remembers which good copies have each unsynced change. That a brick is online says nothing about it.

// Unsynced has the copies of changes whose lease has ended, or lost those copies, before they could be synced, and of
// those that a SyncFS is waiting for. The zero value is ready.
type Unsynced struct {
	mu sync.Mutex
	// copies has each set of bricks that has some of those changes, with the count of additions when it was last added.
	copies map[set]uint64 // guarded by mu
	added  uint64         // guarded by mu
}

func (u *Unsynced) add(copies set) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.copies == nil {
		u.copies = map[set]uint64{}
	}
	u.added++
	u.copies[copies] = u.added
}

// UseUnsynced has the table share u with others for the same bricks. It is called before the first change.
func (t *Table) UseUnsynced(u *Unsynced) { t.unsynced.Store(u) }

// beginSyncAll is called before the bricks sync everything. The caller passes those that did to end.
func (t *Table) beginSyncAll() (end func(durable set)) {
	u := t.unsynced.Load()
	u.mu.Lock()
	defer u.mu.Unlock()
	// A brick that the pool lets serve alone has every acknowledged change, also those that healing has given it.
	began, alone := u.added, t.group.View().Alone
	return func(durable set) {
		u.mu.Lock()
		defer u.mu.Unlock()
		for copies, added := range u.copies {
			if added <= began && t.group.HoldData((copies|alone)&durable) {
				delete(u.copies, copies)
			}
		}
	}
}

// BeginSyncFS is beginSyncAll for xlator.SyncFS, which also stands for the changes under the present leases. end
// reports whether the children that have synced have all changes. A quorum need not: the arbiter and a stale brick are
// one.
func (t *Table) BeginSyncFS() (end func(durable set) bool) {
	u := t.unsynced.Load()
	for _, s := range t.reaper.all() {
		s.in.mu.Lock()
		if l := s.lease; l != nil {
			for copies := range t.unsyncedCopies(l) {
				if t.group.HoldData(copies) { // otherwise keepOnly or LostPower has dealt with them
					u.add(copies)
				}
			}
		}
		s.in.mu.Unlock()
	}
	synced := t.beginSyncAll()
	return func(durable set) bool {
		synced(durable)
		u.mu.Lock()
		defer u.mu.Unlock()
		for copies := range u.copies {
			if !t.group.HoldData(copies & durable) {
				return false
			}
		}
		return true
	}
}

// BeginQuiet is called before a SyncFS, and synced if that succeeds. It prepares UnchangedSinceSyncFS.
func (t *Table) BeginQuiet() (synced func()) {
	k := &t.reaper
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(k.held) > 0 { // further changes can follow under these leases
		return func() {}
	}
	quiet := k.taken + 1
	return func() {
		k.mu.Lock()
		defer k.mu.Unlock()
		k.quiet = max(k.quiet, quiet)
	}
}

// UnchangedSinceSyncFS reports whether there has been no lease, and so no change, since a SyncFS that succeeded began.
func (t *Table) UnchangedSinceSyncFS() bool {
	k, u := &t.reaper, t.unsynced.Load()
	k.mu.Lock()
	quiet := k.quiet == k.taken+1
	k.mu.Unlock()
	u.mu.Lock()
	defer u.mu.Unlock()
	return quiet && len(u.copies) == 0 // an earlier graph may have added some
}

// unsyncedCopies yields, for each class whose changes under the lease can still be rolled back (P3), the good copies
// that have them all. in.mu is held.
func (t *Table) unsyncedCopies(l *Lease) iter.Seq[set] {
	return func(yield func(set) bool) {
		for class, p := range l.progress {
			if p.last != 0 && !t.group.HoldData(p.durable&l.good[class]) && !yield(l.complete&l.good[class]) {
				return
			}
		}
	}
}

// keepOnly takes all children but those in keep out of the lease. If the others were needed for what has been
// acknowledged so far, the table remembers them: one may have dropped out because it has lost power. in.mu is held.
func (t *Table) keepOnly(l *Lease, keep set) {
	for copies := range t.unsyncedCopies(l) {
		if t.group.HoldData(copies) && !t.group.HoldData(copies&keep) {
			t.unsynced.Load().add(copies)
		}
	}
	l.complete &= keep
}

// LostPower notes that child i has forgotten its unsynced changes. It reports whether that may have cost one that this
// client has acknowledged, because the bricks that are online do not have enough copies of it. It does not block.
func (t *Table) LostPower(i int) (lost bool) {
	up := t.group.View().Up &^ quorum.Of(i)
	lacks := func(copies set) bool { return copies.Has(i) && !t.group.HoldData(copies&up) }
	for _, s := range t.reaper.all() { // first, since a lease that ends moves to t.unsynced
		s.in.mu.Lock()
		if l := s.lease; l != nil {
			for copies := range t.unsyncedCopies(l) {
				lost = lost || lacks(copies)
			}
			l.complete &^= quorum.Of(i)
		}
		s.in.mu.Unlock()
	}
	u := t.unsynced.Load()
	u.mu.Lock()
	defer u.mu.Unlock()
	for copies, added := range u.copies {
		if !copies.Has(i) {
			continue
		}
		delete(u.copies, copies)
		if rest := copies &^ quorum.Of(i); lacks(copies) {
			lost = true
		} else {
			u.copies[rest] = max(u.copies[rest], added)
		}
	}
	return lost
}
