package snapshots

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/protocol/snap"
	"github.com/gofs/gofs/server/mgmt/bricks"
	"github.com/gofs/gofs/server/mgmt/pool"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/server/mgmt/volfiles"
	"github.com/gofs/gofs/volfile/volgen"
)

// longWork is how long a node that still answers may take for its bricks.
const longWork = 24 * time.Hour

func (ss *Snapshots) restore(ctx context.Context, q *mgmt.VolumeReq) (*mgmt.SnapshotReply, error) {
	v, n, err := ss.find(ctx, q.Name)
	if err != nil {
		return nil, err
	}
	c := &store.Command{ChangeSnapshot: &store.ChangeSnapshot{VolumeID: v.ID, ID: n.ID, Restore: true,
		Force: q.Force}}
	if err := ss.pool.State().Check(c); err != nil {
		return nil, err
	}
	if !v.IsSecondary() { // whose files are its primary's
		undone := bricks.Destruction{What: "restored (but its snapshot can be cloned)", EvenRelaxed: true}
		if err := bricks.CheckNoneRetained(ctx, ss.pool, v, undone); err != nil {
			return nil, err
		}
	}
	nodes := nodesOf(v)
	order := &mgmt.RestoreReq{Index: ss.pool.Index(), Volume: v.Name, ID: n.ID, Force: q.Force}
	_, errs := pool.Each(ctx, ss.pool, nodes, longWork, mgmt.MemberCheckRestore, order)
	if err := ss.pool.FirstRefusal(nodes, errs.Reached(), pool.Staging); err != nil {
		return nil, mgmt.Errorf("%v. Nothing was restored; if a disk has failed, start the volume with force and "+
			"replace that brick first", err)
	}
	// The bricks of a node that is cut off may still be running. They must not be a quorum, nor have the only copy.
	checked := &store.Snapshot{}
	for _, b := range v.Bricks {
		if errs[b.Node] == nil && n.Holds(b) {
			checked.Holders = append(checked.Holders, b.Holder())
		}
	}
	for set := range v.BrickSets() {
		if n.Covers(set) && (!v.Readable(checked, set) || store.CouldOutvote(checked.Lacking(set), set)) {
			return nil, mgmt.Errorf("Too few nodes with the snapshot are connected in the set of %s", set[0].Name())
		}
	}
	r := &mgmt.SnapshotReply{Snapshot: describe(v, n)}
	if len(v.Quota.Dirs) > 0 {
		r.Warning = fmt.Sprintf("Quota limits were not restored, and those of newer directories no longer apply; "+
			"check them with gofs volume quota %s list\n", v.Name)
	}
	return ss.sendBack(ctx, v, c, r)
}

// cancelRestore takes a volume back to the state from before its restore, whether or not that has succeeded.
func (ss *Snapshots) cancelRestore(ctx context.Context, q *mgmt.VolumeReq) (*mgmt.SnapshotReply, error) {
	v, err := ss.current(ctx, q.Name)
	if err != nil {
		return nil, err
	}
	c := &store.Command{ChangeSnapshot: &store.ChangeSnapshot{VolumeID: v.ID, CancelRestore: true}}
	return ss.sendBack(ctx, v, c, &mgmt.SnapshotReply{Snapshot: mgmt.Snapshot{Volume: v.Name, VolumeID: v.ID}})
}

func nodesOf(v *store.Volume) (nodes []string) {
	for _, b := range v.Bricks {
		if !slices.Contains(nodes, b.Node) {
			nodes = append(nodes, b.Node)
		}
	}
	return nodes
}

// sendBack commits a restore or its cancellation, waits for the bricks to follow, and adds its warnings to r.
func (ss *Snapshots) sendBack(ctx context.Context, v *store.Volume, c *store.Command,
	r *mgmt.SnapshotReply) (*mgmt.SnapshotReply, error) {
	index, err := ss.pool.Commit(ctx, c)
	if err != nil {
		return nil, err
	}
	nodes := nodesOf(v)
	_, errs := pool.Each(ctx, ss.pool, nodes, longWork, mgmt.MemberRestore,
		&mgmt.RestoreReq{Index: index, Volume: v.Name})
	for _, node := range nodes {
		if errors.Is(errs[node], mgmt.ErrConnection) {
			r.Warning += ss.pool.NameOf(node) + " is not connected; its bricks will be restored before they start\n"
		}
	}
	if err := ss.pool.FirstRefusal(nodes, errs.Reached(), pool.Committing); err != nil {
		if c.ChangeSnapshot.Restore && !c.ChangeSnapshot.Force {
			return nil, mgmt.Errorf("%v. Its daemon keeps trying. To go back to the state before the restore "+
				"instead, run: gofs snapshot restore volume %s cancel", err, v.Name)
		}
		return nil, mgmt.Errorf("%v; the brick stays offline, and its daemon keeps trying", err)
	}
	return r, ss.pool.CatchUp(ctx)
}

