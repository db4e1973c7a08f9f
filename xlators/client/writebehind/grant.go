package writebehind

import (
	"context"
	"time"

	"github.com/gofs/gofs/internal/rules/timeouts"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A change is buffered only if the sets that it will land on have set space aside for it (xlator.Volume.Grant). The
// client renews each set's grant in the background while programs are writing there, and returns it when they stop, so
// no operation waits for one. Renewing also tells it of a recall, so grants need no callback.

const (
	// baseBytes and baseInodes are what the client asks for on top of twice its backlog.
	baseBytes  = 32 << 20
	baseInodes = 1024
	// idleTime is how long an unused grant is kept.
	idleTime = 10 * time.Second
)

// account is the client's account of one set's grant. It is guarded by writeBehind.mu. The zero value has no grant.
type account struct {
	left     fop.Space     // what may still be buffered
	low      fop.Space     // the grant is renewed early when left falls below this
	used     time.Time     // when a change last asked for space
	resets   uint64        // counts the events that may have cost the client its grant
	renewNow chan struct{} // wakes keepGrant; nil unless that is running
	stop     func()        // ends keepGrant; nil if that has never run
	closed   bool
}

// take charges a change to the grants of these sets, and reports whether it fits into all. The caller must record both
// in the change before it releases mu, and send that with withGrant.
func (b *writeBehind) take(sets fop.Sets, cost fop.Space) bool {
	fits := true
	for i := range sets.Each(len(b.accounts)) {
		fits = fits && b.accounts[i].fits(cost)
	}
	for i := range sets.Each(len(b.accounts)) {
		r := &b.accounts[i]
		enough := r.fits(cost)
		if fits {
			r.left = r.left.Minus(cost)
		}
		b.use(i, enough)
	}
	return fits
}

// fits reports whether the grant covers a change. Even one that takes no space needs some for its marks.
func (r *account) fits(cost fop.Space) bool { return r.left.Covers(cost) && r.left != fop.Space{} }

// use notes that a change has asked set i for space, and has the grant renewed unless there was plenty. mu is held.
func (b *writeBehind) use(i int, enough bool) {
	r := &b.accounts[i]
	r.used = time.Now()
	switch {
	case r.closed || enough && r.left.Covers(r.low):
	case r.renewNow == nil:
		ctx, stop := context.WithCancel(context.Background())
		wake := make(chan struct{}, 1)
		r.renewNow, r.stop = wake, stop
		b.senders.Go(func() {
			defer stop()
			b.keepGrant(ctx, i, wake)
		})
	case r.low != fop.Space{}: // bricks that have just refused are not asked again for every change
		r.hurry()
	}
}

// takeIn is take for a new name in d.
func (b *writeBehind) takeIn(d *directory, sets fop.Sets, cost fop.Space) bool {
	fits := b.take(sets, cost)
	if !fits {
		b.expectNames(d)
	}
	return fits
}

// expectNames asks for grants from all sets to which the next names in d may hash, or the program would wait once for
// each of them. mu is held.
func (b *writeBehind) expectNames(d *directory) {
	ranged, _ := b.place(d, "")
	for i := range ranged.Each(len(b.accounts)) {
		b.use(i, b.accounts[i].fits(fop.Space{Inodes: 1}))
	}
}

// place is xlator.Volume.Place. Without a layout, as while the mkdir is buffered, it goes by directory.sets. A new
// directory gets a range on any other set only if that is far from full. mu is held.
func (b *writeBehind) place(d *directory, name string) (hashed, data fop.Sets) {
	hashed, data, known := b.volume.Place(d.gfid, name)
	if !known {
		return d.sets, d.sets
	}
	return hashed, data
}

// dataSets returns the sets that a write to a file may change.
func dataSets(a *fop.Iatt) fop.Sets {
	if a.Sharding != "" {
		return fop.AllSets
	}
	return a.Sets
}

// hurry has the grant renewed at once.
func (r *account) hurry() {
	select {
	case r.renewNow <- struct{}{}:
	default:
	}
}

// close stops the renewals. The bricks take the grant back when the connections end.
func (r *account) close() {
	if r.closed = true; r.stop != nil {
		r.stop()
	}
}

// withGrant returns a copy of a caller that may consume the grants of these sets.
func withGrant(c *fop.Caller, sets fop.Sets) *fop.Caller {
	granted := *c
	granted.Granted, granted.GrantedOn = true, sets
	return &granted
}

// followConnections forgets a set's grant when a brick may have connected or disconnected, because a new connection
// starts without one. A replica set reports that as a recall of everything.
func (b *writeBehind) followConnections(e xlator.Event) {
	if e.Kind == xlator.ChildUp || e.Kind == xlator.ChildDown || e.Kind == xlator.Recall && e.GFID.IsZero() {
		b.mu.Lock()
		defer b.mu.Unlock()
		for i := range e.Sets.Each(len(b.accounts)) {
			r := &b.accounts[i]
			r.resets++
			r.left, r.low = fop.Space{}, fop.Space{Bytes: 1} // the next change asks again
		}
	}
}

// backlog returns the cost of the changes that are buffered for set i. mu is held.
func (b *writeBehind) backlog(i int) (sum fop.Space) {
	for _, in := range b.inodes {
		for _, c := range in.queue {
			if c.sets.Has(i) {
				sum = sum.Plus(c.cost)
			}
		}
	}
	return sum
}

// keepGrant renews set i's grant until it has been returned for lack of use, or ctx ends.
func (b *writeBehind) keepGrant(ctx context.Context, i int, wake <-chan struct{}) {
	for want := (fop.Space{}); b.renew(ctx, i, &want); {
		select {
		case <-wake:
		case <-time.After(timeouts.GrantRenewal):
		case <-ctx.Done():
			return
		}
	}
}

// renew renews or returns the grant, and reports whether it is still needed. want is the size to ask for, which only
// grows while the client is busy, so that the bricks do not allocate and free blocks all the time.
func (b *writeBehind) renew(ctx context.Context, i int, want *fop.Space) (needed bool) {
	r := &b.accounts[i]
	b.mu.Lock()
	backlog, resets, used := b.backlog(i), r.resets, r.used
	*want = want.Max(fop.Space{Bytes: baseBytes, Inodes: baseInodes}.Plus(backlog).Plus(backlog))
	idle := time.Since(used) >= idleTime && backlog == fop.Space{}
	if idle {
		*want, r.left = fop.Space{}, fop.Space{}
	}
	committed := backlog.Plus(r.left)
	r.low = fop.Space{}
	b.mu.Unlock()

	var grant fop.Space
	if a, err := b.volume.Grant(ctx, &fop.GrantReq{Req: fop.OwnRequest(), Want: *want,
		Committed: committed, Set: i}); err == nil {
		grant = *a
	}

	b.mu.Lock()
	defer b.mu.Unlock()
	if idle && r.used.Equal(used) {
		r.renewNow = nil
		return false
	}
	if resets != r.resets {
		return true
	}
	if idle || grant == (fop.Space{}) && r.left != (fop.Space{}) { // needed again, or recalled and now to be returned
		r.hurry()
	}
	// The backlog, and everything buffered since we asked, may reach the bricks after they made the new grant.
	r.left = grant.Minus(committed.Minus(r.left))
	r.low = fop.Space{Bytes: r.left.Bytes / 2, Inodes: r.left.Inodes / 2}
	return true
}

// Quota implements xlator.Quotas.
func (b *writeBehind) Quota(ctx context.Context, q *fop.QuotaReq) (*fop.QuotaReply, error) {
	if q.Flush {
		if err := b.drain(ctx); err != nil {
			return nil, err
		}
	}
	b.await(q.Of)
	return b.volume.Quota(ctx, q)
}
