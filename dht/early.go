package dht

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// Another client may look for a name on any subvolume. So changes of names may be answered early only if all subvolumes
// allow it (fop.IattEarly). A reply comes from one of them, and cannot say that: the layer above asks
// (xlator.Delegator.Delegate). The first xlator.Yield of any subvolume ends it.
//
// The changes are made later as any others, under the same locks. Bricks keep other clients from holding these locks
// meanwhile (xlators/locks/early.go). So no layout changes then, and no file of the directory migrates.

// Delegate implements xlator.Delegator.
func (d *distribute) Delegate(ctx context.Context, q *fop.InodeReq) (*fop.Answer, error) {
	if d.vol.Single() {
		return d.vol.Subs[0].Delegate(ctx, q)
	}
	// A lease on each subvolume costs more than a few changes do.
	if d.streaks.add(q.GFID, 1) < max(2, len(d.vol.Subs)/2) {
		return &fop.Answer{}, nil
	}
	if _, clean := d.Promised(); !clean || d.tree.ArrangedLayout(q.GFID) == nil {
		return &fop.Answer{}, nil
	}
	got := xlator.Wind(ctx, d.vol.Subs, xlator.Subvolume.Delegate, q)
	refuses := func(a xlator.Result[*fop.Answer]) bool { return a.Err != nil || !a.Reply.Yes }
	return &fop.Answer{Yes: !slices.ContainsFunc(got, refuses)}, nil
}

// Grant returns what every subvolume has granted. A directory is created on all of them, and the
// place of a buffered file is not chosen until it is sent.
func (d *distribute) Grant(ctx context.Context, q *fop.GrantReq) (*fop.Space, error) {
	least := q.Want
	for _, a := range xlator.Wind(ctx, d.vol.Subs, xlator.Subvolume.Grant, q) {
		if a.Err != nil {
			return &fop.Space{}, nil
		}
		least = least.Min(*a.Reply)
	}
	return &least, nil
}

// streakPause is after how long without a change a directory's streak is over.
const streakPause = time.Second

// streaks counts how often names were changed in a directory without a pause, once for each subvolume that took part.
// The zero value is empty.
type streaks struct {
	mu sync.Mutex
	of [64]streak // guarded by mu; by GFID. A directory takes the place of another one.
}

type streak struct {
	dir   fop.GFID
	count int
	last  time.Time
}

// add counts n changes, and returns how many there were.
func (ss *streaks) add(dir fop.GFID, n int) int {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	s, now := &ss.of[int(dir[15])%len(ss.of)], time.Now()
	if s.dir != dir || now.Sub(s.last) > streakPause {
		*s = streak{dir: dir}
	}
	s.count, s.last = s.count+n, now
	return s.count
}
