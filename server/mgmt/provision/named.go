package provision

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/placement"
	"github.com/gofs/gofs/server/mgmt/planner"
	"github.com/gofs/gofs/server/mgmt/pool"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/xlators/fop"
)

// A volume whose bricks were named by hand may fill their disks, so those have no space that the pool could promise.
// Its first "volume expand" changes that, while the volume is in use and without moving a brick:
//
//  1. The bricks count their files.
//  2. In a copy of the configuration, each disk becomes a device, and each brick gets the least size that it needs.
//  3. If the volume can get from there to the size that was asked for, its bricks grow as far as their disks allow.
//  4. One entry of the log makes that the configuration.
//
// The rest is an ordinary expansion, with new sets or a split. For example, a volume on three disks of 100 GiB is to
// have 130 GiB after a fourth server was added. It first gets 98 GiB, and is then split.

// brickDisks has the filesystems of the bricks that are on no device, by the bricks' names.
type brickDisks map[string]mgmt.BrickDisk

// brickDisks asks the nodes. Below feature.OneKind they may not know the question, and such bricks have no bound.
func (p *Provisioner) brickDisks(ctx context.Context, v *store.Volume) (brickDisks, error) {
	named := slices.DeleteFunc(slices.Clone(v.Bricks), func(b store.Brick) bool { return b.Device != "" })
	if v.Level < feature.OneKind || len(named) == 0 {
		return nil, nil
	}
	nodes := nodesOf(named)
	answers, errs := pool.Each(ctx, p.pool, nodes, diskTime, mgmt.MemberBrickDisks,
		&mgmt.BrickDisksReq{Index: p.pool.Index(), Volume: v.Name})
	if err := p.pool.FirstRefusal(nodes, errs, pool.Staging); err != nil {
		return nil, err
	}
	disks := brickDisks{}
	for _, b := range named {
		disk, ok := answers[b.Node][b.Path]
		if !ok {
			return nil, mgmt.Errorf("The bricks of volume %s were changed in the meantime; try again", v.Name)
		}
		disks[b.Name()] = disk
	}
	return disks, nil
}

// giveSize takes these steps for v, and returns the size that q asks for.
func (p *Provisioner) giveSize(
	ctx context.Context, v *store.Volume, disks brickDisks, q *mgmt.ExpandReq) (size uint64, _ error) {

	if v.Level < feature.OneKind {
		return 0, mgmt.BadRequest("Volume %s has no size, and can get one from feature level %v on; see gofs pool "+
			"level, or add bricks", v.Name, feature.OneKind)
	} else if err := checkAtRest(p.pool.State(), v); err != nil {
		return 0, mgmt.Errorf("Volume %s cannot get a size now: %v", v.Name, err)
	}
	used, err := p.volumes.Count(ctx, v)
	if err != nil {
		return 0, mgmt.Errorf("Volume %s can get a size only once all bricks have counted their files: %v", v.Name, err)
	}
	first := newFirstSize(v, disks, used)
	if err := first.try(p.pool.State(), p.survey(ctx, false)); err != nil {
		return 0, err
	}
	if size, err = p.sizeAskedFor(ctx, first, q); err != nil {
		return 0, err
	}
	if err := cmp.Or(first.spreadFor(size), ctx.Err()); err != nil {
		return 0, err
	}
	if err := p.claimBeside(ctx, first); err != nil {
		return 0, err
	}
	index, err := p.pool.Commit(ctx, &store.Command{SetSize: &first.SetSize})
	if err != nil {
		return 0, err
	}
	return size, p.pool.Await(ctx, index)
}

// sizeAskedFor reads q for a volume that has no size yet. What its disks hold counts as its present size, so only a
// number can make it smaller than that.
func (p *Provisioner) sizeAskedFor(ctx context.Context, first *firstSize, q *mgmt.ExpandReq) (uint64, error) {
	full := first.spread(placement.MostSize)
	if q.Max {
		return p.largestIn(ctx, func([]mgmt.Device) *space { return full })
	}
	return cmp.Or(q.Size, placement.SizeOf(full.rule, full.bricks)+q.By), nil
}

