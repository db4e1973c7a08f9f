package volumes

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/xlators/fop"
)

// A brickChange changes the bricks of a volume in steps:
//
//  1. hold: the bricks that are to leave stop. Brick.Held keeps them from running, in the configuration.
//  2. The bricks that stay record what a new brick misses (markMissed), so that clients and healers know it.
//  3. commit: one entry of the log makes the new list of bricks the volume's.
//
// So there is either the old list of bricks or the new one. If the daemon dies before step 3, it lets the held bricks
// run again when it is back (finishChanges; TestDaemonDiesWithinAnOrder).
type brickChange struct {
	vs      *Volumes
	v       *store.Volume // as it is now
	token   string        // of Brick.Held: this node's UUID, "/" and a UUID of its own
	repairs string        // why the pool replaces a brick by itself; "": a person has asked
	lowers  bool          // no other bricks take the place of those that leave

	// Set by checkReplaceable, if the leaving brick does not run.
	dead         []string // the offline bricks of its set
	losesChanges bool     // the administrator has given up what only they have
	losesAny     bool     // nobody knows what that is, so any file of the others may be old
}

// changesHere are the tokens of the changes that this daemon carries out.
type changesHere struct {
	mu     sync.Mutex
	tokens map[string]bool // guarded by mu
}

func (c *changesHere) has(token string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.tokens[token]
}

// beginChange makes a change of v's bricks; end must be called.
func (vs *Volumes) beginChange(v *store.Volume) *brickChange {
	c := &brickChange{vs: vs, v: v, token: vs.pool.Self() + "/" + fop.NewGFID().String()}
	vs.changes.mu.Lock()
	defer vs.changes.mu.Unlock()
	if vs.changes.tokens == nil {
		vs.changes.tokens = map[string]bool{}
	}
	vs.changes.tokens[c.token] = true
	return c
}

// end lets the bricks run that are still held.
func (c *brickChange) end(ctx context.Context) {
	c.vs.release(context.WithoutCancel(ctx), c.token)
	c.vs.changes.mu.Lock()
	defer c.vs.changes.mu.Unlock()
	delete(c.vs.changes.tokens, c.token)
}

// commit makes after the bricks of the volume, if no other command has changed them meanwhile. adjust, if not nil,
// changes the rest of the definition.
func (c *brickChange) commit(
	ctx context.Context, after []store.Brick, adjust func(*store.ChangeBricks)) (uint64, error) {

	v := c.v
	q := &store.ChangeBricks{Name: v.Name, ID: v.ID, Before: v.Bricks, After: after,
		Replica: v.Replica, Arbiter: v.Arbiter, Graph: v.Graph, Sets: v.Sets, At: time.Now().UTC()}
	if adjust != nil {
		adjust(q)
	}
	command := &store.Command{ChangeBricks: q}
	if q.Rebuild != nil {
		command.Events = []store.Event{repairEvent(q)}
	}
	index, err := c.vs.pool.Commit(ctx, command)
	if err != nil {
		return 0, err
	}
	c.vs.spread(ctx, index, slices.Concat(v.Bricks, after)...)
	if c.v, err = c.vs.pool.Volume(v.Name); err != nil {
		return 0, err
	}
	return index, nil
}

// overtaken tells whether a daemon has shown or started a new brick since the change last looked. That fails a commit,
// although no other command was given. It happens twice for each new brick at most.
func (c *brickChange) overtaken(ctx context.Context) bool {
	if c.v == nil { // deleted
		return false
	}
	now, err := c.vs.current(ctx, c.v.Name)
	return err == nil && slices.ContainsFunc(c.v.Bricks, func(was store.Brick) bool {
		i := now.BrickCalled(was.Name())
		return i >= 0 && (was.Waits && !now.Bricks[i].Waits || was.Joins && !now.Bricks[i].Joins)
	})
}

// markHeld has the daemons stop bricks, and returns the index of that entry without waiting for them.
func (c *brickChange) markHeld(ctx context.Context, indexes []int) (uint64, error) {
	after := slices.Clone(c.v.Bricks)
	for _, i := range indexes {
		b := &after[i]
		if node, _, held := strings.Cut(b.Held, "/"); held {
			if up, _ := c.vs.pool.Alive(node); up {
				return 0, mgmt.Errorf("Another command is changing brick %s; wait for it to finish", b.Name())
			}
		}
		if b.Held != store.HeldReset {
			b.Held = c.token
		}
	}
	return c.commit(ctx, after, nil)
}

