package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/gofs/gofs/internal/grammar"
	"github.com/gofs/gofs/internal/sleep"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/doctor"
)

func (c *cli) peerMaintenance(ctx context.Context, args grammar.Args) error {
	host, what := args.Get("<HOSTNAME>"), args.Verb()
	if what == "check" {
		return c.checkMaintenance(ctx, host)
	}
	q := &mgmt.MaintenanceReq{Name: host, What: what, Force: args.Has("force")}
	r, err := mgmt.PeerMaintenance.Call(ctx, c.conn, q)
	good := "peer maintenance: success"
	if err == nil && what != "off" {
		good += ": " + verdict(host, r)
	}
	if mgmt.ErrorCode(err) == mgmt.CodeInUse {
		err = fmt.Errorf("%w\nTry again when that has changed, or add 'force'.", err)
	}
	if err == nil && what == "on" && !q.Force && len(r.Obstacles) > 0 { // GlusterFS's clients begin to move only now
		err = fmt.Errorf("%s is in maintenance, but %s\nRun the command again when that has changed, or turn it off.",
			host, verdict(host, r))
	}
	return c.plainly(r, good, "peer maintenance: failed: ", err)
}

func (c *cli) checkMaintenance(ctx context.Context, host string) error {
	r, err := mgmt.PeerReadiness.Call(ctx, c.conn, &mgmt.NameReq{Name: host})
	err = c.show(r, err, func() error {
		_, err := fmt.Fprintln(c.stdout, verdict(host, r))
		return err
	})
	if err == nil && len(r.Obstacles) > 0 {
		return failure{1}
	}
	return err
}

func verdict(host string, r *mgmt.Readiness) string {
	if len(r.Obstacles) == 0 {
		return host + " can be stopped now"
	}
	return "stopping " + host + " now would interrupt service:" + mgmt.ListObstacles(r.Obstacles)
}

// poolRestart restarts the servers in turn. It runs here and not in a daemon, because all of those are restarted.
func (c *cli) poolRestart(ctx context.Context, args grammar.Args) error {
	force := args.Has("force")
	nodes, err := c.restartOrder(ctx, force)
	began := time.Now()
	for i := 0; err == nil && i < len(nodes); i++ {
		line := fmt.Sprintf("%s (%d of %d", nodes[i].Host, i+1, len(nodes))
		if i > 0 {
			line += fmt.Sprintf(", about %v left",
				mgmt.TimeLeft(time.Since(began), uint64(i), uint64(len(nodes))).Round(time.Second))
		}
		fmt.Fprintln(c.stderr, line+")")
		err = c.restartNode(ctx, nodes[i].UUID, force)
	}
	if ctx.Err() != nil {
		err = mgmt.Errorf("it was interrupted, and may have left a server in maintenance; see 'gofs status'")
	}
	return c.outcome("pool restart", nil, err)
}

// restartOrder lists the nodes with the leader last, which saves elections. It refuses what could not be finished.
func (c *cli) restartOrder(ctx context.Context, force bool) ([]mgmt.NodeHealth, error) {
	h, err := mgmt.PoolHealth.Call(ctx, c.conn, &mgmt.HealthReq{Fresh: true})
	if err != nil {
		return nil, err
	}
	var followers, leader []mgmt.NodeHealth
	for _, n := range h.Nodes {
		switch {
		case !n.Answers:
			return nil, mgmt.Errorf("%s is offline; bring it back or detach it first", n.Host)
		case n.Maintenance:
			return nil, mgmt.Errorf("%s is in maintenance; first run 'gofs peer maintenance %[1]s off'", n.Host)
		case n.Leader:
			leader = append(leader, n)
		default:
			followers = append(followers, n)
		}
		lasting := slices.DeleteFunc(doctor.Obstacles(h, n.UUID), func(o mgmt.Obstacle) bool { return !o.Lasting })
		if len(lasting) > 0 && !force {
			return nil, mgmt.Errorf("restarting %s would interrupt service:%s\nAdd 'force' to accept a pause of some "+
				"seconds.", n.Host, mgmt.ListObstacles(lasting))
		}
	}
	for _, b := range h.Bricks {
		if b.State == mgmt.BrickOffline || b.State == mgmt.BrickReset { // we would wait for it
			return nil, mgmt.Errorf("brick %s is offline; bring it back or replace it first", b.Name())
		}
	}
	return append(followers, leader...), nil
}

