package upcall

import (
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gofs/gofs/internal/rules/timeouts"
	"github.com/gofs/gofs/xlators/fop"
)

// readers is the table of read delegations. A holder may cache an inode's attributes and data, and which names a
// directory has or lacks, until the brick recalls the delegation (xlator.Recall).
//
// Invariants:
//
//  1. A delegation is recorded before the client gets the reply that it covers.
//  2. Before a client changes an inode, the delegations of all others have been recalled and returned. They get no new
//     ones until the change is over.
//  3. A replica set changes an inode under a lock that comes with a dirty mark. The change counts as lasting from the
//     mark to the unlock, so caches are invalidated before any replica changes. Otherwise one client could see a change
//     while another still saw the old state.
//  4. The brick waits for a silent holder as long as a client may rely on a silent brick (timeouts.MarkWatch). After
//     that, Upcall.breaks tells the holder that it has missed a recall.
//  5. Clients do not report what they evict. A full table is therefore emptied, after telling them all (evictIfFull).
type readers struct {
	mu sync.Mutex
	of map[fop.GFID][]reader // guarded by mu; the holders, by inode
	// changing lists the clients that are changing an inode, once for each change in progress and each dirty mark of
	// their leases. Those under anyInode are removing a name whose inode was not looked up. Guarded by mu.
	changing map[fop.GFID][]uint64
	// kept counts each client's delegations. Guarded by mu.
	kept map[uint64]int
	// listed has the inodes that were ever delegated to each client, until they exceed mostListed. That spares a search
	// of the whole table when a client with few delegations disconnects. Guarded by mu.
	listed map[uint64][]fop.GFID
	// barred are the clients that get none, because they would not hear of a change that this brick misses
	// (fop.PendingReq.Stale). Guarded by mu.
	barred map[uint64]bool
	// called has the time of each inode's latest recall. It is not delegated again for timeouts.Contended, or clients
	// that take turns with it would recall each other every time. Guarded by mu.
	called map[fop.GFID]time.Time
	// named has the time of the latest guarantee for a directory's names (timeouts.NameGuarantee). Guarded by mu.
	named     map[fop.GFID]time.Time
	clearedAt time.Time // guarded by mu; when old entries were last removed from called
	// emptyAt is when the full table may be emptied, or zero if it is not full. Until then delegations are still
	// recalled, but no reply is flagged as delegated. Guarded by mu.
	emptyAt time.Time
	most    int // maxDelegated, except in tests
	// changes counts beginnings and ends of changes.
	changes atomic.Uint64
	// alone is the latest run of changes that were all ended by one client's endAlone: the values of changes before and
	// after it. That client knows of them, and may cache what it has read meanwhile. Guarded by mu.
	alone struct{ client, from, to uint64 }
}

// A reader holds a delegation that began when readers.changes was since. What it read earlier may have changed without
// a recall.
type reader struct{ client, since uint64 }

// recalled is reader.since while a recall is unacknowledged. The client may still be using its cache, so further
// changes must recall it too.
const recalled = math.MaxUint64

// find returns the index of client in of, or -1.
func find(of []reader, client uint64) int {
	return slices.IndexFunc(of, func(o reader) bool { return o.client == client })
}

const (
	// maxDelegated bounds the number of inodes with read delegations.
	maxDelegated = 1 << 19
	// mostListed bounds the memory that readers.listed takes for one client.
	mostListed = 1 << 12
	// mostCalled is the size of readers.called from which entries older than timeouts.Contended are removed.
	mostCalled = 1 << 12
)

func (k *readers) init() {
	k.of, k.changing = map[fop.GFID][]reader{}, map[fop.GFID][]uint64{}
	k.kept, k.listed, k.called = map[uint64]int{}, map[uint64][]fop.GFID{}, map[fop.GFID]time.Time{}
	k.named, k.most, k.barred = map[fop.GFID]time.Time{}, maxDelegated, map[uint64]bool{}
}

