package volumes

import (
	"cmp"
	"context"
	"slices"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/bricks"
	"github.com/gofs/gofs/server/mgmt/hooks"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/server/mgmt/volfiles"
	"github.com/gofs/gofs/volfile/volgen"
)

// removeBricks is volume remove-brick: it lowers the replica count, or removes whole subvolumes (drain.go). The bricks
// that leave keep what they hold.
func (vs *Volumes) removeBricks(ctx context.Context, q *mgmt.RemoveReq) (*mgmt.RemoveReply, error) {
	v, err := vs.current(ctx, q.Name)
	if err != nil {
		return nil, err
	}
	j := vs.pool.State().Rebalance(v.Name)
	if (q.What == "status" || q.What == "stop") && !j.IsDrain() {
		return nil, mgmt.Errorf("remove-brick not started for volume %s.", v.Name)
	}
	leaving, err := indexes(v, q.Bricks)
	if err != nil {
		return nil, err
	}
	stays := func(i int) bool { return !slices.Contains(j.Leaving, v.Bricks[i].ID) }
	if q.What == "status" && leaving != nil && !slices.ContainsFunc(leaving, stays) { // Ansible names just one
		return &mgmt.RemoveReply{VolumeReply: mgmt.VolumeReply{Name: v.Name, ID: v.ID},
			Job: vs.describeJob(ctx, v, j)}, nil
	}
	if err := checkRemoval(v, q, leaving); err != nil {
		return nil, err
	}
	if q.Replica == 0 || q.Replica == v.Replica {
		doomed := checkSnapshots(v, leaving)
		if doomed != nil && (q.What == "commit" || q.What == "force") {
			return nil, doomed
		}
		if q.What == "force" || q.What == "commit" {
			undrained := bricks.Destruction{What: "left without these bricks", Bricks: leaving}
			if err := bricks.CheckNoneRetained(ctx, vs.pool, v, undrained); err != nil {
				return nil, err
			}
		}
		if q.What == "status" || q.What == "stop" {
			return vs.removeSubvolumes(ctx, v, q, leaving)
		}
		var r *mgmt.RemoveReply
		err := hooks.Around(ctx, vs.pool, vs.log, hooks.On(v.Name, hooks.RemoveBrick), func() (err error) {
			r, err = vs.removeSubvolumes(ctx, v, q, leaving)
			return err
		})
		if doomed != nil && err == nil && q.What == "start" {
			r.Warning += "Snapshots are not migrated, so commit will be refused until they have been deleted\n"
		}
		return r, err
	}
	postHooks, err := hooks.Before(ctx, vs.pool, vs.log, hooks.On(v.Name, hooks.RemoveBrick))
	if err != nil {
		return nil, err
	}
	c := vs.beginChange(v)
	warning, err := c.lower(ctx, q.Replica, leaving)
	again := err != nil && c.overtaken(ctx)
	if c.end(ctx); again {
		return vs.removeBricks(ctx, q)
	}
	if err != nil {
		return nil, err
	}
	postHooks()
	return &mgmt.RemoveReply{VolumeReply: mgmt.VolumeReply{Name: v.Name, ID: v.ID, Warning: warning}}, nil
}

// indexes returns where in the volume bricks are, sorted.
func indexes(v *store.Volume, names []string) (out []int, err error) {
	for _, name := range names {
		i := v.BrickCalled(brickName(name))
		if i < 0 {
			return nil, mgmt.Errorf("Incorrect brick %s for volume %s", name, v.Name)
		}
		out = append(out, i)
	}
	slices.Sort(out)
	return slices.Compact(out), nil
}

