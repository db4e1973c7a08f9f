package volumes

import (
	"context"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/gofs/gofs/internal/sleep"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/pairs"
	"github.com/gofs/gofs/server/mgmt/pool"
	"github.com/gofs/gofs/server/mgmt/safety"
	"github.com/gofs/gofs/server/mgmt/store"
)

// A witness connects this node's bricks in sets of two with the pool's log (xlators/brick/witness).
type witness struct{ vs *Volumes }

const (
	// tending is the pause between two attempts to readmit the bricks that are behind.
	tending = 500 * time.Millisecond
	// tendedAtOnce is how many pairs a daemon asks about at a time. A node may have a thousand.
	tendedAtOnce = 16
)

// readmission is how long a brick that has just been healed may take to be readmitted.
const readmission = 10 * time.Second

// checkPartners refuses to take a brick from a pair whose other brick could not serve alone. It waits a while for that
// if the brick is online. One that this change has stopped may have claimed the set just before.
func (c *brickChange) checkPartners(ctx context.Context, r *safety.Report, leaving []int) error {
	for _, i := range leaving {
		b := c.v.Bricks[i]
		if brick := r.WithIDs(b.ID); b.Held == "" && r.Online&brick != 0 {
			if err := c.vs.awaitPartner(ctx, c.v, i); err != nil {
				return err
			}
		} else if b.Held != "" && b.Held == c.token && !c.losesAny && r.MayBeAhead(brick) {
			return errOnlyCurrent(c.v, i)
		}
	}
	return nil
}

// awaitPartner returns nil once the other brick in the pair of brick i, if there is one, could serve alone.
func (vs *Volumes) awaitPartner(ctx context.Context, v *store.Volume, i int) error {
	partner, paired := v.Partner(i)
	if !paired {
		return nil
	}
	for began := time.Now(); time.Since(began) < readmission; {
		if now, err := vs.current(ctx, v.Name); err != nil || now.IsCurrent(v.Bricks[partner].Name()) {
			return err
		}
		if err := sleep.For(ctx, tending); err != nil {
			return err
		}
	}
	return errOnlyCurrent(v, i)
}

func errOnlyCurrent(v *store.Volume, i int) error {
	return mgmt.Errorf("The other brick in the set of %s may lack changes, and could not serve without it. Wait "+
		"until gofs doctor finds nothing wrong with that set, and try again", v.Bricks[i].Name())
}

// checkNewPairs refuses options that make a pair of a set which has a brick offline. Nobody could vouch for the other
// one, so it would stop serving.
func (vs *Volumes) checkNewPairs(ctx context.Context, v, after *store.Volume) error {
	for i := 0; i < len(v.Bricks) && v.Status == store.Started; i += v.Replica {
		_, was := v.Partner(i)
		if _, is := after.Partner(i); was || !is {
			continue
		}
		if offline := vs.offline(ctx, v, i); offline != nil {
			return mgmt.Errorf("With the pool as its witness, the set of %s would stop, because that brick is "+
				"offline. Bring it back or replace it first", offline[0])
		}
	}
	return nil
}

// changeFor answers mgmt.BrickPair.
func (w witness) changeFor(ctx context.Context, q *mgmt.PairReq) error {
	p, do := w.vs.pool, store.PairChange(q.Do)
	b, ok := p.State().BrickAt(q.VolumeID, p.Self(), q.Path)
	if !ok || do == store.Readmit {
		return &mgmt.Error{Code: mgmt.CodeConflict, Message: "this node has no brick " + q.Path + " that may " + q.Do}
	}
	err := w.ChangePair(ctx, &store.ChangePair{Volume: q.VolumeID, Brick: b.Holder(), Do: do, At: time.Now().UTC()})
	if pool.Refused(err) {
		return &mgmt.Error{Code: mgmt.CodeConflict, Message: err.Error()}
	}
	return err
}

// ChangePair implements pairs.Pool.
func (w witness) ChangePair(ctx context.Context, c *store.ChangePair) error {
	err := w.vs.pool.ChangePair(ctx, c)
	if err == nil {
		w.vs.log.Info("the record of a set of two has changed", "brick", c.Brick.ID, "change", c.Do)
	}
	return err
}

// AskPair implements pairs.Pool.
func (w witness) AskPair(ctx context.Context, v *store.Volume, i int, q *mgmt.PairAsk) (*mgmt.PairReport, error) {
	a := ask(ctx, w.vs, only(v, v.Bricks[i]), "", mgmt.AskPair, q)[0]
	return a.Reply, a.Err
}

// run readmits the partners of this node's bricks as they catch up, until ctx ends.
func (w witness) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(tending):
		}
		if w.vs.pool.Led() {
			w.tendAll(ctx)
		}
	}
}

func (w witness) tendAll(ctx context.Context) {
	var group errgroup.Group
	group.SetLimit(tendedAtOnce)
	for _, v := range w.vs.pool.State().Volumes {
		for i, b := range v.Bricks {
			if b.Node != w.vs.pool.Self() || !pairs.NeedsTending(v, i) {
				continue
			}
			group.Go(func() error {
				if err := pairs.Tend(ctx, w, v, i); err != nil {
					w.vs.log.Debug("the other brick of a set of two stays behind", "brick", b.Name(), "reason", err)
				}
				return nil
			})
		}
	}
	group.Wait()
}
