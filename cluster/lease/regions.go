package lease

import (
	"context"
	"time"

	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/members"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// regions is where data was changed under a lease. Without it, a healer compares the whole file. So bricks are told,
// when the lease is given up, that the children blamed under it lack no more than these regions (xlators/regions). If
// a client dies before, its dirty marks have the whole file compared.
//
// Changes before the blame count, too: a brick that took part at first may have lost them since. A lease that is in
// use all the time would come to stand for the whole file. So what was changed is made durable every minute, and then
// forgotten.
type regions struct {
	changed fop.Spans
	syncing fop.Spans // being made durable
	synced  time.Time // when that was last begun
	// blames[i][j] is how many counters of data child i stored against child j; nil: none.
	blames *[quorum.MaxBricks][quorum.MaxBricks]uint32
	// anywhere: a stale copy took part in a change whose place each brick decided, such as an append. It may be
	// wrong in other places than the good copies were changed.
	anywhere bool
}

// syncEvery is how often the changes under a lease in use are made durable.
const syncEvery = time.Minute

// noteBlame notes that the children in by have stored a counter of data against each in missed.
func (r *regions) noteBlame(by, missed set) {
	if r.blames == nil {
		r.blames = new([quorum.MaxBricks][quorum.MaxBricks]uint32)
	}
	for i := range by.Each {
		for j := range missed.Each {
			r.blames[i][j]++
		}
	}
}

// Changed notes that data was changed in s.
func (l *Lease) Changed(s fop.Span) {
	l.in.mu.Lock()
	defer l.in.mu.Unlock()
	l.regions.changed.Add(s)
}

// ChangedAnywhere notes that a stale copy is about to change data in other places than the good copies.
func (l *Lease) ChangedAnywhere() {
	l.in.mu.Lock()
	defer l.in.mu.Unlock()
	l.regions.anywhere = true
}

// tell adds the regions to the item by which child i undoes the lease's marks.
func (r *regions) tell(i int, ledger Ledger, it *fop.ReleaseItem) {
	if r.blames != nil {
		for j, n := range r.blames[i] {
			if n > 0 {
				it.Covers = append(it.Covers, ledger.Blame(changes.Counters{changes.Data: n}, quorum.Of(j))...)
			}
		}
	}
	switch {
	case r.anywhere:
		it.Missed = []fop.Span{fop.From(0)}
	case len(it.Covers) > 0:
		r.keepSyncing()
		it.Missed = r.changed.All()
	}
}

// length is how many spans tell adds at most.
func (r *regions) length() int {
	if r.blames == nil {
		return 0
	}
	return min(len(r.changed.All())+len(r.syncing.All()), fop.MostSpans)
}

// keepSyncing counts as changed what is being made durable.
func (r *regions) keepSyncing() {
	for _, s := range r.syncing.All() {
		r.changed.Add(s)
	}
	r.syncing = fop.Spans{}
}

// syncRegions begins to make durable what was changed under a lease that no operation uses, if that was not done for
// long. in.mu is held.
func (t *Table) syncRegions(l *Lease) {
	r := &l.regions
	if l.lastUse.Sub(r.synced) < syncEvery || len(r.changed.All()) == 0 || len(r.syncing.All()) > 0 {
		return
	}
	r.synced = l.lastUse
	r.syncing, r.changed = r.changed, fop.Spans{}
	t.group.Tasks.Go(func() {
		q := &fop.ReleaseReq{
			Req:   fop.Req{Caller: members.Internal},
			Sync:  true,
			Items: []fop.ReleaseItem{{GFID: l.in.gfid, NoUnlock: true}},
		}
		var durable set
		for i, a := range xlator.Wind(context.Background(), t.group.Children, xlator.Xlator.Release, q) {
			if a.Err == nil {
				durable |= quorum.Of(i)
			}
		}
		l.in.mu.Lock()
		defer l.in.mu.Unlock()
		// It can be forgotten only if it is durable on all bricks that took part, and none is blamed.
		if r.blames != nil || l.connected(t.group.View())&durable != l.granted {
			r.keepSyncing()
		}
		r.syncing = fop.Spans{}
	})
}
