package provision

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/placement"
	"github.com/gofs/gofs/server/mgmt/planner"
	"github.com/gofs/gofs/server/mgmt/snapshots"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/xlators/fop"
)

func (p *Provisioner) cloneVolume(ctx context.Context, q *mgmt.CloneReq) (*mgmt.Volume, error) {
	return p.clone(ctx, q, nil)
}

func (p *Provisioner) cloneSnapshot(ctx context.Context, q *mgmt.CloneReq) (*mgmt.Volume, error) {
	if err := p.pool.CatchUp(ctx); err != nil {
		return nil, err
	}
	source, n, err := snapshots.Find(p.pool.State(), q.Source)
	if err != nil {
		return nil, err
	}
	ofVolume := *q
	ofVolume.Source = source.Name
	return p.clone(ctx, &ofVolume, n)
}

// clone creates a volume from a snapshot of q.Source, or from its present state if n is nil. A clone that is to be
// larger than its source is expanded when it exists.
func (p *Provisioner) clone(ctx context.Context, q *mgmt.CloneReq, n *store.Snapshot) (*mgmt.Volume, error) {
	var source, v *store.Volume
	plan := func(s *store.State, devices []mgmt.Device) (_ *store.Reservation, err error) {
		if old := s.Volumes[q.Name]; old != nil && n != nil {
			return nil, exists(q.Name)
		} else if old != nil {
			return nil, checkSameClone(old, q)
		}
		if source = s.Volumes[q.Source]; source == nil {
			return nil, noVolume(q.Source)
		}
		if err := checkClone(source, devices, q.Size); err != nil {
			return nil, err
		}
		if v, err = defineClone(ctx, s, source, q); err != nil {
			return nil, err
		}
		return &store.Reservation{VolumeID: v.ID, Bricks: v.Bricks, Source: source.ID}, nil
	}
	var postHooks func()
	err := p.withSpace(ctx, q.Name, plan, func(r *store.Reservation) (err error) {
		if err := p.copyBricks(ctx, source, n, v, r); err != nil {
			return err
		}
		postHooks, err = p.commitNew(ctx, v)
		return err
	})
	if postHooks != nil {
		defer postHooks()
	}
	if err == nil && q.Size > 0 {
		_, err = p.expand(ctx, &mgmt.ExpandReq{Name: q.Name, Size: q.Size})
	}
	if err != nil {
		return nil, err
	}
	return p.serving(ctx, q.Name)
}

// checkSameClone refuses a volume that an earlier request like q has not made.
func checkSameClone(old *store.Volume, q *mgmt.CloneReq) error {
	if old.Provision == nil || q.Source == "" || old.Provision.Source != q.Source || q.ID != "" && q.ID != old.ID ||
		q.Size != 0 && q.Size != old.Provision.CloneSize {
		return exists(q.Name)
	}
	return nil
}

// checkClone refuses a source whose bricks cannot be copied beside themselves, and then grow to size.
func checkClone(source *store.Volume, devices []mgmt.Device, size uint64) error {
	switch {
	case slices.ContainsFunc(source.Bricks, func(b store.Brick) bool { return b.Stage != store.Settled || !b.Runs() }):
		return mgmt.Errorf("The bricks of volume %s are being changed; wait for that to finish", source.Name)
	case source.Split != nil:
		return mgmt.Errorf("%v", source.CheckNotSplitting())
	case source.Provision == nil && size != 0:
		return mgmt.BadRequest("Volume %s has no size, so its clone cannot have one", source.Name)
	case source.Provision == nil:
		return nil
	}
	if size != 0 && (size < source.Size() || size > placement.MostSize) {
		return mgmt.BadRequest("a clone of %s needs a size of at least %s, not %s",
			source.Name, mgmt.FormatSize(source.Size()),
			mgmt.FormatSize(size))
	}
	for _, b := range source.Bricks {
		i := slices.IndexFunc(devices, func(d mgmt.Device) bool { return d.ID == b.Device })
		if i < 0 {
			return mgmt.BadRequest("Brick %s was specified manually, so there is no device to clone it on", b.Name())
		}
		switch d := &devices[i]; {
		case d.Problem != "":
			return mgmt.Errorf("A clone needs all bricks of volume %s, but %s", source.Name, d.Problem)
		case d.Free < b.Size || d.State != mgmt.Enabled:
			return &mgmt.Error{Code: mgmt.CodeNoSpace, Message: fmt.Sprintf("No space: the clone needs %s on device "+
				"%s:%s, which is %s and has %s free", mgmt.FormatSize(b.Size), d.Host, d.Path, d.State,
				mgmt.FormatSize(d.Free))}
		default:
			d.Free -= b.Size
		}
	}
	more := max(size, source.Size()) - source.Size()
	_, _, err := placement.Grow(devices, planner.RuleOf(source), spaceOf(source.Bricks), more)
	return err
}

