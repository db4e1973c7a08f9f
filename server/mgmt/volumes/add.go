package volumes

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/hooks"
	"github.com/gofs/gofs/server/mgmt/pool"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/volfile/volgen"
)

// addBricks is volume add-brick: it adds subvolumes, or raises the replica count.
func (vs *Volumes) addBricks(ctx context.Context, q *mgmt.AddReq) (*mgmt.VolumeReply, error) {
	if err := vs.pool.CatchUp(ctx); err != nil {
		return nil, err
	}
	v := vs.pool.State().Volumes[q.Name]
	if v == nil {
		return nil, mgmt.Errorf("Unable to get volinfo for volume name %s", q.Name)
	}
	if len(q.Bricks) == 0 {
		return nil, mgmt.BadRequest("specify the bricks to add")
	}
	if q.Arbiter == 1 && q.Replica == 2 { // as in volume create
		q.Replica = 3
	}
	if q.Arbiter != 0 && (q.Arbiter != 1 || q.Replica != 3) {
		return nil, mgmt.BadRequest("an arbiter is the third brick of a replica set; use replica 3 arbiter 1")
	}
	if v.Redundancy > 0 && q.Replica != 0 {
		return nil, mgmt.Errorf("Volume %s is dispersed and has no replica count; add whole sets of %d bricks", v.Name,
			v.Replica)
	}
	more := q.Replica == 0 || q.Replica == v.Replica && q.Arbiter == v.Arbiter
	check := checkRaise
	if more {
		check = checkMore
	}
	if err := check(v, q); err != nil {
		return nil, err
	}
	var added []store.Brick
	for i, spec := range q.Bricks {
		b, err := vs.newBrick(ctx, spec, fmt.Sprintf("%s-client-%d", v.Name, nextClient(v)+i), 0)
		if err != nil {
			return nil, err
		}
		b.Joins = !more
		added = append(added, b)
	}
	sets := &store.Volume{Replica: v.Replica, Redundancy: v.Redundancy, Bricks: added} // those that are new or change
	if !more {
		sets.Replica, sets.Bricks = q.Replica, raised(v, q.Replica, added)
	}
	if err := checkSpread(sets); err != nil && !q.Force {
		return nil, err
	}
	postHooks, err := hooks.Before(ctx, vs.pool, vs.log, hooks.On(v.Name, hooks.AddBrick))
	if err != nil {
		return nil, err
	}
	c := vs.beginChange(v)
	defer c.end(ctx)
	r := &mgmt.VolumeReply{Name: v.Name, ID: v.ID}
	if more {
		r.Note = "Existing directories use the new bricks only after: gofs volume rebalance " + v.Name + " start"
		r.Warning, err = c.addSubvolumes(ctx, q, added)
	} else {
		r.Warning, err = c.add(ctx, q, added, sets.Bricks)
	}
	if err != nil {
		return nil, err
	}
	postHooks()
	return r, nil
}

// checkMore refuses bricks that are no whole subvolumes.
func checkMore(v *store.Volume, q *mgmt.AddReq) error {
	if len(q.Bricks)%v.Replica != 0 {
		return mgmt.Errorf("Incorrect number of bricks supplied %d with count %d", len(q.Bricks), v.Replica)
	}
	return nil
}

// addSubvolumes adds whole subvolumes. Files come there with a rebalance, and with new directories.
func (c *brickChange) addSubvolumes(ctx context.Context, q *mgmt.AddReq, added []store.Brick) (warning string,
	err error) {
	vs, v, fresh := c.vs, c.v, only(c.v, added...)
	err = vs.prepare(ctx, fresh, &mgmt.PrepareReq{Order: c.token, Force: q.Force, Empty: true}, pool.Prevalidation)
	var index uint64
	if err == nil {
		for i := range added {
			added[i].Stage = store.Starting
		}
		index, err = c.commit(ctx, slices.Concat(v.Bricks, added), func(q *store.ChangeBricks) {
			for k := 0; k < len(added)/v.Replica && len(v.Sets) > 0; k++ {
				q.Sets = append(slices.Clone(q.Sets), v.LastSet+1+k)
			}
		})
	}
	if err != nil {
		vs.unprepare(fresh, c.token)
		return "", err
	}
	if v.Status == store.Started {
		warning = c.awaitRunning(ctx, index, vs.nodesOf(fresh)...)
	}
	if why := vs.awaitSettled(ctx, v.Name); why != "" {
		warning += why + "\n"
	} else {
		vs.awaitClients(ctx, v.Name)
	}
	return warning, nil
}

