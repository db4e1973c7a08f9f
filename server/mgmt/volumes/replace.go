package volumes

import (
	"context"
	"slices"
	"time"

	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/pool"
	"github.com/gofs/gofs/server/mgmt/safety"
	"github.com/gofs/gofs/server/mgmt/store"
)

// replaceBrick is volume replace-brick and reset-brick.
func (vs *Volumes) replaceBrick(ctx context.Context, q *mgmt.ReplaceReq) (*mgmt.VolumeReply, error) {
	v, err := vs.current(ctx, q.Name)
	if err != nil {
		return nil, err
	}
	q.Brick = brickName(q.Brick)
	i := v.BrickCalled(q.Brick)
	command := "reset-brick"
	if q.What == "replace" {
		command = "replace-brick"
	}
	switch {
	case i < 0:
		return nil, mgmt.Errorf("brick: %s does not exist in volume: %s", q.Brick, v.Name)
	case v.Replica < 2:
		return nil, mgmt.Errorf("%s is not permitted on distribute only volumes. Please use add-brick and "+
			"remove-brick operations instead.", command)
	case v.Status != store.Started:
		return nil, mgmt.Errorf("volume: %s is not started", v.Name)
	}
	c := vs.beginChange(v)
	defer c.end(ctx)
	var warning string
	switch {
	case q.What == "replace" && !vs.IsOffline(ctx, v, v.Bricks[i]):
		warning, err = vs.moveOnRequest(ctx, v, i, q)
	case q.What == "replace":
		warning, err = c.replace(ctx, i, q)
	case q.What == "start":
		err = c.resetStart(ctx, i)
	case q.What == "commit":
		warning, err = c.resetCommit(ctx, i, q)
	default:
		err = mgmt.Errorf("unknown brick operation %q", q.What)
	}
	if err != nil {
		return nil, err
	}
	return &mgmt.VolumeReply{Name: v.Name, ID: v.ID, Warning: warning}, nil
}

// newBrick is the brick that a person wrote as spec. id names its place in the volume.
func (vs *Volumes) newBrick(ctx context.Context, spec, id string, disk uint64) (store.Brick, error) {
	host, dir, err := SplitBrick(spec)
	if err != nil {
		return store.Brick{}, err
	}
	node, ok := vs.pool.HostOfBrick(ctx, host)
	if !ok {
		return store.Brick{}, mgmt.Errorf("Host %s is not in 'Peer in Cluster' state", host)
	}
	return store.Brick{Node: node, Host: host, Path: dir, ID: id, Disk: disk}, nil
}

// mates are the other bricks of the set of brick i.
func mates(v *store.Volume, i int) []store.Brick {
	first := i - i%v.Replica
	return slices.Delete(slices.Clone(v.Bricks[first:first+v.Replica]), i-first, i-first+1)
}

// only is v with no other bricks.
func only(v *store.Volume, bricks ...store.Brick) *store.Volume {
	c := *v
	c.Bricks = bricks
	return &c
}

// replace puts an empty directory in the place of brick i, which is offline. What is on the other bricks is healed into
// it; they know that before any client knows the directory.
func (c *brickChange) replace(ctx context.Context, i int, q *mgmt.ReplaceReq) (warning string, err error) {
	vs, old := c.vs, c.v.Bricks[i]
	b, err := vs.newBrick(ctx, q.New, old.ID, old.Disk+1)
	if err != nil {
		return "", err
	}
	b.Stage = old.Stage
	if err := c.checkReplaceable(ctx, i); err != nil {
		return "", err
	} else if err := vs.endMoveTo(ctx, c.v, i, b); err != nil {
		return "", err
	}
	fresh := only(c.v, b)
	err = vs.prepare(ctx, fresh, &mgmt.PrepareReq{Order: c.token, Force: !q.Strict, Joins: true}, pool.Prevalidation)
	var index uint64
	if err == nil {
		index, err = c.swap(ctx, i, b)
	}
	if err != nil {
		vs.unprepare(fresh, c.token)
		return "", err
	}
	return c.awaitRunning(ctx, index, b.Node), nil
}

