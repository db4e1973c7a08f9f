package provision

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/placement"
	"github.com/gofs/gofs/server/mgmt/store"
)

// clone answers mgmt.VolumeClone. A clone that is to be larger than its source is expanded when it exists.
func (p *Provisioner) clone(ctx context.Context, q *mgmt.CloneReq) (*mgmt.Volume, error) {
	var source, v *store.Volume
	plan := func(s *store.State, devices []mgmt.Device) (_ *store.Reservation, err error) {
		if old := s.Volumes[q.Name]; old != nil {
			return nil, checkSameClone(old, q)
		}
		if source, err = provisioned(s, q.Source); err != nil {
			return nil, err
		}
		if err := checkClone(source, devices, q.Size); err != nil {
			return nil, err
		}
		if v, err = defineClone(ctx, s, source, q); err != nil {
			return nil, err
		}
		return &store.Reservation{VolumeID: v.ID, Bricks: v.Bricks}, nil
	}
	err := p.withRoom(ctx, q.Name, plan, func(r *store.Reservation) error {
		if err := p.copyBricks(ctx, source, r); err != nil {
			return err
		}
		_, err := p.pool.Commit(ctx, &store.Command{CreateVolume: v})
		return err
	})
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
		case b.Stage != store.Settled || !b.Runs():
			return mgmt.Errorf("The bricks of volume %s are being changed; wait for that to finish", source.Name)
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
	_, _, err := placement.Grow(devices, ruleOf(source), roomOf(source.Bricks), more)
	return err
}

// defineClone makes a volume like source. Its bricks and sets keep their numbers, since marks on the disks name them.
func defineClone(ctx context.Context, s *store.State, source *store.Volume, q *mgmt.CloneReq) (*store.Volume, error) {
	v, err := newVolume(q.Name, q.ID, ruleOf(source))
	if err != nil {
		return nil, err
	}
	if q.Unstarted {
		v.Status = store.Created
	}
	v.Provision.GID, v.Provision.Source = source.Provision.GID, source.Name
	v.Provision.CloneSize = max(q.Size, source.Size())
	v.Sets, v.LastSet, v.Bricks = source.Sets, source.LastSet, newBricks(s, v.Name, roomOf(source.Bricks)...)
	for i, b := range source.Bricks {
		v.Bricks[i].ID = v.Name + strings.TrimPrefix(b.ID, source.Name)
	}
	for _, id := range source.Gone {
		v.Gone = append(v.Gone, v.Name+strings.TrimPrefix(id, source.Name))
	}
	v.Sharded, v.Quota = source.Sharded, source.Quota
	v.Options = slices.DeleteFunc(slices.Clone(source.Options),
		func(o store.Option) bool { return strings.HasPrefix(o.Key, "user.") })
	return v, setOptions(ctx, v, q.Options)
}

// copyBricks fills the reserved bricks with what those of source hold at one moment.
func (p *Provisioner) copyBricks(ctx context.Context, source *store.Volume, r *store.Reservation) error {
	do := func(ctx context.Context, step string) error {
		return p.makeBricks(ctx, r, mgmt.MakeReq{Step: step, Source: source.Name})
	}
	for _, step := range []string{mgmt.MakeRoot, mgmt.MakeDraft} {
		if err := do(ctx, step); err != nil {
			return err
		}
	}
	err := p.volumes.WhileFrozen(ctx, source, func(ctx context.Context) error { return do(ctx, mgmt.MakeCopy) })
	if err != nil {
		return err
	}
	return do(ctx, mgmt.MakeDurable)
}
