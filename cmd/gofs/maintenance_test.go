package main

import (
	"context"
	"io"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
)

// Before its turn, a server has rebooted and lost a disk. Maintenance would keep the pool from repairing the brick, and
// the reboot must not be taken for the restart.
func TestRestartOfServerThatHasFailedMeanwhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var steps []string
		rebooted, repaired := time.Now(), time.Now().Add(time.Minute)
		back := repaired.Add(time.Minute) // from the restart
		routes := mgmt.Routes{}
		mgmt.PoolHealth.Handle(routes, func(context.Context, *mgmt.HealthReq) (*mgmt.Health, error) {
			n := mgmt.NodeHealth{Peer: mgmt.Peer{UUID: "a"}, Answers: true, Started: rebooted}
			b := mgmt.BrickHealth{Brick: mgmt.Brick{NodeID: "a"}, State: mgmt.BrickOnline}
			if time.Now().Before(repaired) {
				b.State = mgmt.BrickOffline
			} else if time.Now().After(back) {
				n.Started = back
			}
			return &mgmt.Health{Nodes: []mgmt.NodeHealth{n},
				Volumes: []mgmt.VolumeHealth{{Sets: []mgmt.SetHealth{{Bricks: []mgmt.BrickHealth{b}}}}}}, nil
		})
		note := func(step string) {
			steps = append(steps, step+" after "+time.Since(rebooted).Truncate(time.Minute).String())
		}
		mgmt.PeerMaintenance.Handle(routes, func(_ context.Context, q *mgmt.MaintenanceReq) (*mgmt.Readiness, error) {
			note(q.What)
			return &mgmt.Readiness{}, nil
		})
		mgmt.PeerRestart.Handle(routes, func(context.Context, *mgmt.NameReq) (mgmt.None, error) {
			note("restart")
			return mgmt.None{}, nil
		})
		c := &cli{stderr: io.Discard, conn: serveRoutes(t, routes)}
		err := c.restartNode(t.Context(), "a", false)
		if want := []string{"on after 1m0s", "restart after 1m0s", "off after 2m0s"}; !slices.Equal(steps, want) {
			t.Errorf("the steps are %q, want %q; error: %v", steps, want, err)
		}
	})
}