// swap stops brick i and makes b the brick in its place.
func (c *brickChange) swap(ctx context.Context, i int, b store.Brick) (index uint64, err error) {
	gone, err := c.hold(ctx, []int{i})
	if err != nil {
		return 0, err
	}
	if err := c.markLost(ctx, i); err != nil {
		return 0, err
	}
	if !c.v.Bricks[i].Waits { // else that is done when it joins
		if err := c.vs.markMissed(ctx, c.v, i, mates(c.v, i), b.ID, false); err != nil {
			return 0, err
		}
	}
	after := slices.Clone(c.v.Bricks)
	// To clients brick i is down until they know b, and they blame it by its ID, which is b's. If
	// its end was not seen, some may still reach it.
	b.Joins, b.Waits = !gone || c.v.Bricks[i].Joins, c.v.Bricks[i].Waits
	after[i] = b
	return c.commit(ctx, after, func(q *store.ChangeBricks) {
		c.useConsent(q, i)
		c.countLoss(q)
		q.Replaced = store.Replaced{Offline: c.dead != nil, Unasked: c.mayHaveOwnData(i)}
		if c.repairs != "" {
			q.Rebuild = &store.Rebuild{To: b.Holder(), From: c.v.Bricks[i].Name(), Reason: c.repairs, Began: time.Now()}
		}
		if !gone {
			q.Graph++
		}
	})
}

// countLoss raises Volume.Losses if the survivor may lack files that those of other sets depend on. Its own files are
// marked as lost, but nothing can mark one that it never got.
func (c *brickChange) countLoss(q *store.ChangeBricks) {
	q.Loses = c.losesAny && len(c.v.Bricks) > c.v.Replica && c.v.Level >= feature.Losses
}

// mayHaveOwnData reports whether brick i is offline, and may have data that the others lack.
func (c *brickChange) mayHaveOwnData(i int) bool {
	v := c.v
	// The unfinished target of a repair always has marks, and checkRepairable has found the others complete. That
	// proves something only if every change takes a majority.
	unfinished := c.repairs != "" && v.RebuildOf(i) != nil
	return c.dead != nil && !v.IsArbiter(i) && !(unfinished && safety.Configured(v, i).NeedsMajority())
}

// resetStart stops brick i until resetCommit.
func (c *brickChange) resetStart(ctx context.Context, i int) error {
	if c.v.Bricks[i].Held == store.HeldReset {
		return nil
	}
	if err := c.checkReplaceable(ctx, i); err != nil {
		return err
	}
	if _, err := c.hold(ctx, []int{i}); err != nil {
		return err
	}
	if err := c.markLost(ctx, i); err != nil {
		return err
	}
	after := slices.Clone(c.v.Bricks)
	after[i].Held = store.HeldReset
	_, err := c.commit(ctx, after, c.countLoss)
	return err
}

// resetCommit starts brick i again, with its directory emptied or, with force, as it is.
func (c *brickChange) resetCommit(ctx context.Context, i int, q *mgmt.ReplaceReq) (warning string, err error) {
	vs, old := c.vs, c.v.Bricks[i]
	b, err := vs.newBrick(ctx, q.New, old.ID, old.Disk+1)
	if err != nil {
		return "", err
	}
	// A new copy that was shown or started too early would cost its set the quorum, or miss changes unnoticed.
	b.Stage, b.Joins, b.Waits, b.Restores = old.Stage, old.Joins, old.Waits, old.Restores
	refused := func(text string) error {
		if n := vs.pool.State().Nodes[old.Node]; old.Node != vs.pool.Self() {
			return mgmt.Errorf(pool.Prevalidation, n.Name(), text)
		}
		return mgmt.Errorf("%s", text)
	}
	switch {
	case old.Held != store.HeldReset:
		return "", refused("Source brick must be stopped. Please use gofs volume reset-brick <volname> <dst-brick> " +
			"start.")
	case b.Node != old.Node || b.Path != old.Path:
		return "", refused("When destination brick is new, please use gofs volume replace-brick <volname> " +
			"<src-brick> <dst-brick> commit force")
	}
	// It may still run where its node was offline when it was stopped.
	gone := &mgmt.AwaitReq{Volume: c.v.Name, Index: vs.pool.Index(), Gone: true, Paths: []string{old.Path}}
	warning, err = vs.await(ctx, []string{old.Node}, gone)
	if err != nil {
		return "", err
	}
	if warning != "" {
		n := vs.pool.State().Nodes[old.Node]
		return "", mgmt.Errorf("Host %s not connected", n.Name())
	}
	fresh := only(c.v, b)
	err = vs.prepare(ctx, fresh, &mgmt.PrepareReq{Order: c.token, Force: q.Force, Joins: true, Same: true,
		Strict: q.Strict}, pool.Prevalidation)
	if err == nil && !b.Waits { // else that is done when it joins
		err = vs.markMissed(ctx, c.v, i, mates(c.v, i), b.ID, false)
	}
	var index uint64
	if err == nil {
		after := slices.Clone(c.v.Bricks)
		after[i] = b
		index, err = c.commit(ctx, after, func(q *store.ChangeBricks) { c.useConsent(q, i) })
	}
	if err != nil {
		vs.unprepare(fresh, c.token)
		return "", err
	}
	return c.awaitRunning(ctx, index, b.Node), nil
}
