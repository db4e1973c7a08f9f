package volumes

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/bricks"
	"github.com/gofs/gofs/server/mgmt/pool"
	"github.com/gofs/gofs/server/mgmt/store"
)

// Subvolumes come into a volume, and go, in the stages of store.Stage. The command that begins it takes the steps; if
// it cannot, or its daemon dies, the pool's leader does.

// goingFor is how long the removal of subvolumes waits for clients that still use the old list of bricks.
const goingFor = 5 * time.Minute

// goings says since when subvolumes of volumes are going, as this daemon knows.
type goings struct {
	mu    sync.Mutex
	since map[string]going // guarded by mu; by the volume's name
}

// A going is one time that subvolumes of a volume go: each time it has another graph. If this one were taken for an
// earlier one, clients would not be waited for, and programs would get errors.
type going struct {
	volume string // its ID
	graph  uint64
	since  time.Time
}

// overdue tells whether the subvolumes of a volume have been going for too long.
func (g *goings) overdue(v *store.Volume) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.since == nil {
		g.since = map[string]going{}
	}
	if was := g.since[v.Name]; was.volume != v.ID || was.graph != v.Graph {
		g.since[v.Name] = going{v.ID, v.Graph, time.Now()}
	}
	return time.Since(g.since[v.Name].since) > goingFor
}

// awaitSettled takes steps until no subvolume comes or goes, or for as long as a command may take. Then it says what
// the next step waits for.
func (vs *Volumes) awaitSettled(ctx context.Context, name string) (why string) {
	return vs.repeat(ctx, name, func(ctx context.Context, v *store.Volume) (why string, done bool) {
		if nextStage(v) == store.Settled {
			return "", true
		}
		return vs.settle(ctx, v), false
	})
}

// awaitClients waits until all clients have the volume's present graph, or for as long as a command may take. Else a
// program could find the volume full right after the command that has made it larger.
func (vs *Volumes) awaitClients(ctx context.Context, name string) {
	vs.repeat(ctx, name, func(ctx context.Context, v *store.Volume) (why string, done bool) {
		if v.Status != store.Started {
			return "", true
		}
		clients, why := vs.oldClients(ctx, v)
		if len(clients) > 0 {
			why = whenClients(clients)
		}
		return why, why == ""
	})
}

// repeat takes a step, each time with the volume as it is then, until the step is done or the volume is deleted. A
// step that says why it waits is repeated after a pause. A client that never answers would hold the command for ever.
// So repeat ends after admitting, and returns that reason.
func (vs *Volumes) repeat(ctx context.Context, name string,
	step func(context.Context, *store.Volume) (why string, done bool)) string {
	ctx, cancel := context.WithTimeout(ctx, admitting)
	defer cancel()
	for {
		v, err := vs.pool.Volume(name)
		if err != nil {
			return ""
		}
		why, done := step(ctx, v)
		if done {
			return ""
		}
		if why == "" {
			continue
		}
		select {
		case <-ctx.Done():
			return why
		case <-time.After(admitPause):
		}
	}
}

// nextStage is the stage that the next step ends; store.Settled: there is none.
func nextStage(v *store.Volume) store.Stage {
	for _, stage := range []store.Stage{store.Going, store.Arriving, store.Starting} {
		if slices.ContainsFunc(v.Bricks, func(b store.Brick) bool { return b.Stage == stage }) {
			return stage
		}
	}
	return store.Settled
}

// settle takes one step, or says what it waits for.
func (vs *Volumes) settle(ctx context.Context, v *store.Volume) (why string) {
	stage, next := nextStage(v), store.Settled
	running := v.Status == store.Started
	graph := v.Graph
	switch {
	case stage == store.Settled:
		return ""
	case stage == store.Starting && running:
		why, next, graph = vs.notServing(ctx, v), store.Arriving, graph+1
	case stage == store.Starting:
		graph++
	case running:
		var clients []string
		if clients, why = vs.oldClients(ctx, v); len(clients) > 0 {
			why = "New bricks will receive files, and old ones will be removed, " + whenClients(clients)
		}
		if stage == store.Going && vs.goings.overdue(v) {
			why = ""
		}
		if stage == store.Arriving { // a job must wait for clients that still make no directories on the new bricks
			graph++
		}
	}
	if why != "" {
		return why
	}
	after, numbers := slices.Clone(v.Bricks), []int(nil)
	if stage == store.Going {
		after, numbers = without(v, func(b *store.Brick) bool { return b.Stage == store.Going })
	}
	for i := range after {
		if after[i].Stage == stage {
			after[i].Stage = next
		}
	}
	c := &brickChange{vs: vs, v: v}
	if _, err := c.commit(ctx, after, func(q *store.ChangeBricks) {
		q.Graph = graph
		if numbers != nil {
			q.Sets = numbers
		}
	}); err != nil {
		return err.Error()
	}
	return ""
}

// without returns the bricks that remain when whole subvolumes are removed, and the numbers of their replica sets.
func without(v *store.Volume, goes func(*store.Brick) bool) (after []store.Brick, numbers []int) {
	for i, b := range v.Bricks {
		if goes(&b) {
			continue
		}
		if after = append(after, b); v.Replica > 1 && i%v.Replica == 0 {
			numbers = append(numbers, v.SetNumbers()[i/v.Replica])
		}
	}
	return after, numbers
}

// serving tells by the bricks' IDs which bricks of v serve.
func (vs *Volumes) serving(ctx context.Context, v *store.Volume) map[string]bool {
	q := &mgmt.StatusReq{Name: v.Name}
	parts, _ := pool.Each(ctx, vs.pool, vs.nodesOf(v), bricks.StatusTime(q, 1), mgmt.MemberStatus, q)
	out := map[string]bool{}
	for _, p := range parts {
		for _, of := range p.Volumes {
			for _, b := range of.Bricks {
				out[b.ID] = b.Online
			}
		}
	}
	return out
}

// notServing says which starting brick does not serve yet; "": all do.
func (vs *Volumes) notServing(ctx context.Context, v *store.Volume) string {
	serving := vs.serving(ctx, v)
	advice := "remove it with 'force'"
	if j := vs.pool.State().Rebalance(v.Name); j != nil && j.Active() {
		advice = "stop the task that is waiting for it, and " + advice
	}
	for _, b := range v.Bricks {
		if b.Stage == store.Starting && !serving[b.ID] {
			return fmt.Sprintf("Brick %s is not online yet; clients will use the new bricks once all of them are. If "+
				"it is lost, %s", b.Name(), advice)
		}
	}
	return ""
}
