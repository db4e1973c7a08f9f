package provision

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/placement"
	"github.com/gofs/gofs/server/mgmt/planner"
	"github.com/gofs/gofs/server/mgmt/store"
)

// expand answers mgmt.VolumeExpand. Unless the volume has to be split, files stay where they are, and new sets get
// those that find no space on the old ones.
func (p *Provisioner) expand(ctx context.Context, q *mgmt.ExpandReq) (*mgmt.Volume, error) {
	if (q.Size == 0) == (q.By == 0) != q.Max || q.Max && q.Size > 0 || max(q.Size, q.By) > placement.MostSize {
		return nil, mgmt.BadRequest("specify either the new size or the amount to add, up to %s",
			mgmt.FormatSize(placement.MostSize))
	}
	if err := p.pool.CatchUp(ctx); err != nil {
		return nil, err
	}
	v := p.pool.State().Volumes[q.Name]
	if v == nil {
		return nil, noVolume(q.Name)
	}
	if err := p.enlarge(ctx, v, q); err != nil {
		return nil, p.mentionFirstSize(v, err)
	}
	p.volumes.AwaitLimits(ctx, q.Name)
	return p.describe(ctx, q.Name)
}

// enlarge gives v the size that q asks for.
func (p *Provisioner) enlarge(ctx context.Context, v *store.Volume, q *mgmt.ExpandReq) error {
	disks, err := p.brickDisks(ctx, v)
	if err != nil {
		return err
	}
	var size uint64
	switch {
	case v.Provision == nil:
		size, err = p.giveSize(ctx, v, disks, q)
	case q.Max:
		size, err = p.largestFor(ctx, v, disks)
	default:
		return p.grow(ctx, q, disks)
	}
	if err != nil {
		return err
	}
	return p.grow(ctx, &mgmt.ExpandReq{Name: q.Name, Size: size}, disks)
}

// mentionFirstSize adds to the error of an expansion that the volume has got a size nevertheless, if it had none.
func (p *Provisioner) mentionFirstSize(before *store.Volume, err error) error {
	now := p.pool.State().Volumes[before.Name]
	if before.Provision != nil || now == nil || now.Provision == nil {
		return err
	}
	return &mgmt.Error{Code: mgmt.ErrorCode(err), Message: fmt.Sprintf("%v. The volume has got its first size, which "+
		"is %s for now", err, mgmt.FormatSize(now.Size()))}
}

// grow raises the size of a volume that has one.
func (p *Provisioner) grow(ctx context.Context, q *mgmt.ExpandReq, disks brickDisks) error {
	var v *store.Volume
	var size uint64
	var target []placement.Brick // set if the volume has to be split
	plan := func(s *store.State, devices []mgmt.Device) (r *store.Reservation, err error) {
		target = nil
		if v, err = provisioned(s, q.Name); err != nil {
			return nil, err
		}
		if size = cmp.Or(q.Size, v.Size()+q.By); size <= v.Size() || v.Split != nil && q.Size == v.Split.Size {
			return nil, nil
		} else if v.Split != nil {
			return nil, v.CheckNotSplitting()
		}
		bricks, err := newSpace(s, v, devices, disks).expanded(size)
		if err != nil {
			return nil, err
		}
		if r = resizing(s, v, bricks); len(r.Shrinkage) > 0 {
			target = bricks
			return nil, &mgmt.Error{Code: mgmt.CodeNoSpace} // withSpace asks again once deleted volumes are gone
		}
		return r, nil
	}
	err := p.withSpace(ctx, q.Name, plan, func(r *store.Reservation) error { return p.addSets(ctx, v, r) })
	if target != nil {
		err = p.beginSplit(ctx, v, target, size)
	}
	if err == nil && size > v.Size() && (target != nil || v.Split != nil) {
		err = p.awaitSplit(ctx, q.Name, size)
	}
	return err
}

// largestFor returns the size that "max" stands for. v has a size, and no bricks if it is new.
func (p *Provisioner) largestFor(ctx context.Context, v *store.Volume, disks brickDisks) (uint64, error) {
	if v.Split != nil {
		return v.Split.Size, nil
	}
	return p.largestIn(ctx, func(devices []mgmt.Device) *space { return newSpace(p.pool.State(), v, devices, disks) })
}

// largestIn is largestFor for the volume that spaceOn returns.
func (p *Provisioner) largestIn(ctx context.Context, spaceOn func([]mgmt.Device) *space) (uint64, error) {
	h, err := p.healthForMax(ctx)
	if err != nil {
		return 0, err
	}
	sp := spaceOn(h.Devices)
	others := planner.Sets(p.pool.State(), h, sp.volume.Name)
	return placement.Max(sp.devices, sp.rule, sp.bricks, sp.reachable, others), nil
}

