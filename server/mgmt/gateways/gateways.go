// Package gateways is the daemon's part in moving GlusterFS's clients from one gateway to another. It tells its node's
// gateway where to send clients, passes takeovers on to all nodes, and keeps the lists of locked files in the pool's
// configuration. Package server/frontends/gateway explains the protocol.
package gateways

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/internal/sleep"
	"github.com/gofs/gofs/protocol/gluster"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/bricks"
	"github.com/gofs/gofs/server/mgmt/pool"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/server/mgmt/volfiles"
	"github.com/gofs/gofs/volfile/volgen"
)

const (
	// yieldTime is how long a gateway may take to end a session, for which it syncs the client's files.
	yieldTime = 2 * time.Minute
	// leavingTime is how long a planned stop waits for clients to move. A busy one takes a second or two.
	leavingTime = 20 * time.Second
	// answerTime is how long a node may take to describe its gateway.
	answerTime = 2 * time.Second
	// doubtTime is how long a node that is leaving may be without successors before it takes its clients back. A daemon
	// that has just started sees none either.
	doubtTime = 10 * time.Second
)

// Gateways may be used concurrently.
type Gateways struct {
	pool     *pool.Pool
	bricks   *bricks.Bricks
	log      *slog.Logger
	stopping atomic.Bool
	sure     atomic.Pointer[time.Time] // when the daemon started, or last gave directions with successors
}

// New adds what the daemon answers about gateways to routes.
func New(p *pool.Pool, b *bricks.Bricks, routes mgmt.Routes, log *slog.Logger) *Gateways {
	gs := &Gateways{pool: p, bricks: b, log: log}
	gs.sure.Store(new(time.Now()))
	mgmt.GatewayDirections.Handle(routes, gs.directions)
	mgmt.GatewayTakeOver.Handle(routes, gs.takeOver)
	mgmt.GatewayListLocks.Handle(routes, mgmt.Done(gs.listLocks))
	mgmt.MemberFind.Handle(routes, b.FindSession)
	mgmt.MemberYield.Handle(routes, b.YieldSession)
	mgmt.MemberGateway.Handle(routes, gs.describe)
	return gs
}

func (gs *Gateways) isLeaving() bool {
	return gs.stopping.Load() || gs.pool.State().InMaintenance(gs.pool.Self())
}

// describe answers mgmt.MemberGateway.
func (gs *Gateways) describe(ctx context.Context, _ *mgmt.None) (*mgmt.GatewayState, error) {
	ctx, cancel := context.WithTimeout(ctx, answerTime)
	defer cancel()
	r, err := gs.bricks.GatewayClients(ctx)
	if err != nil {
		return &mgmt.GatewayState{}, nil
	}
	return &mgmt.GatewayState{Accepts: !gs.isLeaving(), GatewayClients: *r}, nil
}

// reachable returns this node and those that are not known to be down.
func (gs *Gateways) reachable() []string {
	return slices.DeleteFunc(gs.pool.State().NodeIDs(), func(id string) bool {
		alive, _ := gs.pool.Alive(id)
		return !alive && id != gs.pool.Self()
	})
}

// successorsOf returns the names of the nodes that would take a node's clients.
func (gs *Gateways) successorsOf(ctx context.Context, node string) (names []string) {
	nodes := slices.DeleteFunc(gs.reachable(), func(id string) bool { return id == node })
	states, _ := pool.Each(ctx, gs.pool, nodes, answerTime, mgmt.MemberGateway, &mgmt.None{})
	for _, id := range nodes {
		if state := states[id]; state != nil && state.Accepts {
			names = append(names, gs.pool.NameOf(id))
		}
	}
	return names
}

// isFragile is mgmt.Directions.Fragile. Under the witness, a set of two stops with the pool's majority anyway.
func isFragile(s *store.State) bool {
	return len(s.Nodes) == 2 && (s.Level < feature.Witness || slices.ContainsFunc(volfiles.Exported(s),
		func(name string) bool {
			rule, chosen := s.Volumes[name].Option("cluster.quorum-type")
			return chosen && rule != volgen.Witness
		}))
}

// directions answers mgmt.GatewayDirections.
func (gs *Gateways) directions(ctx context.Context, _ *mgmt.None) (*mgmt.Directions, error) {
	s := gs.pool.State()
	d := &mgmt.Directions{Fragile: isFragile(s)}
	for _, id := range s.NodeIDs() {
		switch hosts := s.Nodes[id].Hosts; {
		case len(hosts) == 0:
		case id == gs.pool.Self():
			d.Self = hosts[0]
		default:
			d.Others = append(d.Others, hosts[0])
		}
	}
	for _, a := range s.Addresses {
		d.Floating = append(d.Floating, a.IP())
	}
	if !gs.isLeaving() || s.Handover != "" || d.Others == nil {
		return d, nil
	}
	if d.Successors = gs.successorsOf(ctx, gs.pool.Self()); d.Successors != nil {
		gs.sure.Store(new(time.Now()))
	} else if gs.stopping.Load() || time.Since(*gs.sure.Load()) < doubtTime {
		return nil, mgmt.Errorf("no other gateway is known to accept clients, so the last directions stay in force")
	}
	return d, nil
}

