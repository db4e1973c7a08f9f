package heald

import (
	"context"
	"errors"
	"maps"
	"time"

	"github.com/gofs/gofs/afr/heal"
	"github.com/gofs/gofs/volfile"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A brick whose machine lost power is quarantined: it refuses all connections but those that come to confirm it
// (heal.Confirm). The connections with which sets heal are refused, too, on all nodes. So such a brick looks offline to
// them, and never a source. A brick is confirmed over connections of its own, which are made only while the set's
// connection to the brick of this node is down.

// confirmEvery is how often a brick that is offline is asked whether it is quarantined. Confirming it is tried again as
// often.
const confirmEvery = 50 * time.Millisecond

// confirmLimit bounds one try.
const confirmLimit = 15 * time.Minute

// confirmPatience is how long a quorum of bricks waits for the others, which may know more of what was lost.
const confirmPatience = 20 * time.Second

// A confirmer makes what is needed to confirm bricks of a set.
type confirmer struct {
	// dial makes the connection to child i.
	dial func(i int) (xlator.Xlator, error)
	// engine works over connections to all children.
	engine func(children []xlator.Xlator) (Engine, error)
}

// newConfirmer is for the set of stanza n, whose children have these options.
func newConfirmer(cfg *Config, n *volfile.Node, children []xlator.Options) confirmer {
	log := cfg.Log.With("set", n.Name, "for", "confirming")
	return confirmer{
		dial: func(i int) (xlator.Xlator, error) {
			opts := maps.Clone(children[i])
			opts["confirms"] = "on"
			return cfg.Client(xlator.Env{Name: clientName(n.Subvolumes[i]), Log: log.With("subvol", n.Subvolumes[i])},
				opts, nil)
		},
		engine: func(children []xlator.Xlator) (Engine, error) { return cfg.Engine(n, children, log) },
	}
}

// watchBrick confirms the crawler's brick whenever it comes back quarantined, until ctx ends. It has a goroutine of its
// own, since a crawl may take long.
func (c *crawler) watchBrick(ctx context.Context) {
	look := time.NewTicker(looking)
	defer look.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-look.C:
		}
		if up, _ := c.s.connected(c.child); up {
			continue
		}
		if err := c.awaitBrick(ctx); err != nil {
			c.s.log.Error("cannot check whether the brick lost power", "brick", c.s.bricks[c.child], "error", err)
		}
	}
}

// awaitBrick waits until the crawler's brick is connected, and confirms it if it is quarantined. It returns also when
// ctx ends.
func (c *crawler) awaitBrick(ctx context.Context) error {
	if !c.unreachable(ctx) {
		return nil
	}
	own, err := c.s.confirmer.dial(c.child)
	if err != nil {
		return err
	}
	defer own.Close()
	for c.unreachable(ctx) {
		if isQuarantined(ctx, own) {
			if err := c.confirm(ctx, own); err != nil {
				return err
			}
		}
	}
	return nil
}

// unreachable waits a little, and tells whether the brick is still not connected.
func (c *crawler) unreachable(ctx context.Context) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(confirmEvery):
	}
	up, _ := c.s.connected(c.child)
	return !up
}

// isQuarantined asks a brick. false: it is not, or does not answer.
func isQuarantined(ctx context.Context, brick xlator.Xlator) bool {
	r, err := brick.Brick().Quarantine(ctx, &fop.QuarantineReq{Req: asHealer})
	return err == nil && r.Yes
}

// confirm tries to confirm the crawler's brick, to which own leads, until that is done, the brick has let the set in,
// or ctx ends. All bricks of the set are waited for; those beyond a quorum only for confirmPatience.
func (c *crawler) confirm(ctx context.Context, own xlator.Xlator) error {
	log, began := c.s.log.With("brick", c.s.bricks[c.child]), time.Now()
	log.Info("the brick's machine lost power; asking the other bricks to mark what it may have lost for healing")
	all := make([]xlator.Xlator, len(c.s.children))
	for i := range all {
		if i == c.child {
			all[i] = own
			continue
		}
		x, err := c.s.confirmer.dial(i)
		if err != nil {
			return err
		}
		defer x.Close()
		all[i] = x
	}
	e, err := c.s.confirmer.engine(all)
	if err != nil {
		return err
	}
	said, quorumSince := "", time.Now()
	for {
		err := confirmOnce(ctx, e, c.child, time.Since(quorumSince) > confirmPatience)
		if errors.Is(err, heal.ErrAlone) {
			quorumSince = time.Now()
		}
		if err == nil {
			log.Info("the brick is confirmed and can admit clients", "took", time.Since(began))
			return nil
		}
		if ctx.Err() == nil && err.Error() != said {
			said = err.Error()
			log.Info("the brick is not confirmed yet", "reason", said)
		}
		if !c.unreachable(ctx) {
			return nil
		}
	}
}

func confirmOnce(ctx context.Context, e Engine, child int, withoutOffline bool) error {
	ctx, cancel := context.WithTimeout(ctx, confirmLimit)
	defer cancel()
	confirm := e.Confirm
	if withoutOffline {
		confirm = e.ConfirmWithoutOffline
	}
	_, err := confirm(ctx, child)
	return err
}