// TaskFor returns the task that gives brick i of volume to the state that brick i of from had in a snapshot. A brick
// that lacks the snapshot starts out empty, and is healed from the others.
func TaskFor(kind snap.TaskKind, from *store.Volume, n *store.Snapshot, to *store.Volume, i int) *snap.Task {
	t := &snap.Task{Kind: kind, Volfile: volgen.BrickGraph(volfiles.Definition(to), i).String()}
	if n.Holds(from.Bricks[i]) {
		t.ID = n.ID
		for _, b := range n.Lacking(from.SetOf(i)) {
			t.Blame = append(t.Blame, to.Bricks[slices.Index(from.Bricks, b)].ID)
		}
	}
	return t
}

func (ss *Snapshots) checkRestoreHere(ctx context.Context, q *mgmt.RestoreReq) error {
	v, err := ss.volumeAt(ctx, q)
	if err != nil {
		return err
	}
	n := v.Snapshot(q.ID)
	if n == nil || v.Status == store.Started {
		return mgmt.Errorf("Volume %s was changed in the meantime", v.Name)
	}
	return ss.onOwnBricks(v, func(i int, b store.Brick) error {
		if !n.Holds(b) {
			return nil
		}
		t := TaskFor(snap.CheckRestore, v, n, v, i)
		// A check deletes the layers that it is not told of, and a cancellation may still need one.
		t.Undo, t.Force = cmp.Or(v.Undo, b.Restores), q.Force
		return ss.bricks.RunTask(ctx, t, nil, nil)
	})
}

func (ss *Snapshots) volumeAt(ctx context.Context, q *mgmt.RestoreReq) (*store.Volume, error) {
	if err := ss.pool.Await(ctx, q.Index); err != nil {
		return nil, err
	}
	return ss.pool.Volume(q.Volume)
}

// onOwnBricks calls f for this node's bricks of v, all at once.
func (ss *Snapshots) onOwnBricks(v *store.Volume, f func(int, store.Brick) error) error {
	errs := make([]error, len(v.Bricks))
	inParallel(v.Bricks, func(i int, b store.Brick) {
		if b.Node != ss.pool.Self() {
			return
		}
		if err := f(i, b); err != nil {
			errs[i] = fmt.Errorf("%s: %w", b.Name(), err)
		}
	})
	return cmp.Or(errs...)
}

func (ss *Snapshots) restoreHere(ctx context.Context, q *mgmt.RestoreReq) error {
	v, err := ss.volumeAt(ctx, q)
	if err != nil {
		return err
	}
	return ss.restoreBricks(ctx, v)
}

func (ss *Snapshots) restoreIsDue(v *store.Volume) bool {
	return slices.ContainsFunc(v.Bricks,
		func(b store.Brick) bool { return b.Node == ss.pool.Self() && b.Restores != 0 })
}

func (ss *Snapshots) restoreBricks(ctx context.Context, v *store.Volume) error {
	return ss.onOwnBricks(v, func(_ int, b store.Brick) error {
		lock, _ := ss.restoring.LoadOrStore(b.Path, &sync.Mutex{})
		lock.(*sync.Mutex).Lock()
		defer lock.(*sync.Mutex).Unlock()
		// With an outdated configuration, we could restore a brick a second time after it has served again.
		v, err := ss.current(ctx, v.Name)
		if err != nil {
			return err
		}
		i := v.BrickCalled(b.Name())
		if i < 0 || v.Bricks[i].Restores == 0 {
			return nil
		}
		id := v.Bricks[i].Restores
		t, name := TaskFor(snap.CancelRestore, v, &store.Snapshot{}, v, i), "the state before the restore"
		if t.Undo = id; v.Snapshot(id) != nil {
			t, name = TaskFor(snap.Restore, v, v.Snapshot(id), v, i), v.Snapshot(id).Name
			t.Undo = v.Undo
		}
		if err := ss.restoreWhileWanted(ctx, v, t, i); err != nil {
			return err
		}
		ss.log.Info("restored a brick to a snapshot", "volume", v.Name, "brick", b.Path, "snapshot", name)
		return ss.commit(ctx, v, store.ChangeSnapshot{ID: id, Restored: new(v.Bricks[i].Holder())})
	})
}

// restoreWhileWanted restores brick i, but stops if the configuration no longer asks for that.
func (ss *Snapshots) restoreWhileWanted(ctx context.Context, v *store.Volume, t *snap.Task, i int) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	done := make(chan error)
	go func() { done <- ss.bricks.RunTask(ctx, t, nil, nil) }()
	for {
		changed := ss.pool.Changed()
		b, _ := ss.pool.State().BrickAt(v.ID, v.Bricks[i].Node, v.Bricks[i].Path)
		if b.Restores != v.Bricks[i].Restores {
			cancel()
		}
		select {
		case <-changed:
		case err := <-done:
			return err
		}
	}
}