// takeOver answers mgmt.GatewayTakeOver. A node that does not answer counts as crashed: the bricks fence its session.
func (gs *Gateways) takeOver(ctx context.Context, q *mgmt.SessionID) (*mgmt.Predecessor, error) {
	r := &mgmt.Predecessor{}
	var holders []string
	holders, r.Superseded = gs.find(ctx, q)
	yielding, cancel := context.WithTimeout(ctx, yieldTime)
	defer cancel()
	answers, _ := pool.Each(yielding, gs.pool, holders, yieldTime, mgmt.MemberYield, q)
	for _, a := range answers {
		r.Superseded = r.Superseded || a.Superseded
		if a.Yielded != nil && (r.Yielded == nil || r.Yielded.Incarnation < a.Yielded.Incarnation) {
			r.Yielded = a.Yielded
		}
	}
	r.Confirmed = gs.pool.Led() && gs.pool.CatchUp(ctx) == nil
	r.List = mgmt.LockList(gs.pool.State().LockListFor(q.Client, q.Machine))
	return r, nil
}

// find returns the nodes that have an earlier session, and whether there is a later one. Only if no other knows the
// client does it wait for a slow gateway, or ask a node that seems to be down, as all do just after our start.
func (gs *Gateways) find(ctx context.Context, q *mgmt.SessionID) (holders []string, superseded bool) {
	nodes, all := gs.reachable(), gs.pool.State().NodeIDs()
	for _, limit := range []time.Duration{answerTime, 5 * answerTime} {
		asking, cancel := context.WithTimeout(ctx, limit)
		answers, _ := pool.Each(asking, gs.pool, nodes, limit, mgmt.MemberFind, q)
		cancel()
		for node, found := range answers {
			superseded = superseded || found.Superseded
			if found.Earlier {
				holders = append(holders, node)
			}
		}
		if superseded { // the later session may have found the same nodes, and would not ask us
			return nil, true
		} else if holders != nil {
			break
		}
		nodes = slices.DeleteFunc(slices.Clone(all), func(id string) bool { return answers[id] != nil })
	}
	return holders, false
}

// listLocks answers mgmt.GatewayListLocks.
func (gs *Gateways) listLocks(ctx context.Context, l *mgmt.LockList) error {
	_, err := gs.pool.Commit(ctx, &store.Command{ListLocks: (*store.LockList)(l)})
	return err
}

// Leave is called before the daemon stops. It sends this node's clients to other gateways, and waits for that.
func (gs *Gateways) Leave(ctx context.Context) {
	gs.stopping.Store(true)
	for _, o := range gs.AwaitMoved(ctx, gs.pool.Self()) {
		gs.log.Warn("a GlusterFS client still needs this node", "problem", o.Problem)
	}
}

// AwaitMoved gives the clients of a node that is stopping, or in maintenance, some time to reach other gateways. It
// returns an obstacle for each that still needs the node.
func (gs *Gateways) AwaitMoved(ctx context.Context, node string) []mgmt.Obstacle {
	s := gs.pool.State()
	if len(volfiles.Exported(s)) == 0 || s.Handover != "" {
		return nil
	}
	canMove := gs.successorsOf(ctx, node) != nil
	for end := time.Now().Add(leavingTime); ; {
		states, _ := pool.Each(ctx, gs.pool, []string{node}, answerTime, mgmt.MemberGateway, &mgmt.None{})
		if states[node] == nil {
			return nil
		}
		left := dependents(states[node].Clients)
		if left == nil && !states[node].Expecting || !canMove || time.Now().After(end) ||
			sleep.For(ctx, 200*time.Millisecond) != nil {
			return left
		}
	}
}

// dependents describes the clients that would notice if their gateway stopped now. Those on its node stop with it.
func dependents(clients []mgmt.GlusterClient) (left []mgmt.Obstacle) {
	for _, c := range clients {
		problem := "has not moved to another server, and would get errors"
		if c.Local || c.Moved && !c.Locks {
			continue
		} else if c.Moved {
			problem = "is idle and has locks. It completes its move with its next call, such as 'df' on its mount. " +
				"If that comes while this server is down, the locked files fail"
		}
		left = append(left, mgmt.Obstacle{Problem: fmt.Sprintf("A GlusterFS client of volume %s (%s) %s.", c.Volume,
			gluster.ParseClient(c.ID), problem)})
	}
	return left
}
