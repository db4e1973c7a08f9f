package writebehind

import (
	"context"
	"time"

	"github.com/gofs/gofs/internal/rules/timeouts"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A change is buffered only if the bricks have set space aside for it (xlator.Volume.Grant). The client renews its
// grant in the background while programs are writing, and returns it when they stop, so no operation waits for one.
//
// It uses the smallest grant of all bricks, because a directory goes to every set, and a buffered file is placed only
// when it is sent. Renewing also tells it of a recall, so grants need no callback.

const (
	// baseBytes and baseInodes are what the client asks for on top of twice its backlog.
	baseBytes  = 32 << 20
	baseInodes = 1024
	// idleTime is how long an unused grant is kept.
	idleTime = 10 * time.Second
)

// account is the client's account of its grant. It is guarded by writeBehind.mu. The zero value has no grant.
type account struct {
	left     fop.Space     // what may still be buffered
	low      fop.Space     // the grant is renewed early when left falls below this
	used     time.Time     // when a change last asked for space
	resets   uint64        // counts the events that may have cost the client its grant
	renewNow chan struct{} // wakes keepGrant; nil unless that is running
	stop     func()        // ends keepGrant; nil if that has never run
	closed   bool
}

// take charges a change to the grant, and reports whether it fits. The caller must record the cost in change.cost
// before it releases mu, and send the change with withGrant.
func (r *account) take(b *writeBehind, cost fop.Space) bool {
	r.used = time.Now()
	// Even a change that takes no space needs some for its marks, so it is not buffered without a grant.
	fits := r.left.Covers(cost) && r.left != fop.Space{}
	if fits {
		r.left = r.left.Minus(cost)
	}
	switch {
	case r.closed || fits && r.left.Covers(r.low):
	case r.renewNow == nil:
		ctx, stop := context.WithCancel(context.Background())
		wake := make(chan struct{}, 1)
		r.renewNow, r.stop = wake, stop
		b.senders.Go(func() {
			defer stop()
			b.keepGrant(ctx, wake)
		})
	case r.low != fop.Space{}: // bricks that have just refused are not asked again for every change
		r.hurry()
	}
	return fits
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

// withGrant returns a copy of a caller that may consume the grant.
func withGrant(c *fop.Caller) *fop.Caller {
	granted := *c
	granted.Granted = true
	return &granted
}

// followConnections forgets the grant when a brick may have connected or disconnected, because a new connection starts
// without one. A replica set reports that as a recall of everything.
func (b *writeBehind) followConnections(e xlator.Event) {
	if e.Kind == xlator.ChildUp || e.Kind == xlator.ChildDown || e.Kind == xlator.Recall && e.GFID.IsZero() {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.account.resets++
		b.account.left, b.account.low = fop.Space{}, fop.Space{Bytes: 1} // the next change asks again
	}
}

// backlog returns the cost of all buffered changes. mu is held.
func (b *writeBehind) backlog() (sum fop.Space) {
	for _, in := range b.inodes {
		for _, c := range in.queue {
			sum = sum.Plus(c.cost)
		}
	}
	return sum
}

// keepGrant renews the grant until it has been returned for lack of use, or ctx ends.
func (b *writeBehind) keepGrant(ctx context.Context, wake <-chan struct{}) {
	for want := (fop.Space{}); b.renew(ctx, &want); {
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
func (b *writeBehind) renew(ctx context.Context, want *fop.Space) (needed bool) {
	r := &b.account
	b.mu.Lock()
	backlog, resets, used := b.backlog(), r.resets, r.used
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
		Committed: committed}); err == nil {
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