// bar sets whether client is barred.
func (k *readers) bar(client uint64, barred bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if delete(k.barred, client); barred {
		k.barred[client] = true
	}
}

// evictIfFull empties a full table, so that one walk of a large tree does not end caching for good. It takes two steps.
// The first call returns the holders, whose delegations the caller must revoke. A call after timeouts.ReadRevocation
// then clears the table.
func (k *readers) evictIfFull() (toTell []uint64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	switch {
	case k.emptyAt.IsZero() && len(k.of) >= k.most:
		k.emptyAt = time.Now().Add(timeouts.ReadRevocation)
		return slices.Sorted(maps.Keys(k.kept))
	case !k.emptyAt.IsZero() && time.Now().After(k.emptyAt):
		k.changes.Add(1)
		k.of, k.kept, k.emptyAt = map[fop.GFID][]reader{}, map[uint64]int{}, time.Time{}
		clear(k.listed)
	}
	return nil
}

// add grants client a delegation on g, unless another client is changing g, g is contended, or the table is full.
func (k *readers) add(g fop.GFID, client uint64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if i := find(k.of[g], client); i >= 0 && k.of[g][i].since != recalled {
		return
	}
	other := func(c uint64) bool { return c != client }
	if slices.ContainsFunc(k.changing[g], other) || slices.ContainsFunc(k.changing[anyInode], other) ||
		!k.emptyAt.IsZero() || k.barred[client] {
		return
	}
	if at, called := k.called[g]; called && time.Since(at) < timeouts.Contended {
		return
	}
	k.remove(g, client) // left by a recall whose change was abandoned
	since := k.changes.Load()
	if k.alone.client == client && k.alone.to == since { // otherwise rm -r could cache none of its listings
		since = k.alone.from
	}
	k.of[g] = append(k.of[g], reader{client, since})
	if k.kept[client]++; len(k.listed[client]) <= mostListed {
		k.listed[client] = append(k.listed[client], g)
	}
}

// has reports whether client has held a delegation on g ever since readers.changes was before.
func (k *readers) has(g fop.GFID, client, before uint64) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	i := find(k.of[g], client)
	return i >= 0 && k.of[g][i].since <= before && k.emptyAt.IsZero() && !k.barred[client]
}

// beginAlone begins a change of an unidentified inode, provided that no other client holds any delegation. None gets
// one until endAlone, since it might be for the very inode that is changing.
func (k *readers) beginAlone(client uint64) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(k.kept) > 1 || len(k.kept) == 1 && k.kept[client] == 0 {
		return false
	}
	k.changing[anyInode] = append(k.changing[anyInode], client)
	return true
}

// endAlone ends that change. What other clients have read in the meantime will not be flagged as delegated.
func (k *readers) endAlone(client uint64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if now := k.changes.Load(); k.alone.client != client || k.alone.to != now {
		k.alone.client, k.alone.from = client, now
	}
	k.endOne(anyInode, client)
	k.alone.to = k.changes.Load()
}

// remove deletes client's delegation on g, if it has one. mu is held.
func (k *readers) remove(g fop.GFID, client uint64) {
	i := find(k.of[g], client)
	if i < 0 {
		return
	}
	if k.of[g] = slices.Delete(k.of[g], i, i+1); len(k.of[g]) == 0 {
		delete(k.of, g)
	}
	if k.kept[client]--; k.kept[client] == 0 {
		delete(k.kept, client)
		delete(k.listed, client)
	}
}

// begin records that client is about to change g. It marks the other holders as recalled, and returns them for the
// caller to notify.
func (k *readers) begin(g fop.GFID, client uint64) (callees []uint64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.changes.Add(1)
	k.changing[g] = append(k.changing[g], client)
	of := k.of[g]
	if len(of) == 0 || len(of) == 1 && of[0].client == client {
		return nil
	}
	for i := range of {
		if o := &of[i]; o.client != client {
			callees, o.since = append(callees, o.client), recalled
		}
	}
	k.call(g)
	k.named[g] = time.Now()
	return callees
}

