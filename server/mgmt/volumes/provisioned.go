package volumes

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/gofs/gofs/internal/rules/jobkind"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/pool"
	"github.com/gofs/gofs/server/mgmt/store"
)

// What package provision needs of the bricks of a volume.

const (
	// following is how long bricks may take to notice what has just happened: a new size, a mount that has ended.
	following = 2 * time.Second
)

// AwaitServing waits until the bricks of a started volume serve, on the nodes that are connected.
func (vs *Volumes) AwaitServing(ctx context.Context, v *store.Volume) error {
	_, err := vs.await(ctx, vs.nodesOf(v), &mgmt.AwaitReq{Volume: v.Name, Index: vs.pool.Index()})
	return err
}

// awaitBricks asks the bricks of v for their status until check accepts all that answer, or they have had their time.
func (vs *Volumes) awaitBricks(ctx context.Context, v *store.Volume, check func(int, *mgmt.BrickStatus) error) error {
	for end := time.Now().Add(following); ; time.Sleep(admitPause) {
		err := ctx.Err()
		for i, a := range ask(ctx, vs, v, "", mgmt.AskStatus, nil) {
			if a.Err == nil {
				err = cmp.Or(err, check(i, a.Reply))
			}
		}
		if err == nil || time.Now().After(end) {
			return err
		}
	}
}

// AwaitLimits gives the bricks of a volume the time to hear of their sizes.
func (vs *Volumes) AwaitLimits(ctx context.Context, name string) {
	v, err := vs.pool.Volume(name)
	if err == nil {
		err = vs.awaitBricks(ctx, v, func(i int, st *mgmt.BrickStatus) error {
			if st.Limit < v.Limit(i) {
				return fmt.Errorf("brick %s still has its old size limit", st.Path)
			}
			return nil
		})
	}
	if err != nil {
		vs.log.Warn("a new size is not in effect yet", "volume", name, "reason", err)
	}
}

// CheckUnmounted returns an error with code mgmt.CodeInUse if a mount is connected to a brick of v, or may be:
// bricks and mounts go on while daemons are down.
func (vs *Volumes) CheckUnmounted(ctx context.Context, v *store.Volume) error {
	answered := false
	err := vs.awaitBricks(ctx, v, func(_ int, st *mgmt.BrickStatus) error {
		answered = true
		if i := slices.IndexFunc(st.Clients, func(c mgmt.ClientInfo) bool { return c.Mount }); i >= 0 {
			return &mgmt.Error{Code: mgmt.CodeInUse, Message: fmt.Sprintf("Volume %s is mounted by %s; unmount it, or "+
				"stop the volume first", v.Name, st.Clients[i].Addr)}
		}
		return nil
	})
	if err == nil && !answered && v.Status == store.Started {
		return &mgmt.Error{Code: mgmt.CodeInUse, Message: fmt.Sprintf("Volume %s may still be mounted: none of its "+
			"bricks is responding; try again later, or stop the volume first", v.Name)}
	}
	return err
}

// Clones lists the clones that are being made. The total of one is the part of the node that will take longest.
func (vs *Volumes) Clones(ctx context.Context) []mgmt.Job {
	out, reserved := []mgmt.Job{}, vs.pool.State().Reservations
	for _, name := range slices.Sorted(maps.Keys(reserved)) {
		r := reserved[name]
		nodes := vs.nodesOf(&store.Volume{Bricks: r.Bricks})
		parts, _ := pool.Each(ctx, vs.pool, nodes, pool.Attempt, mgmt.MemberClone, &mgmt.NameReq{Name: r.Order})
		j := mgmt.Job{Volume: name, ID: r.Order, Kind: jobkind.Clone}
		for _, node := range nodes {
			if p := parts[node]; p.State != "" && p.Left >= j.Total.Left {
				j.State, j.Total.JobProgress = p.State, p
			}
		}
		if j.State != "" {
			out = append(out, j)
		}
	}
	return out
}