// healthForMax returns the pool's health, which says how much the volumes without a size hold.
func (p *Provisioner) healthForMax(ctx context.Context) (*mgmt.Health, error) {
	if p.pool.State().Level < feature.OneKind {
		return nil, mgmt.BadRequest("the size max needs feature level %v; give a number, or see gofs pool level",
			feature.OneKind)
	}
	p.pool.AwaitCleared(ctx, func(store.Discard) bool { return true }) // the space of a volume that was just deleted
	h, err := mgmt.PoolHealth.Here(ctx, p.routes, &mgmt.HealthReq{Fresh: true, Passive: true})
	if err != nil {
		return nil, err
	}
	for _, d := range h.Devices {
		if d.Problem != "" && d.State == mgmt.Enabled { // a volume cannot shrink, or be laid out anew
			return nil, mgmt.Errorf("The size max needs all devices, but %s:%s cannot be used: %s. Bring it back, "+
				"disable it, or give a number", d.Host, d.Path, d.Problem)
		}
	}
	return h, nil
}

// A space is a volume that has a size, as package placement sees it.
type space struct {
	volume  *store.Volume
	rule    mgmt.Placement
	bricks  []placement.Brick
	devices []mgmt.Device
}

// newSpace adds a stand-in to devices for each disk with bricks of v that are on no device, so that those do not
// outgrow it. A stand-in takes no other brick.
func newSpace(s *store.State, v *store.Volume, devices []mgmt.Device, disks brickDisks) *space {
	sp := &space{v, planner.RuleOf(v), spaceOf(v.Bricks), slices.Clone(devices)}
	for i, b := range v.Bricks {
		disk, measured := disks[b.Name()]
		if b.Device != "" || !measured {
			continue
		}
		id := fmt.Sprint(b.Node, disk.Filesystem, v.IsArbiter(i))
		at := slices.IndexFunc(sp.devices, func(d mgmt.Device) bool { return d.ID == id })
		if at < 0 {
			at, sp.devices = len(sp.devices), append(sp.devices, mgmt.Device{ID: id, NodeID: b.Node, Host: b.Host,
				Zone: s.NodeLabels[b.Node].Zone, Path: b.Path, State: mgmt.Disabled, Filesystem: disk.Filesystem,
				Size: disk.Total - disk.Total/store.KeptShare})
		}
		d := &sp.devices[at]
		sp.bricks[i].Device, d.Promised = id, d.Promised+b.Size
		if d.Free = min(disk.Available, d.Size-min(d.Size, d.Promised)); v.IsArbiter(i) {
			d.Free = placement.MostSize // its size is only an estimate, and a person has chosen its disk
		}
	}
	return sp
}

// expanded returns the bricks with which the volume has size bytes: its own, and then new ones. It shrinks some only if
// it must.
func (sp *space) expanded(size uint64) ([]placement.Brick, error) {
	var staying []int
	var growing []placement.Brick
	for i, b := range sp.volume.Bricks {
		if !leaves(b) {
			staying, growing = append(staying, i), append(growing, sp.bricks[i])
		}
	}
	bricks := slices.Clone(sp.bricks)
	gains, added, err := placement.Grow(sp.devices, sp.rule, growing, size-min(size, placement.SizeOf(sp.rule, bricks)))
	if err != nil && len(staying) == len(bricks) {
		return placement.Reshape(sp.devices, sp.rule, bricks, size)
	}
	for k, gain := range gains {
		bricks[staying[k]].Size += gain
	}
	return append(bricks, added...), err
}

// reachable is expanded, but fails if that takes a split which the volume would refuse.
func (sp *space) reachable(size uint64) ([]placement.Brick, error) {
	bricks, err := sp.expanded(size)
	for i := range sp.bricks {
		if err == nil && bricks[i].Size < sp.bricks[i].Size {
			return bricks, unsplittable(sp.volume, size, sp.volume.CheckSplittable())
		}
	}
	return bricks, err
}

// resizing returns the reservation that gives v these bricks: its own with other sizes, and then new ones.
func resizing(s *store.State, v *store.Volume, bricks []placement.Brick) *store.Reservation {
	r := &store.Reservation{VolumeID: v.ID, Before: v.Bricks, Bricks: newBricks(s, v.Name, bricks[len(v.Bricks):]...)}
	for i, b := range v.Bricks {
		if was, size := b.Size, bricks[i].Size; size > was {
			b.Size = size - was
			r.Growth = append(r.Growth, b)
		} else if size < was {
			b.Size = was - size
			r.Shrinkage = append(r.Shrinkage, b)
		}
	}
	return r
}

// addSets creates the reserved bricks, and adds them to v.
func (p *Provisioner) addSets(ctx context.Context, v *store.Volume, r *store.Reservation) error {
	if err := p.makeBricks(ctx, r, mgmt.MakeReq{Step: mgmt.MakeRoot, GID: v.Provision.GID}); err != nil {
		return err
	}
	add := &mgmt.AddReq{Name: v.Name, Force: true}
	for _, b := range r.Bricks {
		add.Bricks = append(add.Bricks, b.Name())
	}
	_, err := mgmt.VolumeAddBrick.Here(ctx, p.routes, add)
	return err
}

// leaves tells whether the set of b is being removed. Space that it gained would go with it.
func leaves(b store.Brick) bool { return b.Stage == store.Leaving || b.Stage == store.Going }

// spaceOf returns the devices and sizes of bricks.
func spaceOf(bricks []store.Brick) (out []placement.Brick) {
	for _, b := range bricks {
		out = append(out, placement.Brick{Device: b.Device, Size: b.Size})
	}
	return out
}