// claimBeside has the nodes make the new devices, and enters what they have made.
func (p *Provisioner) claimBeside(ctx context.Context, first *firstSize) error {
	for _, d := range first.Devices {
		nodes := []string{d.Node}
		claims, errs := pool.Each(ctx, p.pool, nodes, diskTime, mgmt.MemberClaimDevice,
			&mgmt.ClaimReq{Index: p.pool.Index(), Path: d.Dir, Beside: true})
		if err := p.pool.FirstRefusal(nodes, errs, pool.Staging); err != nil {
			return err
		}
		c := claims[d.Node]
		for i := range first.Places {
			if first.Places[i].Device == d.ID {
				first.Places[i].Device = c.ID
			}
		}
		d.ID, d.Path, d.Dir = c.ID, c.Dir, c.Dir
	}
	return nil
}

// A firstSize is a store.SetSize in the making. Until claimBeside, a new device has a brick's path as its Dir.
type firstSize struct {
	store.SetSize
	disks   brickDisks
	surveys map[string]mgmt.Survey // of the new devices
	least   *space                 // the volume with the least sizes, after try
}

// newFirstSize puts each brick of v on a device, with the least size for the bytes that it has used.
func newFirstSize(v *store.Volume, disks brickDisks, used []uint64) *firstSize {
	f := &firstSize{disks: disks, surveys: map[string]mgmt.Survey{}, SetSize: store.SetSize{VolumeID: v.ID,
		Before: v.Bricks, Found: map[string]uint64{}, Created: time.Now().UTC().Format(time.RFC3339)}}
	made := map[string]*store.Device{} // by node and filesystem
	for i, size := range placement.Least(planner.RuleOf(v), used) {
		b, disk := v.Bricks[i], disks[v.Bricks[i].Name()]
		place := store.Brick{Device: b.Device, Size: size}
		switch key := fmt.Sprint(b.Node, disk.Filesystem); {
		case b.Device != "", v.IsArbiter(i) && !holdsArbiter(disk, disks, v.SetOf(i)):
		case disk.Device != "":
			place.Device, place.Named = disk.Device, true
			f.Found[disk.Device] += used[i]
		case disk.MayBeDevice:
			made[key] = cmp.Or(made[key], &store.Device{ID: fop.NewGFID().String(), Node: b.Node, Host: b.Host,
				Dir: b.Path, Size: disk.Available, Total: disk.Total})
			d := made[key]
			if !slices.Contains(f.Devices, d) {
				f.Devices = append(f.Devices, d)
				f.surveys[d.ID] = mgmt.Survey{Available: disk.Available, Filesystem: disk.Filesystem}
			}
			place.Device, place.Named, d.Size = d.ID, true, d.Size+used[i]
		}
		f.Places = append(f.Places, place)
	}
	return f
}

// holdsArbiter reports whether a disk has what the pool would promise the arbiter of a full set. A smaller one does for
// large files, and must not keep the set from filling its other disks.
func holdsArbiter(disk mgmt.BrickDisk, disks brickDisks, set []store.Brick) bool {
	return disk.Available >= max(disks[set[0].Name()].Total, disks[set[1].Name()].Total)/placement.ArbiterShare
}

// try applies f to a copy of s, and keeps the volume as it is there.
func (f *firstSize) try(s *store.State, surveys map[string]mgmt.Survey) error {
	next, err := s.Apply(&store.Command{SetSize: &f.SetSize})
	if err != nil {
		return mgmt.Errorf("%v", err)
	}
	for id, survey := range f.surveys {
		surveys[id] = survey
	}
	f.least = newSpace(next, next.VolumeWithID(f.VolumeID), describeDevices(next, surveys), f.disks)
	return nil
}

// spread returns the volume once its bricks have grown towards size bytes where they are.
func (f *firstSize) spread(size uint64) *space {
	sp := *f.least
	sp.bricks = placement.Spread(sp.devices, sp.rule, sp.bricks, size)
	sp.devices = placement.After(sp.devices, f.least.bricks, sp.bricks)
	return &sp
}

// spreadFor gives the bricks their sizes, unless the volume cannot have size bytes.
func (f *firstSize) spreadFor(size uint64) error {
	if least := placement.SizeOf(f.least.rule, f.least.bricks); size < least {
		return mgmt.BadRequest("Volume %s needs a size of at least %s for the files that it has", f.least.volume.Name,
			mgmt.FormatSize(least))
	}
	sp := f.spread(size)
	for i, b := range sp.bricks {
		f.Places[i].Size = b.Size
	}
	_, err := sp.reachable(size)
	return err
}
