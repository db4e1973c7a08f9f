package volumes

import (
	"cmp"
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/bricks"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/server/mgmt/volfiles"
)

// movers are the workers of fix-layout, rebalance and drain. Each node runs one process for its subvolumes, and a
// subvolume belongs to the first of its nodes that is alive.
type movers struct{ vs *Volumes }

// whyNotBegun says what a job waits for before anything moves; "": nothing. A client that does not know all bricks
// would not find what has moved. A dry run moves nothing.
func (m movers) whyNotBegun(ctx context.Context, v *store.Volume, j *store.Job) string {
	settled := nextStage(v) == store.Settled
	if j.DryRun && settled {
		return ""
	}
	clients, why := m.vs.oldClients(ctx, v)
	if len(clients) > 0 {
		why = "It will start " + whenClients(clients)
	}
	if why == "" && !settled {
		why = cmp.Or(m.vs.notServing(ctx, v), "Bricks of the volume are still being added or removed")
	}
	return why
}

// subvolumesOf lists the names of the subvolumes whose files a job moves.
func subvolumesOf(v *store.Volume, j *store.Job) (out []string) {
	for _, s := range volfiles.Definition(v).Subvolumes() {
		if len(j.Leaving) == 0 || slices.Contains(j.Leaving, v.Bricks[s.First].ID) {
			out = append(out, s.Name)
		}
	}
	return out
}

// assign gives subvolumes to nodes.
func assign(v *store.Volume, subvolumes []string, alive func(node string) bool) (out []store.Part) {
	for _, s := range volfiles.Definition(v).Subvolumes() {
		if !slices.Contains(subvolumes, s.Name) {
			continue
		}
		set := v.Bricks[s.First : s.First+s.Count]
		node := set[0].Node // if none is alive
		if i := slices.IndexFunc(set, func(b store.Brick) bool { return alive(b.Node) }); i >= 0 {
			node = set[i].Node
		}
		i := slices.IndexFunc(out, func(p store.Part) bool { return p.Node == node })
		if i < 0 {
			out = append(out, store.Part{Node: node})
			i = len(out) - 1
		}
		out[i].Subvolumes = append(out[i].Subvolumes, s.Name)
	}
	return out
}

func (m movers) divide(v *store.Volume, j *store.Job) []store.Part {
	return assign(v, subvolumesOf(v, j), m.vs.here)
}

func (m movers) reassign(v *store.Volume, _ *store.Job, p *store.Part) ([]store.Part, bool) {
	if !m.vs.isLost(p.Node) {
		return nil, false
	}
	parts := assign(v, p.Subvolumes, m.vs.here)
	if slices.ContainsFunc(parts, func(q store.Part) bool { return q.Node == p.Node }) {
		return nil, false // some of its bricks have no copy elsewhere, so the part waits for the node
	}
	m.vs.log.Warn("reassigning a lost node's share of a rebalance to another node", "volume", v.Name, "lost",
		m.vs.pool.NameOf(p.Node))
	return parts, true
}

func (m movers) drive(ctx context.Context, v *store.Volume, j *store.Job, i int) (*mgmt.JobProgress, bool) {
	if _, err := bricks.AskPart(ctx, m.vs.bricks, j, i, mgmt.AskThrottle, new(bricks.Throttle(v, j))); err == nil {
		p, err := bricks.AskPart(ctx, m.vs.bricks, j, i, mgmt.AskRebalance, &mgmt.None{})
		if err == nil && p.Job == j.ID {
			return p, true
		}
	}
	p := lastKnown(j, i)
	p.Waiting = "Its process is starting"
	if st := m.vs.bricks.State(ctx, bricks.PartPath(j, i)); st.PID == 0 && st.Reason != "" {
		p.Waiting = "Its process is not running: " + st.Reason
	}
	return p, false
}

// brickWorkers are the workers of jobs that every brick does for itself, in its own process (mgmt.AskWork). The part
// of an offline brick waits for it. Bricks that join the volume later have no part.
type brickWorkers struct{ vs *Volumes }

func (brickWorkers) whyNotBegun(context.Context, *store.Volume, *store.Job) string { return "" }

