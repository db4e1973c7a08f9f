package dht

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// Other clients may look for a name on any subvolume, so namespace operations can be buffered only under a write
// delegation from all of them. A single reply cannot show that, so the layer above asks for it separately. A recall by
// any subvolume ends it.
//
// Buffered operations later take the usual locks, which the sets then grant without a message. Meanwhile bricks keep
// other clients from holding those (xlators/brick/locks/delegation.go), so the layout cannot change and no file in the
// directory can migrate.

// Delegate implements xlator.Delegator.
func (d *distribute) Delegate(ctx context.Context, q *fop.DelegateReq) (*fop.Answer, error) {
	if d.vol.Single() {
		return d.vol.Subs[0].Delegate(ctx, q)
	}
	// A lease on every subvolume costs more than a few changes do, so a guess has to be earned by a streak in
	// proportion to their number. That keeps the cost per change the same on any volume.
	if q.Need == fop.Possible && !d.streaks.earn(q.GFID, max(2, len(d.vol.Subs)/2)) {
		return &fop.Answer{}, nil
	}
	if _, clean := d.RecallsSince(fop.AllSets); !clean || d.tree.ArrangedLayout(q.GFID) == nil {
		return &fop.Answer{}, nil
	}
	got := xlator.Wind(ctx, d.vol.Subs, xlator.Subvolume.Delegate, q)
	refuses := func(a xlator.Result[*fop.Answer]) bool { return a.Err != nil || !a.Reply.Yes }
	return &fop.Answer{Yes: !slices.ContainsFunc(got, refuses)}, nil
}

// KeepDelegation implements xlator.Volume.
func (d *distribute) KeepDelegation(dir fop.GFID) {
	for _, s := range d.vol.Subs {
		s.KeepDelegation(dir)
	}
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
