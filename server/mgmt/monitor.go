package mgmt

import (
	"context"
	"time"

	"github.com/gofs/gofs/internal/sleep"
	"github.com/gofs/gofs/protocol/mgmt"
)

const (
	// The leader looks at the pool after calmPause, or after busyPause while something is changing.
	calmPause = 10 * time.Second
	busyPause = 2 * time.Second
)

// monitor shows the pool's health to the history, the planner and the schedule of purges whenever this node leads,
// until ctx ends.
func (d *daemon) monitor(ctx context.Context) {
	next := time.Now().Add(calmPause) // gossip has to find the other nodes first
	for unconfirmed := false; sleep.For(ctx, time.Second) == nil; {
		if !d.monitors() {
			d.history.Observe(ctx, nil)
			d.provisioner.Observe(nil)
			continue
		}
		if time.Now().Before(next) {
			continue
		}
		q := &mgmt.HealthReq{Passive: true, Fresh: unconfirmed} // a report that is used again confirms nothing
		h, _ := mgmt.PoolHealth.Here(ctx, d.routes, q)          // it fails only if ctx has ended
		// A leader that has just been cut off takes everyone else for dead, and a new one may lack the last events.
		if d.pool.CatchUp(ctx) != nil || !d.monitors() {
			h = nil
		}
		d.volumes.SchedulePurges(ctx, h)
		unconfirmed = d.history.Observe(ctx, h)
		if next = time.Now().Add(calmPause); d.provisioner.Observe(h) || unconfirmed {
			next = time.Now().Add(busyPause)
		}
	}
}

func (d *daemon) monitors() bool { return d.pool.Leads() && d.pool.State().Handover == "" }