// blameTime is how long after a brick's return a client may still record what the brick has missed. Until then a set
// can look healed although it is not.
const blameTime = 3 * time.Second

// restartNode takes the node with this UUID through maintenance. If the node or one of its bricks has failed since the
// command began, it waits outside maintenance, which would prevent the repair.
func (c *cli) restartNode(ctx context.Context, node string, force bool) error {
	var started time.Time // of the daemon that is to go
	q := &mgmt.MaintenanceReq{Name: node, What: "on", AcceptOutage: force, Exclusive: true}
	if err := c.insist(ctx, func() (err error) {
		if started, err = c.checkServing(ctx, node, time.Time{}); err != nil {
			return err
		}
		return mgmt.PeerMaintenance.Do(ctx, c.conn, q)
	}); err != nil {
		return err
	}
	endMaintenance := func() error {
		return mgmt.PeerMaintenance.Do(ctx, c.conn, &mgmt.MaintenanceReq{Name: node, What: "off"})
	}
	fmt.Fprintln(c.stderr, "  restarting")
	restart := func() error { return mgmt.PeerRestart.Do(ctx, c.conn, &mgmt.NameReq{Name: node}) }
	unanswered := restart()
	if refused(unanswered) {
		return errors.Join(unanswered, c.insist(ctx, endMaintenance))
	}
	if err := c.insist(ctx, func() error {
		now, err := c.checkServing(ctx, node, started)
		if unanswered != nil && now.Equal(started) { // the request was lost with the connection
			if unanswered = restart(); refused(unanswered) {
				return unanswered
			}
		}
		return err
	}); err != nil {
		return err
	}
	sleep.For(ctx, blameTime)
	return c.insist(ctx, endMaintenance)
}

// checkServing returns when a node's daemon was started, or what is missing until the node and its bricks serve. A
// daemon that was started at old does not count.
func (c *cli) checkServing(ctx context.Context, node string, old time.Time) (started time.Time, _ error) {
	h, err := mgmt.PoolHealth.Call(ctx, c.conn, &mgmt.HealthReq{Fresh: true, Passive: true})
	if err != nil {
		return started, err
	}
	i := slices.IndexFunc(h.Nodes, func(n mgmt.NodeHealth) bool { return n.UUID == node })
	if i < 0 {
		return started, mgmt.BadRequest("the server has left the pool; run the command again")
	}
	if started = h.Nodes[i].Started; !h.Nodes[i].Answers || started.Equal(old) {
		return started, errors.New("its daemon is not back yet")
	}
	for _, b := range h.Bricks {
		if b.NodeID == node && b.State == mgmt.BrickOffline {
			return started, fmt.Errorf("brick %s is not online yet", b.Name())
		}
	}
	return started, nil
}

// insist repeats a step until it succeeds or ctx ends, and says what it is waiting for.
func (c *cli) insist(ctx context.Context, step func() error) error {
	for said := ""; ctx.Err() == nil; sleep.For(ctx, time.Second) {
		switch err := step(); {
		case err == nil, mgmt.ErrorCode(err) == mgmt.CodeBadRequest:
			return err
		case errors.Is(err, mgmt.ErrConnection):
			fmt.Fprintln(c.stderr, "  waiting for the daemon on this server")
			c.reconnect(ctx)
		case err.Error() != said && ctx.Err() == nil:
			said = err.Error()
			fmt.Fprintln(c.stderr, "  waiting:", strings.ReplaceAll(said, "\n", "\n  "))
		}
	}
	return ctx.Err()
}