// defineClone makes a volume like source. Its bricks and sets keep their numbers, since marks on the disks name them.
func defineClone(ctx context.Context, s *store.State, source *store.Volume, q *mgmt.CloneReq) (*store.Volume, error) {
	v, err := newVolume(s.Level, q.Name, q.ID,
		mgmt.Placement{Replica: source.Replica, Arbiter: source.Arbiter, Redundancy: source.Redundancy})
	if err != nil {
		return nil, err
	}
	if q.Unstarted {
		v.Status = store.Created
	}
	if v.Sets, v.LastSet = source.Sets, source.LastSet; source.Provision != nil {
		like := *source.Provision
		like.Created, like.Source, like.CloneSize = v.Provision.Created, source.Name, max(q.Size, source.Size())
		like.Named = false // the pool makes all of its bricks
		v.Provision, v.Bricks = &like, newBricks(s, v.Name, spaceOf(source.Bricks)...)
	} else {
		v.Provision = nil
		for _, b := range source.Bricks {
			v.Bricks = append(v.Bricks,
				store.Brick{Node: b.Node, Host: b.Host, Device: b.Device, Size: b.Size,
					Path: newPath(path.Dir(b.Path), v.Name)})
		}
	}
	for i, b := range source.Bricks {
		v.Bricks[i].ID = v.Name + strings.TrimPrefix(b.ID, source.Name)
	}
	for _, id := range source.Gone {
		v.Gone = append(v.Gone, v.Name+strings.TrimPrefix(id, source.Name))
	}
	v.Sharded, v.Trashes, v.Retains, v.Quota = source.Sharded, source.Trashes, source.Retains, source.Quota
	v.Losses = source.Losses
	v.Options = slices.DeleteFunc(slices.Clone(source.Options),
		func(o store.Option) bool { return strings.HasPrefix(o.Key, "user.") })
	return v, setOptions(ctx, v, q.Options)
}

// copyBricks fills the reserved bricks of v from snapshot n of source, or from its present state if n is nil.
func (p *Provisioner) copyBricks(ctx context.Context, source *store.Volume, n *store.Snapshot, v *store.Volume,
	r *store.Reservation) error {
	if err := p.makeBricks(ctx, r, mgmt.MakeReq{Step: mgmt.MakeRoot}); err != nil {
		return err
	}
	switch {
	case n != nil:
	case source.Status == store.Started:
		t, err := p.snapshots.Temporary(ctx, source.Name)
		if err != nil {
			return err
		}
		defer t.Release()
		n = t.Snapshot
	default: // nothing changes, so the bricks are copied as they are, with whatever awaits healing
		n = &store.Snapshot{ID: fop.Present}
		for _, b := range source.Bricks {
			n.Holders = append(n.Holders, b.Holder())
		}
	}
	q := mgmt.MakeReq{Step: mgmt.MakeCopy, Source: source.Name}
	q.Snapshot, _ = json.Marshal(n) // both are plain values
	q.Clone, _ = json.Marshal(v)
	err := source.CheckHeldByQuorum(n)
	if err == nil {
		err = cmp.Or(p.makeBricks(ctx, r, q), p.pool.CatchUp(ctx))
	}
	now := p.pool.State().Volumes[source.Name]
	if err == nil && (now == nil || !slices.Equal(now.Bricks, source.Bricks) || n.ID == fop.Present && now != source) {
		return mgmt.Errorf("Volume %s was changed while it was being copied; try again", source.Name)
	}
	return err
}
