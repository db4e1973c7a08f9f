package lease

import (
	"context"
	"time"

	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/members"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/internal/rules/timeouts"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// regions tracks the ranges written under a lease, so that the healer need not compare the whole file. On release we
// tell the bricks that the blamed children lack only these (xlators/brick/regions). If the client dies first, its dirty
// marks force a full comparison.
//
// Writes from before the blame count too, since the brick may have lost them. A busy lease would eventually cover the
// whole file, so every minute we sync the ranges and forget them.
type regions struct {
	changed fop.Spans
	syncing fop.Spans // being made durable
	synced  time.Time // when that was last begun
	// blames[i][j] is how often child i has blamed child j for data. It is nil until the first blame.
	blames *[quorum.MaxBricks][quorum.MaxBricks]uint32
	// anywhere is set if a stale copy took part in a change whose offset each brick picks, such as an append. It may
	// then differ outside the tracked ranges.
	anywhere bool
	// foundClean is Inode.clean as of the grant.
	foundClean set
}

// foundClean are the children that leases have found without a dirty mark for data, since version. A child that has
// been connected since then cannot have lost, in a blackout, a write for which one of these is dirty now.
//
// It outlasts a lease, since a child that drops out with everything synced is blamed only by the next one.
type foundClean struct {
	children set
	version  uint64 // a View.Version
}

// noteClean records the children that have granted the lease without an earlier mark.
func (l *Lease) noteClean(children set) {
	l.in.mu.Lock()
	defer l.in.mu.Unlock()
	known := &l.in.clean
	for i := range l.granted.Each {
		if l.connections[i] > known.version {
			*known = foundClean{version: l.connections[i]}
		}
	}
	known.children |= children
	l.regions.foundClean = known.children
}

// noteBlame records that the children in by have blamed those in missed for data.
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
			if n == 0 {
				continue
			}
			for _, blame := range ledger.Blame(changes.Counters{changes.Data: n}, quorum.Of(j)) {
				if it.Covers = append(it.Covers, blame); r.foundClean.Has(j) {
					it.FoundClean = append(it.FoundClean, blame.Name)
				}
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

// syncRegions starts syncing an unused lease's ranges, if timeouts.LeaseSync has passed. in.mu is held.
func (t *Table) syncRegions(l *Lease) {
	r := &l.regions
	if l.lastUse.Sub(r.synced) < timeouts.LeaseSync || len(r.changed.All()) == 0 || len(r.syncing.All()) > 0 {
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
