package mgmt

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/gofs/gofs/internal/installed"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/doctor"
	"github.com/gofs/gofs/server/mgmt/pool"
	"github.com/gofs/gofs/server/mgmt/store"
)

// ErrRestart is what Run returns after mgmt.PeerRestart. The bricks have stopped, and the caller is to execute
// Config.Exe in place of this process.
var ErrRestart = errors.New("the daemon is to be restarted")

// handleMaintenance adds what the daemon answers about planned stops (docs/manual/maintenance.md).
func (d *daemon) handleMaintenance() {
	mgmt.PeerReadiness.Handle(d.routes, d.readiness)
	mgmt.PeerMaintenance.Handle(d.routes, d.setMaintenance)
	mgmt.PeerRestart.Handle(d.routes, mgmt.Done(d.restartPeer))
	mgmt.MemberRestart.Handle(d.routes, mgmt.Done(d.restart))
}

// readiness answers mgmt.PeerReadiness.
func (d *daemon) readiness(ctx context.Context, q *mgmt.NameReq) (*mgmt.Readiness, error) {
	node, err := d.pool.Member(ctx, q.Name)
	if err != nil {
		return nil, err
	}
	h, err := mgmt.PoolHealth.Here(pool.Patient(ctx), d.routes, &mgmt.HealthReq{Fresh: true})
	if err != nil {
		return nil, err
	}
	return &mgmt.Readiness{Obstacles: doctor.Obstacles(h, node)}, nil
}

// setMaintenance answers mgmt.PeerMaintenance.
func (d *daemon) setMaintenance(ctx context.Context, q *mgmt.MaintenanceReq) (*mgmt.Readiness, error) {
	node, err := d.pool.Member(ctx, q.Name)
	if err != nil {
		return nil, err
	}
	c := &store.SetMaintenance{Node: node, Before: d.pool.State().Maintenance}
	switch {
	case q.What == "off":
		return &mgmt.Readiness{Obstacles: []mgmt.Obstacle{}}, d.commitMaintenance(ctx, c)
	case q.What != "on":
		return nil, mgmt.BadRequest("maintenance can be on or off, not %.20q", q.What)
	case q.Exclusive && len(c.Before) > 0:
		return nil, &mgmt.Error{Code: mgmt.CodeInUse, Message: fmt.Sprintf(
			"%s is in maintenance; if nobody is working on it, run 'gofs peer maintenance %[1]s off'",
			d.pool.NameOf(c.Before[0]))}
	}
	r, err := d.readiness(ctx, &mgmt.NameReq{Name: node})
	if err != nil {
		return nil, err
	}
	left := slices.DeleteFunc(slices.Clone(r.Obstacles), func(o mgmt.Obstacle) bool {
		return o.Lasting && q.AcceptOutage
	})
	if len(left) > 0 && !q.Force {
		return nil, &mgmt.Error{Code: mgmt.CodeInUse,
			Message: d.pool.NameOf(node) + " cannot be stopped now:" + mgmt.ListObstacles(left)}
	}
	c.On = true
	if err = d.commitMaintenance(ctx, c); err == nil {
		d.addresses.AwaitMoved(ctx, node)
		r.Obstacles = append(r.Obstacles, d.gateways.AwaitMoved(ctx, node)...)
	}
	return r, err
}

func (d *daemon) commitMaintenance(ctx context.Context, c *store.SetMaintenance) error {
	if slices.Contains(c.Before, c.Node) == c.On {
		return nil
	}
	name := d.pool.NameOf(c.Node)
	e := store.Event{Time: time.Now(), Severity: string(mgmt.Notice), Kind: "maintenance", Node: name,
		Message: "Node " + name + " is in maintenance."}
	if !c.On {
		e.Resolved, e.Message = true, "The maintenance of node "+name+" has ended."
	}
	return d.pool.Spread(ctx, &store.Command{SetMaintenance: c, Events: []store.Event{e}})
}

// restartPeer answers mgmt.PeerRestart.
func (d *daemon) restartPeer(ctx context.Context, q *mgmt.NameReq) error {
	node, err := d.pool.Member(ctx, q.Name)
	if err != nil {
		return err
	}
	if !d.pool.State().InMaintenance(node) {
		return mgmt.Errorf("%s is not in maintenance; first run 'gofs peer maintenance %[1]s on'", d.pool.NameOf(node))
	}
	nodes := []string{node}
	_, errs := pool.Each(ctx, d.pool, nodes, time.Minute, mgmt.MemberRestart, &mgmt.None{})
	return d.pool.FirstRefusal(nodes, errs, pool.Staging)
}

// restart answers mgmt.MemberRestart. It stops nothing unless the installed binary can serve the pool.
func (d *daemon) restart(ctx context.Context, _ *mgmt.None) error {
	if _, err := installed.Check(ctx, d.cfg.Exe, "the pool", d.pool.State().Level); err != nil {
		return err
	}
	select {
	case d.restarts <- struct{}{}:
	default: // it is going to
	}
	return nil
}
