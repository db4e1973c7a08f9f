package volumes

import (
	"context"
	"encoding/json"
	"errors"
	"slices"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/bricks"
	"github.com/gofs/gofs/server/mgmt/pool"
	"github.com/gofs/gofs/server/mgmt/store"
)

// The steps of commands that are done on the nodes of a volume's bricks, on all at once.

// nodesOf lists the nodes that have bricks of v, this one first.
func (vs *Volumes) nodesOf(v *store.Volume) []string {
	var out []string
	for _, b := range v.Bricks {
		if !slices.Contains(out, b.Node) {
			out = append(out, b.Node)
		}
	}
	if i := slices.Index(out, vs.pool.Self()); i > 0 {
		out = slices.Insert(slices.Delete(out, i, i+1), 0, vs.pool.Self())
	}
	return out
}

// prepare makes and marks the directories of the bricks of v. q says how; its Volume is set here. format is that of
// pool.FirstRefusal.
func (vs *Volumes) prepare(ctx context.Context, v *store.Volume, q *mgmt.PrepareReq, format string) error {
	var err error
	if q.Volume, err = json.Marshal(v); err != nil {
		return err
	}
	nodes := vs.nodesOf(v)
	_, errs := pool.Each(ctx, vs.pool, nodes, bricks.PrepareTime, mgmt.MemberPrepare, q)
	return vs.pool.FirstRefusal(nodes, errs, format)
}

// unprepare takes prepare back, also where it is not known whether it was done.
func (vs *Volumes) unprepare(v *store.Volume, order string) {
	ctx, cancel := context.WithTimeout(context.Background(), bricks.PrepareTime) // also if the caller went away
	defer cancel()
	q := &mgmt.NameReq{Name: order}
	_, errs := pool.Each(ctx, vs.pool, vs.nodesOf(v), bricks.PrepareTime, mgmt.MemberUnprepare, q)
	for id, err := range errs {
		vs.log.Warn("cannot roll back the changes to brick directories", "node", id, "volume", v.Name, "error", err)
	}
}

// spread waits until the nodes of some bricks have heard of the change at index. Else one that has not could refuse the
// next command, which uses a brick again: there it would still be another volume's. A node that is offline is not
// waited for.
func (vs *Volumes) spread(ctx context.Context, index uint64, bs ...store.Brick) {
	nodes := vs.nodesOf(&store.Volume{Bricks: bs})
	pool.Each(ctx, vs.pool, nodes, bricks.PrepareTime, mgmt.MemberAwait, &mgmt.AwaitReq{Index: index})
}

// checkStart refuses if a brick of v cannot be the volume's. Bricks of nodes that are not reached are not checked.
func (vs *Volumes) checkStart(ctx context.Context, v *store.Volume) error {
	nodes, q := vs.nodesOf(v), &mgmt.AwaitReq{Volume: v.Name, Index: vs.pool.Index()}
	_, errs := pool.Each(ctx, vs.pool, nodes, bricks.PrepareTime, mgmt.MemberCheckStart, q)
	return vs.pool.FirstRefusal(nodes, errs.Reached(), pool.Staging)
}

// await waits until the bricks on nodes are as q says. It returns a refusal, and a warning about nodes that are not
// connected.
func (vs *Volumes) await(ctx context.Context, nodes []string, q *mgmt.AwaitReq) (warning string, err error) {
	_, errs := pool.Each(ctx, vs.pool, nodes, bricks.StartTime, mgmt.MemberAwait, q)
	for _, id := range nodes {
		if errors.Is(errs[id], mgmt.ErrConnection) {
			warning += vs.pool.NameOf(id) + " is not connected; its bricks will be updated when it is back online\n"
		}
	}
	return warning, vs.pool.FirstRefusal(nodes, errs.Reached(), pool.Committing)
}

// awaitHere answers mgmt.MemberAwait: it waits for the news, and for this node's bricks of the volume, if one is named.
func (vs *Volumes) awaitHere(ctx context.Context, q *mgmt.AwaitReq) error {
	if q.Timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, q.Timeout)
		defer cancel()
	}
	if err := vs.pool.Await(ctx, q.Index); err != nil {
		return err
	}
	if q.Volume == "" {
		vs.bricks.ForgetUsed()
		return nil
	}
	v, err := vs.pool.Volume(q.Volume)
	if err != nil {
		return err
	}
	vs.bricks.Drive()
	if q.Gone {
		return vs.bricks.AwaitEnded(ctx, v, q.Paths)
	}
	if err := vs.awaitAdmitted(ctx, v.Name); err != nil {
		return err
	}
	if v, err = vs.pool.Volume(q.Volume); err != nil {
		return err
	}
	return vs.bricks.AwaitServing(ctx, v)
}