// hold stops bricks. Then it refuses if the others lack a good copy of something. Only now is that certain, when no
// client changes files through these bricks any more. gone tells whether all their processes are known to have ended.
// Those on nodes that are not connected may go on, and one whose disk hangs cannot even be killed.
func (c *brickChange) hold(ctx context.Context, indexes []int) (gone bool, err error) {
	before := c.v.Bricks
	var paths, nodes []string
	for _, i := range indexes {
		paths, nodes = append(paths, before[i].Path), append(nodes, before[i].Node)
	}
	index, err := c.markHeld(ctx, indexes)
	if err != nil {
		return false, err
	}
	// c.v may have later changes, too. If subvolumes have come or gone, the indexes would mean other bricks.
	if !slices.EqualFunc(c.v.Bricks, before, func(a, b store.Brick) bool { return a.ID == b.ID }) {
		return false, mgmt.Errorf("The bricks of volume %s were changed by another command in the meantime; check "+
			"volume info and try again", c.v.Name)
	}
	slices.Sort(nodes)
	q := &mgmt.AwaitReq{Volume: c.v.Name, Index: index, Gone: true, Paths: paths, Timeout: stopping}
	warning, err := c.vs.await(ctx, slices.Compact(nodes), q)
	if ctx.Err() != nil {
		return false, ctx.Err()
	}
	return warning == "" && err == nil, c.checkCopies(ctx, indexes)
}

// stopping is how long hold waits for a brick to end. Its daemon kills it before that.
const stopping = 20 * time.Second

// awaitRunning waits until the bricks on nodes run as the entry at index says. The change is made by then, so that a
// brick that does not run yet is a warning only.
func (c *brickChange) awaitRunning(ctx context.Context, index uint64, nodes ...string) string {
	warning, err := c.vs.await(ctx, nodes, &mgmt.AwaitReq{Volume: c.v.Name, Index: index})
	if err != nil {
		warning += err.Error() + "\n"
	}
	return warning
}

// release lets the bricks run that a change holds.
func (vs *Volumes) release(ctx context.Context, token string) {
	held := func(b store.Brick) bool { return b.Held == token }
	for range 3 { // other commands may change the bricks at the same time
		var v *store.Volume
		for _, candidate := range vs.pool.State().Volumes {
			if slices.ContainsFunc(candidate.Bricks, held) {
				v = candidate
			}
		}
		if v == nil {
			return
		}
		after := slices.Clone(v.Bricks)
		for i := range after {
			if held(after[i]) {
				after[i].Held = ""
			}
		}
		c := &brickChange{vs: vs, v: v}
		if _, err := c.commit(ctx, after, nil); err != nil {
			vs.log.Warn("bricks stopped by a command have not been restarted yet", "volume", v.Name, "error", err)
		}
	}
}

// finishing is the pause between two calls of finishChanges.
const finishing = time.Second

// Run finishes changes of bricks, and does this node's part of jobs, until ctx ends.
func (vs *Volumes) Run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { vs.outgoingMoves.run(ctx) })
	wg.Go(func() { witness{vs}.run(ctx) })
	for {
		if vs.pool.Led() {
			vs.finishChanges(ctx)
			quotas{vs}.inherit(ctx)
			vs.driveJobs(ctx)
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(finishing):
		}
	}
}

// finishChanges does what changes of bricks have left to this node. New bricks are shown to clients and started when
// they may be. Bricks that an earlier run of this daemon held are released.
func (vs *Volumes) finishChanges(ctx context.Context) {
	self := vs.pool.Self()
	for name, v := range vs.pool.State().Volumes {
		hidden := func(b store.Brick) bool { return b.Node == self && b.Waits }
		if v.Status == store.Started && slices.ContainsFunc(v.Bricks, hidden) {
			vs.showHidden(ctx, name)
		}
		for _, b := range v.Bricks {
			if b.Node == self && b.Joins && v.Status == store.Started {
				vs.admit(ctx, name)
			}
			if strings.HasPrefix(b.Held, self+"/") && !vs.changes.has(b.Held) {
				vs.release(ctx, b.Held)
			}
		}
	}
}