func (brickWorkers) divide(v *store.Volume, _ *store.Job) (parts []store.Part) {
	for _, b := range v.Bricks {
		parts = append(parts, store.Part{Node: b.Node, Brick: b.Path})
	}
	return parts
}

// A brick that has moved has the same data, and so does its part again.
func (w brickWorkers) reassign(v *store.Volume, _ *store.Job, p *store.Part) ([]store.Part, bool) {
	if brickOf(v, p) != "" {
		return nil, false
	}
	for _, j := range w.vs.pool.State().History[v.Name] {
		if m := j.Move; m != nil && m.From.Node == p.Node && m.From.Path == p.Brick {
			if moved := (store.Part{Node: m.To.Node, Brick: m.To.Path}); brickOf(v, &moved) != "" {
				return []store.Part{moved}, true
			}
		}
	}
	return nil, true
}

// brickOf returns the host:path of the brick that does a part, or "" if it has left the volume.
func brickOf(v *store.Volume, p *store.Part) string {
	for _, b := range v.Bricks {
		if b.Node == p.Node && b.Path == p.Brick {
			return b.Name()
		}
	}
	return ""
}

func (w brickWorkers) drive(ctx context.Context, v *store.Volume, j *store.Job, i int) (*mgmt.JobProgress, bool) {
	last, brick := lastKnown(j, i), brickOf(v, &j.Parts[i])
	if brick == "" {
		return last, false
	}
	q := &mgmt.Work{Job: j.ID, Kind: j.Kind, Subject: j.Subject, Throttle: bricks.Throttle(v, j), From: *last}
	answers := w.vs.bricks.Ask(ctx, v, mgmt.AskWork.Question(v.Name, brick, q))
	p, err := mgmt.AskWork.Read(&answers[0])
	if err != nil {
		last.State, last.Waiting = mgmt.JobWaits, "Brick "+brick+" is not available: "+err.Error()
		return last, false
	}
	return p, true
}

// coordinators are the workers of geo-replication. A job has one part, which any node can take: its daemon runs the
// rounds, and hands out large files to the others (package sessions).
type coordinators struct{ vs *Volumes }

func (coordinators) whyNotBegun(context.Context, *store.Volume, *store.Job) string { return "" }

// divide chooses at random, so that the sessions of a pool end up on different nodes.
func (c coordinators) divide(v *store.Volume, _ *store.Job) []store.Part {
	for _, i := range rand.Perm(len(v.Bricks)) {
		if !v.IsArbiter(i) && c.vs.here(v.Bricks[i].Node) {
			return []store.Part{{Node: v.Bricks[i].Node}}
		}
	}
	return []store.Part{{Node: c.vs.pool.Self()}}
}

func (c coordinators) reassign(v *store.Volume, j *store.Job, p *store.Part) ([]store.Part, bool) {
	return c.divide(v, j), c.vs.isLost(p.Node)
}

// drive returns false because there is nothing to record: it is the secondary that knows where to resume.
func (c coordinators) drive(ctx context.Context, v *store.Volume, j *store.Job, i int) (*mgmt.JobProgress, bool) {
	p := lastKnown(j, i)
	round, _ := mgmt.MemberGeoProgress.Here(ctx, c.vs.routes, &mgmt.NameReq{Name: j.ID}) // it cannot fail
	p.Files, p.Scanned, p.Bytes, p.Took = round.Files, round.Files, round.Sent, time.Since(j.Began)
	for _, e := range v.Sessions {
		if e.Peer == j.Subject && e.Problem != "" {
			p.State, p.Waiting = mgmt.JobWaits, e.Problem
		}
	}
	return p, false
}

// soloMovers are the workers of a job with one part, for which any node can run a mover's process.
type soloMovers struct{ coordinators }

func (t soloMovers) divide(v *store.Volume, j *store.Job) []store.Part {
	parts := t.coordinators.divide(v, j)
	parts[0].Subvolumes = subvolumesOf(v, j)
	return parts
}

func (t soloMovers) reassign(v *store.Volume, j *store.Job, p *store.Part) ([]store.Part, bool) {
	return t.divide(v, j), t.vs.isLost(p.Node)
}

func (t soloMovers) drive(ctx context.Context, v *store.Volume, j *store.Job, i int) (*mgmt.JobProgress, bool) {
	return movers{t.vs}.drive(ctx, v, j, i)
}
