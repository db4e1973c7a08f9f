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

// monitor shows the pool's health to the history and to the planner whenever this node leads, until ctx ends.
func (d *daemon) monitor(ctx context.Context) {
	next := time.Now().Add(calmPause) // gossip has to find the other nodes first
	for sleep.For(ctx, time.Second) == nil {
		if !d.monitors() {
			d.observe(ctx, nil)
			continue
		}
		if time.Now().Before(next) {
			continue
		}
		h, _ := mgmt.PoolHealth.Here(ctx, d.routes, &mgmt.HealthReq{Passive: true}) // it fails only if ctx has ended
		// A leader that has just been cut off takes everyone else for dead, and a new one may lack the last events.
		if d.pool.CatchUp(ctx) != nil || !d.monitors() {
			h = nil
		}
		if next = time.Now().Add(calmPause); d.observe(ctx, h) {
			next = time.Now().Add(busyPause)
		}
	}
}

func (d *daemon) monitors() bool { return d.pool.Leads() && d.pool.State().Handover == "" }

func (d *daemon) observe(ctx context.Context, h *mgmt.Health) (unsettled bool) {
	unconfirmed := d.history.Observe(ctx, h)
	return d.provisioner.Observe(h) || unconfirmed
}