// nextClient is the number of the next brick that a volume gets: one more than the highest that
// it ever had. GlusterFS gives the highest ones again after bricks were removed.
func nextClient(v *store.Volume) int {
	ids := slices.Clone(v.Gone)
	for _, b := range v.Bricks {
		ids = append(ids, b.ID)
	}
	next := 0
	for _, id := range ids {
		if n, err := strconv.Atoi(id[strings.LastIndexByte(id, '-')+1:]); err == nil {
			next = max(next, n+1)
		}
	}
	return next
}

// raised is the list of bricks with added in the sets, behind what each has. The first set gets all its new bricks
// first, as in GlusterFS.
func raised(v *store.Volume, replica int, added []store.Brick) (out []store.Brick) {
	more := replica - v.Replica
	for k := range len(v.Bricks) / v.Replica {
		out = append(out, v.Bricks[k*v.Replica:(k+1)*v.Replica]...)
		out = append(out, added[k*more:(k+1)*more]...)
	}
	return out
}

// checkRaise refuses what is not a higher replica count.
func checkRaise(v *store.Volume, q *mgmt.AddReq) error {
	needed := len(v.Bricks) / v.Replica * (q.Replica - v.Replica)
	switch {
	case v.Arbiter > 0:
		return mgmt.Errorf("Increasing replica count for arbiter volumes is not supported.")
	case q.Arbiter > 0 && v.Replica == 3:
		return mgmt.Errorf("Cannot convert replica 3 volume to arbiter volume.")
	case q.Replica < v.Replica:
		return mgmt.Errorf("Incorrect replica count (%d) supplied. Volume already has (%d)", q.Replica, v.Replica)
	case len(q.Bricks) != needed && q.Arbiter > 0: // the user may have typed either replica count
		return mgmt.Errorf("Incorrect number of bricks (%d) supplied for two copies and an arbiter. Specify %d.",
			len(q.Bricks), needed)
	case len(q.Bricks) != needed:
		return mgmt.Errorf("Incorrect number of bricks (%d) supplied for replica count (%d). Specify %d.",
			len(q.Bricks), q.Replica, needed)
	case v.Status != store.Started:
		return mgmt.Errorf("Volume must not be in stopped state when replica-count needs to be increased.")
	}
	return checkOptions(v, q.Replica)
}

// add makes after, in which added are new, the bricks of the volume.
func (c *brickChange) add(ctx context.Context, q *mgmt.AddReq, added, after []store.Brick) (warning string, err error) {
	vs := c.vs
	// The commit refuses these, too, but by then the old bricks would blame a new one that never comes.
	if err := cmp.Or(vs.pool.State().CheckNoJob(c.v), c.v.CheckSettled()); err != nil {
		return "", mgmt.Errorf("%v", err)
	}
	fresh := only(c.v, added...)
	if err := c.hideSome(ctx, after, q.Replica); err != nil {
		return "", err
	}
	err = vs.prepare(ctx, fresh, &mgmt.PrepareReq{Order: c.token, Force: q.Force, Joins: true}, pool.Prevalidation)
	for i := 0; err == nil && i < len(after); i++ {
		if !after[i].Joins || after[i].Waits {
			continue
		}
		first := i - i%q.Replica
		set := slices.DeleteFunc(slices.Clone(after[first:first+q.Replica]),
			func(b store.Brick) bool { return b.Joins })
		err = vs.markMissed(ctx, c.v, i/q.Replica*c.v.Replica, set, after[i].ID, true)
	}
	var index uint64
	if err == nil {
		index, err = c.commit(ctx, after, func(change *store.ChangeBricks) {
			change.Replica, change.Arbiter, change.Graph = q.Replica, q.Arbiter, change.Graph+1
			if c.v.Replica == 1 {
				change.Options = replicaOptions(c.v)
			}
		})
	}
	if err != nil {
		vs.unprepare(fresh, c.token)
		return "", err
	}
	return c.awaitRunning(ctx, index, vs.nodesOf(fresh)...) + whichHidden(c.v.Name, after), nil
}

// replicaOptions are those that GlusterFS sets when a volume becomes a replicated one.
func replicaOptions(v *store.Volume) (out []store.Option) {
	const threads = "performance.client-io-threads"
	for _, o := range volgen.Created(2) {
		if _, set := v.Option(threads); o[0] == threads && !set {
			out = append(out, store.Option{Key: o[0], Value: o[1]})
		}
	}
	return out
}
