package server

import (
	"context"
	"errors"
	"fmt"

	"github.com/gofs/gofs/protocol/mgmt"
)

// awaitHealed returns once any other server could stop. An update replaces the next pod, with all its bricks, as soon
// as this one is ready. The pod then stays ready, since Kubernetes replaces those that are not all at once.
func awaitHealed(ctx context.Context, cfg *Config, socket string) bool {
	passed := false // a client may still record what a brick has missed just after its return, so it takes two looks
	return repeat(ctx, cfg.Log, socket, "not ready yet", func(c *mgmt.Client) (bool, error) {
		secret, err := cfg.Secrets.Get(ctx, cfg.PoolSecret)
		if err == nil {
			err = checkHealed(ctx, c, secret[keyNodes] == cfg.Node)
		}
		done := passed && err == nil
		passed = err == nil
		return done, err
	})
}

func checkHealed(ctx context.Context, c *mgmt.Client, mayBeAlone bool) error {
	peers, err := mgmt.PoolList.Call(ctx, c, nil)
	if err != nil {
		return err
	} else if len(peers) == 1 && !mayBeAlone {
		return errors.New("this server has not joined the pool")
	}
	h, err := mgmt.PoolHealth.Call(ctx, c, &mgmt.HealthReq{Fresh: true, Passive: true})
	if err != nil {
		return err
	}
	self, others := peers[len(peers)-1], peers[:len(peers)-1]
	for _, b := range h.Bricks {
		if b.NodeID == self.UUID && b.State == mgmt.BrickOffline {
			return fmt.Errorf("brick %s is offline", b.Name())
		}
	}
	for _, peer := range others {
		r, err := mgmt.PeerReadiness.Call(ctx, c, &mgmt.NameReq{Name: peer.UUID})
		if err != nil {
			return err
		}
		for _, o := range r.Obstacles {
			if !o.Lasting { // waiting does not give a volume a second copy
				return fmt.Errorf("%s could not stop: %s", peer.Host, o.Problem)
			}
		}
	}
	return nil
}
