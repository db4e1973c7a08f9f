// Package pairs readmits the brick of a set of two that has caught up with its partner. It is the daemon's part of the
// protocol in xlators/brick/witness, and reaches the bricks and the log only through a Pool.
package pairs

import (
	"context"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/store"
)

// A Pool is what Tend needs of a daemon.
type Pool interface {
	// AskPair asks brick i of v, on whichever node it is.
	AskPair(ctx context.Context, v *store.Volume, i int, q *mgmt.PairAsk) (*mgmt.PairReport, error)
	// ChangePair commits c.
	ChangePair(ctx context.Context, c *store.ChangePair) error
}

// NeedsTending reports whether brick i of v is in a pair of which a brick is behind.
func NeedsTending(v *store.Volume, i int) bool {
	partner, paired := v.Partner(i)
	return paired && v.Status == store.Started && v.Bricks[i].Runs() && (v.IsBehind(i) || v.IsBehind(partner))
}

// Tend makes one attempt to readmit the partner of brick i, for which NeedsTending holds. The daemon of that brick
// calls it until that has succeeded. v has to be from before the call, since its term guards the readmission (W3).
func Tend(ctx context.Context, p Pool, v *store.Volume, i int) error {
	partner, _ := v.Partner(i)
	if !v.IsBehind(partner) { // after "gofs cluster recover", brick i may not know that it has been struck off
		_, err := p.AskPair(ctx, v, i, &mgmt.PairAsk{Recall: true})
		return err
	}
	own, err := p.AskPair(ctx, v, i, &mgmt.PairAsk{})
	if err == nil && own.Ahead && !v.IsBehind(i) { // clients could otherwise change only what has been healed
		_, err = p.AskPair(ctx, v, i, &mgmt.PairAsk{Resume: true})
	}
	if err != nil || own.Ahead || !own.Settled {
		return err
	}
	if r, err := p.AskPair(ctx, v, partner, &mgmt.PairAsk{}); err != nil || !r.Settled {
		return err // a recall would be in vain
	}
	if r, err := p.AskPair(ctx, v, i, &mgmt.PairAsk{Recall: true}); err != nil || r.Ahead || !r.Returned || !r.Settled {
		return err
	}
	// The partner is not blamed for changes that it has applied, even if a program has synced them without it.
	if r, err := p.AskPair(ctx, v, partner, &mgmt.PairAsk{Sync: true}); err != nil || !r.Settled {
		return err
	}
	return p.ChangePair(ctx, &store.ChangePair{Volume: v.ID, Brick: v.Bricks[partner].Holder(), Do: store.Readmit,
		Term: v.PairOf(i).Term})
}
