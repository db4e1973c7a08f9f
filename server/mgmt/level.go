package mgmt

import (
	"context"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/doctor"
)

// handleLevel adds what the daemon answers about the pool's feature level (internal/rules/feature).
func (d *daemon) handleLevel() {
	mgmt.PoolLevel.Handle(d.routes, d.level)
	mgmt.PoolRaiseLevel.Handle(d.routes, d.raiseLevel)
}

// level answers mgmt.PoolLevel.
func (d *daemon) level(ctx context.Context, _ *mgmt.None) (*mgmt.LevelReport, error) {
	d.pool.RenewRecords(ctx)
	h, err := mgmt.PoolHealth.Here(ctx, d.routes, &mgmt.HealthReq{Fresh: true, Passive: true})
	if err != nil {
		return nil, err
	}
	return doctor.Upgrade(h), nil
}

// raiseLevel answers mgmt.PoolRaiseLevel. The check spares the administrator an outage. Safety does not rest on it,
// since an outdated process may come a moment later, and is then refused.
func (d *daemon) raiseLevel(ctx context.Context, q *mgmt.RaiseReq) (*mgmt.LevelReport, error) {
	if err := d.pool.CatchUp(ctx); err != nil {
		return nil, err
	}
	r, err := d.level(ctx, nil)
	if err != nil || r.Level == r.Newest {
		return r, err
	}
	if err := r.Refusal(q.Force); err != nil {
		return nil, err
	}
	r.Level = r.Newest
	return r, d.pool.RaiseLevel(ctx, r.Newest)
}
