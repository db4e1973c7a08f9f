package dht

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// Other clients look for a name on its hashed subvolume, so namespace operations can be buffered under a write
// delegation from the subvolumes that have a range in the directory. A single reply shows neither that nor the
// directory's times, so the layer above asks separately. A recall by any subvolume ends it.
//
//   - A listing, and a lookup of the directory itself, ask those subvolumes too.
//   - Buffered operations later take the usual locks, which the sets then grant without a message. Meanwhile bricks
//     keep other clients from holding those (xlators/brick/locks/delegation.go), so the layout cannot change and no
//     file in the directory can migrate.
//   - An operation that also changes the directory on another subvolume could be missed there: by a client that has
//     cached a file's name, that adds up the copies, or that cannot reach the hashed one. It is buffered only if that
//     subvolume has granted the delegation too. So mkdir and rmdir need all copies (fop.DelegateReq.Copies).

// Delegate implements xlator.Delegator.
func (d *distribute) Delegate(ctx context.Context, q *fop.DelegateReq) (*fop.Answer, error) {
	if d.vol.Single() {
		return d.vol.Subs[0].Delegate(ctx, q)
	}
	n := len(d.vol.Subs)
	lay := d.tree.ArrangedLayout(q.GFID)
	if d.relayouts.has(q.GFID) {
		lay = nil
	}
	ranged, arranged := withRanges(lay)
	asked := ranged
	if q.Copies && lay.Sole() < 0 && d.areSound(fop.AllSets) {
		asked = fop.AllSets
	}
	if q.Need == fop.Possible && !d.streaks.earn(q.GFID, streakFor(len(slices.Collect(asked.Each(n))))) ||
		!arranged || !d.areSound(ranged) {
		return &fop.Answer{}, nil
	}
	got := xlator.EachOf(n, asked.Each(n), func(i int) (*fop.Answer, error) { return d.vol.Subs[i].Delegate(ctx, q) })
	granted, some := fop.SetsWhere(n, func(i int) bool { return asked.Has(i) && got[i].Err == nil && got[i].Reply.Yes })
	switch {
	case !some || !granted.Contains(ranged):
		return &fop.Answer{}, nil
	case granted == fop.AllSets:
		return &fop.Answer{Yes: true}, nil
	}
	return &fop.Answer{Yes: d.haveAllRanges(ctx, q, ranged), Sets: ranged}, nil
}

// areSound reports whether these subvolumes are delivering recalls.
func (d *distribute) areSound(sets fop.Sets) bool {
	_, now := d.RecallsSince(sets)
	return now
}

// haveAllRanges reports whether a directory that these subvolumes have delegated is arranged on them alone. The cached
// layout says so, but may have changed before the delegation.
func (d *distribute) haveAllRanges(ctx context.Context, q *fop.DelegateReq, sets fop.Sets) bool {
	n := len(d.vol.Subs)
	look := &fop.LookupReq{Req: fop.Req{Caller: q.Caller}, GFID: q.GFID, Want: []string{layout.Xattr, layout.SoleXattr}}
	got := xlator.EachOf(n, sets.Each(n), func(i int) (*fop.LookupReply, error) {
		return d.vol.Subs[i].Lookup(ctx, look)
	})
	lay := make(layout.Layout, n)
	for i := range sets.Each(n) {
		if got[i].Err == nil {
			lay[i], _ = layout.Read(got[i].Reply.Xattrs) // an invalid range leaves a hole
		}
	}
	if !d.tree.Arranged(lay) {
		d.tree.Outdate(q.GFID)
		return false
	}
	return true
}

// Distributed implements directory.Owner: the delegations that the layers above have are from one copy only.
func (d *distribute) Distributed(dir fop.GFID) {
	d.w.Tell(xlator.Event{Kind: xlator.RecallWrite, GFID: dir})
	d.w.Tell(xlator.Event{Kind: xlator.Recall, GFID: dir})
}

// BeginRelayout implements directory.Owner. It has the buffered changes sent, and none buffered until end, since their
// names may then hash to subvolumes that have delegated nothing.
func (d *distribute) BeginRelayout(ctx context.Context, dir fop.GFID) (end func()) {
	d.relayouts.add(dir, 1)
	var sent sync.WaitGroup
	d.w.Tell(xlator.Event{Kind: xlator.RecallWrite, GFID: dir, Before: &sent})
	if !xlator.IsAnswered(ctx) { // otherwise the caller is one of those changes
		sent.Wait()
	}
	return func() {
		// A cached ENOENT rests on the old hashed subvolume, which would not report that name's creation elsewhere.
		d.w.Tell(xlator.Event{Kind: xlator.Recall, GFID: dir})
		d.relayouts.add(dir, -1)
	}
}

// relayouts counts this client's changes of layout that are under way, by directory. The zero value is ready to use.
type relayouts struct {
	mu sync.Mutex
	of map[fop.GFID]int // guarded by mu
}

func (rs *relayouts) add(dir fop.GFID, n int) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if rs.of == nil {
		rs.of = map[fop.GFID]int{}
	}
	if rs.of[dir] += n; rs.of[dir] == 0 {
		delete(rs.of, dir)
	}
}

func (rs *relayouts) has(dir fop.GFID) bool {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	return rs.of[dir] > 0
}

// KeepDelegation implements xlator.Volume.
func (d *distribute) KeepDelegation(dir fop.GFID) {
	for _, s := range d.vol.Subs {
		s.KeepDelegation(dir)
	}
}

// streakFor returns the streak that earns a guess on n subvolumes. Leases on many cost more than a few changes do, so
// it is in proportion to their number, which keeps the cost per change the same on any volume. One subvolume has just
// given its lease for the change that waited.
func streakFor(n int) int {
	if n == 1 {
		return 1
	}
	return max(2, n/2)
}

// streakPause is the idle time that ends a directory's streak.
const streakPause = time.Second

// streaks counts consecutive namespace operations in a directory, once for each subvolume involved. The zero value is
// ready to use.
type streaks struct {
	mu sync.Mutex
	of [64]streak // guarded by mu; indexed by GFID, and overwritten on a collision
}

type streak struct {
	dir   fop.GFID
	count int
	last  time.Time
	// refused is set if the subvolume of the last change has granted no write delegation, usually because other clients
	// use the directory. Asking the other subvolumes would then only take leases away from those clients.
	refused bool
}

// add counts n operations.
func (ss *streaks) add(dir fop.GFID, n int) { ss.update(dir, func(s *streak) { s.count += n }) }

// earn counts one operation, and reports whether to ask for a delegation now. If so, the count starts again.
func (ss *streaks) earn(dir fop.GFID, needed int) (earned bool) {
	ss.update(dir, func(s *streak) {
		s.count++
		if earned = s.count >= needed && !s.refused; earned {
			s.count = 0
		}
	})
	return earned
}

// update changes a directory's streak, and starts one if there is none.
func (ss *streaks) update(dir fop.GFID, change func(*streak)) {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	s, now := &ss.of[int(dir[15])%len(ss.of)], time.Now()
	if s.dir != dir || now.Sub(s.last) > streakPause {
		*s = streak{dir: dir}
	}
	s.last = now
	change(s)
}
