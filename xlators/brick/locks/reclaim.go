package locks

import (
	"maps"
	"math/rand/v2"
	"slices"
	"sync"

	"github.com/gofs/gofs/xlators/fop"
)

// A client that has lost its connection reclaims its programs' locks (fop.LkReq.Reclaim). That a lock is free proves
// nothing: another program may have taken it, done its work and released it. So the brick grants a reclaim only if it
// knows that nobody has had a conflicting lock in between. It knows that in three cases:
//
//  1. It still has the lock, because the grace period has not ended (protocol/server/reclaim.go).
//  2. The lock has lapsed. It is then in nobody's way, and the first conflicting grant revokes it. NFSv4 calls this a
//     courtesy lock (RFC 8881, section 8.4.3).
//  3. The brick has restarted, no lock of this mount had lapsed before, and nobody has locked the inode since. Like an
//     NFSv4 server (section 8.4.2.1), it keeps a list of mounts on its disk for that, and none of locks. A mount may
//     have got on the list for one lock after it had lost another. So each listing has a number, which comes with every
//     grant, and a reclaim has to name it.
//
// Being told by F_GETLK that a lock is free counts as having had it. QEMU takes only shared locks on a disk image, and
// tests for those of others. If a host that was cut off got its locks back, two guests would write to one image.
//
// A long grace period instead would make others wait for a dead client, and a short one would cost a database its lock
// in every outage. Unlike in NFS, there is no grace period after a restart, during which all locking would stall.
//
// Whatever the brick has to forget makes it refuse more reclaims, never fewer. TestReclaim has each case.

// mostRemembered bounds the lapsed locks of a shard, and its list of inodes that were locked since the start.
const mostRemembered = 1024

// A history is what a shard remembers in order to judge reclaims. It is guarded by shard.mu.
type history struct {
	lapsed      map[fop.GFID][]plock
	lapsedCount int
	// locked has the inodes on which a new lock was granted since the start. It is nil if there have been too many.
	locked map[fop.GFID]bool
}

// lapse remembers a lock whose client has not come back in time.
func (h *history) lapse(g fop.GFID, k plock) {
	for old := range h.lapsed {
		if h.lapsedCount < mostRemembered {
			break
		}
		h.revoke(old, nil)
	}
	k.by = nil
	h.lapsed[g], h.lapsedCount = append(h.lapsed[g], k), h.lapsedCount+1
}

// revoke forgets the lapsed locks on g that conflict with k, or all of them if k is nil.
func (h *history) revoke(g fop.GFID, k *plock) {
	before := h.lapsed[g]
	left := slices.DeleteFunc(before, func(o plock) bool { return k == nil || o.conflicts(k) })
	if h.lapsedCount -= len(before) - len(left); len(left) == 0 {
		delete(h.lapsed, g)
	} else {
		h.lapsed[g] = left
	}
}

// noteNew is called when g gets the new lock k or a program finds k free, and with nil when g migrates from or to this
// brick.
func (h *history) noteNew(g fop.GFID, k *plock) {
	h.revoke(g, k)
	if len(h.locked) >= mostRemembered {
		h.locked = nil
	}
	if h.locked != nil {
		h.locked[g] = true
	}
}

// reclaim grants k if its owner has had it all along, as far as other programs can tell.
func (f *file) reclaim(k plock, listing uint64) (was []fop.LkRange, ok bool) {
	s := f.l.shard(f.gfid)
	s.mu.Lock()
	defer s.mu.Unlock()
	in, h := s.get(f.gfid), &s.history
	defer s.put(in)
	fromLastRun := f.l.holders.wasListed(k.owner.mount, listing) && h.locked != nil && !h.locked[f.gfid]
	if in.posix.granted.conflict(&k) != nil || !fromLastRun && !in.posix.covers(&k) {
		return nil, false
	}
	was = in.posix.set(k)
	in.posix.grant() // it may have replaced a write lock that its client had taken in excess
	return was, true
}

// covers reports whether the granted and lapsed locks of k's owner include every byte of k, and are as strong.
func (t *posixTable) covers(k *plock) bool {
	var own fop.RangeTree[struct{}]
	note := func(h *plock) {
		if h.owner == k.owner && h.flock == k.flock && (h.typ == fop.LkWrite || k.typ == fop.LkRead) &&
			h.start <= k.end && k.start <= h.end {
			own.Add(h.start, h.end, struct{}{})
		}
	}
	for h := range t.granted.within(k.flock, k.start, k.end) {
		note(h)
	}
	for _, h := range t.history.lapsed[t.gfid] {
		note(&h)
	}
	return own.Covers(k.start, k.end)
}

// A HolderList names the mounts that may reclaim locks from the brick's next process. Mounts are identified by
// fop.Caller.Mount, and the numbers of their listings are entries too. Its methods are called one at a time.
type HolderList interface {
	// Add and Remove return when the disk has the new list. If Add fails, the mount merely cannot reclaim.
	Add(mount uint64)
	Remove(mount uint64)
}

// holders keeps a HolderList up to date.
type holders struct {
	inherited []uint64   // what the last process left on the list
	list      HolderList // nil if there is none

	mu      sync.Mutex
	mountOf map[uint64]uint64 // guarded by mu; for each connection over which a listed mount has asked for locks

	listings map[uint64]uint64 // guarded by mu; by listed mount
}

// wasListed reports whether the last process has left a mount on the list, with this fop.LkReq.Listing.
func (h *holders) wasListed(mount, listing uint64) bool {
	return slices.Contains(h.inherited, mount) && (listing == 0 || slices.Contains(h.inherited, listing))
}

// add is called before a client learns that it has a lock. It returns the number of its mount's listing.
func (h *holders) add(k *plock) uint64 {
	if h.list == nil || k.owner.mount == 0 {
		return 0
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.mountOf[k.client] == 0 {
		h.mountOf[k.client] = k.owner.mount
		if h.listings[k.owner.mount] == 0 {
			h.listings[k.owner.mount] = 1 + rand.Uint64N(fop.NoListing-1)
			h.list.Add(h.listings[k.owner.mount])
		}
		h.list.Add(k.owner.mount)
	}
	return h.listings[k.owner.mount]
}

// delist is called before a client's locks are dropped. It takes the client's mount off the list if one of them lapses,
// since the next process would not know who has had it. So it does if the mount has no locks left.
func (l *locks) delist(q *fop.DisconnectReq) {
	h := &l.holders
	h.mu.Lock()
	defer h.mu.Unlock()
	mount := h.mountOf[q.Client]
	if mount == 0 || q.Programs == fop.KeepProgramLocks {
		return
	}
	lapses, keeps := false, false
	for i := range l.shards {
		s := &l.shards[i]
		s.mu.Lock()
		for _, in := range s.inodes {
			for k := range in.posix.granted.all() {
				ends := k.endsWith(q.Client, q.Programs)
				lapses, keeps = lapses || ends && k.lost, keeps || !ends && k.owner.mount == mount
			}
		}
		s.mu.Unlock()
	}
	if lapses || !keeps {
		maps.DeleteFunc(h.mountOf, func(_, m uint64) bool { return m == mount })
		h.list.Remove(mount)
		h.list.Remove(h.listings[mount])
		delete(h.listings, mount)
	}
}
