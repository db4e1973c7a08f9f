package upcall

import (
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gofs/gofs/internal/timeouts"
	"github.com/gofs/gofs/xlators/fop"
)

// A keeper is a client that keeps what it reads of an inode: its attributes, the names in a directory, that a name is
// missing. It uses that without asking until the brick calls it back (xlator.Recall).
//
// What always holds:
//
//  1. A client is noted as a keeper before it gets what it keeps.
//  2. Before another client changes the inode, its keepers are called back, and have acknowledged that. No client
//     becomes a keeper until the change is over.
//  3. A replica set changes an inode under a lock, whose grant stores a dirty mark. That mark counts as the beginning
//     of the changes, and the unlocking as their end. So keepers have forgotten what they read before any replica is
//     changed. Else one client could see a change, and another one not yet.
//  4. A keeper that does not acknowledge is waited for as long as it may rely on a brick that it does not hear of
//     (timeouts.MarkWatch). After that Upcall.breaks tells it that it has missed something.
//  5. Clients do not say what they have forgotten. So a table that is full is emptied, after all were told (evictIfFull).
type readers struct {
	mu sync.Mutex
	of map[fop.GFID][]reader // guarded by mu; the keepers of inodes
	// changing are the clients that change an inode, once for each change under way and for each dirty mark of their
	// leases. Under anyInode are those that take a name from an inode which is not known. Guarded by mu.
	changing map[fop.GFID][]uint64
	// kept counts the inodes of which each client is a keeper. Guarded by mu.
	kept map[uint64]int
	// called are inodes of which keepers were called back lately. Guarded by mu. Clients that take turns with an inode
	// would otherwise call each other back each time.
	called map[fop.GFID]time.Time
	// named has the time of the last promise about a directory's names (timeouts.NameGuarantee). Guarded by mu.
	named     map[fop.GFID]time.Time
	clearedAt time.Time // guarded by mu; when old entries were last removed from called
	// emptyAt is when a table that was full may be emptied; zero: it was not full. Until then keepers are still called
	// back, but nothing is flagged for them. Guarded by mu.
	emptyAt time.Time
	most    int // maxDelegated; tests have less
	// changes counts beginnings and ends of changes.
	changes atomic.Uint64
	// alone is the latest run of changes that were all ended by one client's endAlone: the values of changes before
	// and after it. That client knows of them, and may keep what it has read meanwhile. Guarded by mu.
	alone struct{ client, from, to uint64 }
}

// A keeper is called back for the changes that begin after readers.changes was since. What was read earlier may have
// been changed without a callback.
type reader struct{ client, since uint64 }

// recalled is reader.since of one that is called back, and has not acknowledged that. It may still use what it has
// read, so further changes call it back, too.
const recalled = math.MaxUint64

// find returns where a client is among keepers, or -1.
func find(of []reader, client uint64) int {
	return slices.IndexFunc(of, func(o reader) bool { return o.client == client })
}

const (
	// maxDelegated bounds the inodes that have keepers.
	maxDelegated = 1 << 19
	// mostCalled is the size of readers.called from which entries older than timeouts.Contended are removed.
	mostCalled = 1 << 12
)

func (k *readers) init() {
	k.of, k.changing = map[fop.GFID][]reader{}, map[fop.GFID][]uint64{}
	k.kept, k.called = map[uint64]int{}, map[fop.GFID]time.Time{}
	k.named, k.most = map[fop.GFID]time.Time{}, maxDelegated
}

// evictIfFull empties a table that is full, in two steps. Else one search of a large tree would end all keeping for good.
// The first step returns the keepers, which have to be told that all their promises end. A call after
// timeouts.ReadRevocation does the second.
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
	}
	return nil
}

// add makes client a keeper of g, unless another client changes g.
func (k *readers) add(g fop.GFID, client uint64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if i := find(k.of[g], client); i >= 0 && k.of[g][i].since != recalled {
		return
	}
	other := func(c uint64) bool { return c != client }
	if slices.ContainsFunc(k.changing[g], other) || slices.ContainsFunc(k.changing[anyInode], other) ||
		!k.emptyAt.IsZero() {
		return
	}
	if at, called := k.called[g]; called && time.Since(at) < timeouts.Contended {
		return
	}
	k.remove(g, client) // the change that called it back was given up
	since := k.changes.Load()
	if k.alone.client == client && k.alone.to == since { // else rm -r could keep none of its listings
		since = k.alone.from
	}
	k.of[g] = append(k.of[g], reader{client, since})
	k.kept[client]++
}

// has reports whether client is a keeper of g, and was one when readers.changes was before.
func (k *readers) has(g fop.GFID, client, before uint64) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	i := find(k.of[g], client)
	return i >= 0 && k.of[g][i].since <= before && k.emptyAt.IsZero()
}

// beginAlone begins a change of anyInode, unless another client keeps anything. Until endAlone no other client
// becomes a keeper: that one could keep the very inode that changes, and would get no call-back.
func (k *readers) beginAlone(client uint64) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(k.kept) > 1 || len(k.kept) == 1 && k.kept[client] == 0 {
		return false
	}
	k.changing[anyInode] = append(k.changing[anyInode], client)
	return true
}

// endAlone ends what beginAlone began. Other clients cannot keep what they have read before.
func (k *readers) endAlone(client uint64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if now := k.changes.Load(); k.alone.client != client || k.alone.to != now {
		k.alone.client, k.alone.from = client, now
	}
	k.endOne(anyInode, client)
	k.alone.to = k.changes.Load()
}

// remove takes client from the keepers of g, if it is one. mu is held.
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
	}
}

// begin notes that client is about to change g, and returns the others that keep something of it. Nothing is flagged
// for them any more.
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

// dismiss removes keepers of g that rely on nothing of it any more.
func (k *readers) dismiss(g fop.GFID, clients []uint64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, c := range clients {
		k.remove(g, c)
	}
}

// call notes that clients are called back about g now. mu is held.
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

// guaranteeNames makes the promise of timeouts.NameGuarantee for a lookup in dir. A client that has a read delegation on
// dir gets it with the recall instead, so that its own lookups do not cost it a write delegation.
func (k *readers) guaranteeNames(dir fop.GFID, client uint64) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	if i := find(k.of[dir], client); i >= 0 && k.of[dir][i].since != recalled {
		return k.emptyAt.IsZero()
	}
	k.named[dir] = k.expire()
	return true
}

// namesGuaranteed reports whether clients may be relying on that promise, if g is a directory.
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

// endOne is end with mu held. false: there was no such change.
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

// countMarks notes that client has added n dirty marks to g, or taken them away if n is negative. Each is a change that
// lasts until then. It calls no keeper back: so a caller adds marks only between begin and end.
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

// prepared is announced, and no keeper is waited for any more: nothing is left to be done before a change.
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
	for g := range k.of {
		k.remove(g, client)
	}
	forgetClient(k.changing, client)
}

// forgetClient takes a client away from all inodes that have it.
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