// checkRemoval refuses what is neither a lower replica count nor whole subvolumes.
func checkRemoval(v *store.Volume, q *mgmt.RemoveReq, leaving []int) error {
	sets := len(v.Bricks) / v.Replica
	perSet := make([]int, sets)
	arbiters := 0
	for _, i := range leaving {
		perSet[i/v.Replica]++
		if v.IsArbiter(i) {
			arbiters++
		}
	}
	lower := q.Replica > 0 && q.Replica < v.Replica
	each := v.Replica - q.Replica
	switch {
	case len(leaving) == 0 || q.Replica < 0:
		return mgmt.BadRequest("specify the bricks to remove; the replica count must be at least 1")
	case len(leaving) == len(v.Bricks):
		return mgmt.Errorf("Deleting all the bricks of the volume is not allowed")
	case q.Replica > 0 && v.Copies() == 1:
		return mgmt.Errorf("replica count (%d) option given for non replicate volume %s", q.Replica, v.Name)
	case q.Replica > v.Replica:
		return mgmt.Errorf("given replica count (%d) option is more than volume %s's replica count (%d)", q.Replica,
			v.Name, v.Replica)
	case v.Redundancy > 0 && len(leaving)%v.Replica != 0:
		return mgmt.Errorf("Remove brick incorrect brick count of %d for disperse %d", len(leaving), v.Replica)
	case !lower && len(leaving)%v.Replica != 0:
		return mgmt.Errorf("Remove brick incorrect brick count of %d for replica %d", len(leaving), v.Replica)
	case !lower && slices.ContainsFunc(perSet, func(n int) bool { return n != 0 && n != v.Replica }):
		return mgmt.Errorf("Bricks not from same subvol for replica")
	case !lower:
		return nil
	case q.What != "force":
		return mgmt.Errorf("Migration of data is not needed when reducing replica count. Use the 'force' option")
	case len(leaving) != sets*each:
		return mgmt.Errorf("need %d(xN) bricks for reducing replica count of the volume from %d to %d", each, v.Replica,
			q.Replica)
	case slices.ContainsFunc(perSet, func(n int) bool { return n != each }):
		return mgmt.Errorf("Bricks not from same subvol for replica")
	case v.Arbiter > 0 && q.Replica == 2 && arbiters != len(leaving):
		return mgmt.Errorf("Remove arbiter brick(s) only when converting from arbiter to replica 2 subvolume.")
	case v.Arbiter > 0 && arbiters != sets:
		return mgmt.Errorf("Removed bricks must contain arbiter when converting to plain distribute.")
	case v.Status != store.Started:
		return mgmt.Errorf(
			"Volume %s must be started, so that its bricks can confirm that a good copy of every file remains", v.Name)
	}
	return checkOptions(v, q.Replica)
}

// checkOptions refuses a replica count with which v's options are not good together.
func checkOptions(v *store.Volume, replica int) error {
	g := volfiles.Definition(v)
	g.Replica = replica
	if err := volgen.CheckTogether(g); err != nil {
		return mgmt.Errorf("%v", err)
	}
	return nil
}

// lower takes bricks out of the sets.
func (c *brickChange) lower(ctx context.Context, replica int, leaving []int) (warning string, err error) {
	// The commit refuses this, too, but then the bricks have been stopped, and have missed changes.
	if err := cmp.Or(c.vs.pool.State().CheckNoJob(c.v), c.v.CheckNotSplitting()); err != nil {
		return "", mgmt.Errorf("%v", err)
	}
	c.lowers = true
	if err := c.checkCopies(ctx, leaving); err != nil {
		return "", err
	}
	gone, err := c.hold(ctx, leaving)
	if err != nil {
		return "", err
	}
	var after []store.Brick
	var names string
	for i, b := range c.v.Bricks {
		if slices.Contains(leaving, i) {
			names += " " + b.Name()
			continue
		}
		after = append(after, b)
	}
	_, err = c.commit(ctx, after, func(q *store.ChangeBricks) {
		q.Replica, q.Arbiter = replica, 0
		c.useConsent(q, leaving...)
		if replica == 1 { // subvolumes get other names, and a client with the old ones cannot follow linkto files
			q.Graph++
		}
	})
	if err == nil && !gone {
		warning = "Some of these bricks may still be running:" + names + "\n"
	}
	return warning, err
}