// dismiss deletes the clients' delegations on g.
func (k *readers) dismiss(g fop.GFID, clients []uint64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, c := range clients {
		k.remove(g, c)
	}
}

// call records the time of a recall of g. mu is held.
func (k *readers) call(g fop.GFID) { k.called[g] = k.expire() }

// expire removes old entries from called and named, at most once in timeouts.Contended, and returns the time. mu is
// held.
func (k *readers) expire() time.Time {
	now := time.Now()
	if max(len(k.called), len(k.named)) >= mostCalled && now.Sub(k.clearedAt) >= timeouts.Contended {
		maps.DeleteFunc(k.called, func(_ fop.GFID, at time.Time) bool { return now.Sub(at) >= timeouts.Contended })
		maps.DeleteFunc(k.named, func(_ fop.GFID, at time.Time) bool { return now.Sub(at) >= timeouts.NameGuarantee })
		k.clearedAt = now
	}
	return now
}

// guaranteeNames gives the guarantee of timeouts.NameGuarantee for a lookup in dir. A client that has a read delegation
// on dir gets it with the recall instead, so that its own lookups do not cost it a write delegation.
func (k *readers) guaranteeNames(dir fop.GFID, client uint64) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	if i := find(k.of[dir], client); i >= 0 && k.of[dir][i].since != recalled {
		return k.emptyAt.IsZero()
	}
	k.named[dir] = k.expire()
	return true
}

// namesGuaranteed reports whether clients may be relying on that guarantee, if g is a directory.
func (k *readers) namesGuaranteed(g fop.GFID) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	at, promised := k.named[g]
	return promised && time.Since(at) < timeouts.NameGuarantee
}

// end ends one change of client's that begin began.
func (k *readers) end(g fop.GFID, client uint64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.endOne(g, client)
}

// endOne is end with mu held. It returns false if there was no such change.
func (k *readers) endOne(g fop.GFID, client uint64) bool {
	k.changes.Add(1)
	by := k.changing[g]
	i := slices.Index(by, client)
	switch {
	case i < 0:
	case len(by) == 1:
		delete(k.changing, g)
	default:
		k.changing[g] = slices.Delete(by, i, i+1)
	}
	return i >= 0
}

// countMarks records that client has added n dirty marks to g, or removed some if n is negative. Each mark counts as a
// change in progress. It recalls nothing, so marks may be added only between begin and end.
func (k *readers) countMarks(g fop.GFID, client uint64, n int) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for range n {
		k.changing[g] = append(k.changing[g], client)
	}
	for n < 0 && k.endOne(g, client) {
		n++
	}
}

// announced reports whether client has a dirty mark on g, or a change of it under way.
func (k *readers) announced(g fop.GFID, client uint64) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return slices.Contains(k.changing[g], client)
}

// changedByOther reports whether another client has a dirty mark on g, or a change of it under way.
func (k *readers) changedByOther(g fop.GFID, client uint64) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return slices.ContainsFunc(k.changing[g], func(c uint64) bool { return c != client })
}

// prepared reports whether client may change g at once: it has announced that, and no other holder is left.
func (k *readers) prepared(g fop.GFID, client uint64) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return slices.Contains(k.changing[g], client) &&
		!slices.ContainsFunc(k.of[g], func(o reader) bool { return o.client != client })
}

// disconnect forgets a client.
func (k *readers) disconnect(client uint64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.changes.Add(1)
	held := slices.Values(k.listed[client])
	if len(k.listed[client]) > mostListed {
		held = maps.Keys(k.of)
	}
	for g := range held {
		k.remove(g, client)
	}
	forgetClient(k.changing, client)
	delete(k.barred, client)
}

// forgetClient removes a client from every list in of.
func forgetClient(of map[fop.GFID][]uint64, client uint64) {
	for g, cs := range of {
		if !slices.Contains(cs, client) {
			continue
		}
		if cs = slices.DeleteFunc(cs, func(c uint64) bool { return c == client }); len(cs) == 0 {
			delete(of, g)
		} else {
			of[g] = cs
		}
	}
}
