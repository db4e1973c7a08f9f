package provision

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/placement"
	"github.com/gofs/gofs/server/mgmt/planner"
	"github.com/gofs/gofs/server/mgmt/pool"
	"github.com/gofs/gofs/server/mgmt/store"
)

// The planner moves the running bricks of a device that is draining, so a drain outlasts its command. Only a person can
// say that an offline brick is not coming back, so the command itself replaces those.

// drainDevice answers mgmt.DeviceDrain.
func (p *Provisioner) drainDevice(ctx context.Context, q *mgmt.NameReq) error {
	d, err := p.device(ctx, q.Name)
	if err != nil {
		return err
	}
	if err := p.label(ctx, d.ID, store.Labels{State: mgmt.Emptying}, mgmt.TagChange{}); err != nil {
		return err
	}
	var refusal error
	for v, b := range bricksOn(p.pool.State(), d.ID) {
		if p.volumes.IsOffline(ctx, v, b) {
			refusal = cmp.Or(refusal, p.replaceOffline(ctx, v.Name, b.Name()))
		}
	}
	if err := p.awaitMoved(ctx, d, refusal); err != nil {
		return err
	}
	// The node removes each old brick when the new one serves. A disk that is lost or hangs is not waited for.
	for ctx.Err() == nil && slices.ContainsFunc(p.pool.State().Discards, awaitedOn(d.ID)) {
		if survey, ok := p.survey(ctx, false)[d.ID]; !ok || survey.Problem != "" {
			break
		}
		p.pool.AwaitCleared(ctx, awaitedOn(d.ID))
	}
	if now := p.pool.State().Devices[d.ID]; ctx.Err() != nil || now == nil || now.State != mgmt.Emptying {
		return ctx.Err()
	}
	return p.label(ctx, d.ID, store.Labels{State: mgmt.Drained}, mgmt.TagChange{})
}

// awaitedOn chooses the discards that have to be gone before a device counts as drained.
func awaitedOn(device string) func(store.Discard) bool {
	return func(x store.Discard) bool { return x.Device == device && !x.Replaced.Offline }
}

// finishDrains marks the devices that have become empty.
func (p *Provisioner) finishDrains(ctx context.Context) {
	s := p.pool.State()
	for _, d := range s.Devices {
		if d.State == mgmt.Emptying && s.Uses()[d.ID].Bricks == 0 && !slices.ContainsFunc(s.Discards, awaitedOn(d.ID)) {
			_ = p.label(ctx, d.ID, store.Labels{State: mgmt.Drained}, mgmt.TagChange{}) // or after the next plan
		}
	}
}

func bricksOn(s *store.State, device string) func(yield func(*store.Volume, store.Brick) bool) {
	return func(yield func(*store.Volume, store.Brick) bool) {
		for _, name := range s.Names() {
			for _, b := range s.Volumes[name].Bricks {
				if b.Device == device && !yield(s.Volumes[name], b) {
					return
				}
			}
		}
	}
}

// awaitMoved waits until a device has no bricks, or says why they are not moving. refusal is why an offline one was not
// replaced, or nil.
func (p *Provisioner) awaitMoved(ctx context.Context, d *store.Device, refusal error) error {
	empty := func(s *store.State) bool { return s.Uses()[d.ID].Bricks == 0 }
	// The first look has the leader begin at once. The last plan will do afterwards, unless it says that all is stuck.
	for fresh := true; !empty(p.pool.State()); {
		if now := p.pool.State().Devices[d.ID]; now == nil || now.State != mgmt.Emptying {
			return mgmt.Errorf("The drain of device %s was cancelled", d.Name())
		}
		plan, _ := pool.AtLeader(ctx, p.pool, time.Minute, mgmt.MemberPlan, &mgmt.HealthReq{Fresh: fresh})
		s := p.pool.State()
		why := whyStuck(s, d.ID, plan)
		if why != "" && fresh {
			return stuck(d, s.Uses()[d.ID].Bricks, why, refusal)
		}
		fresh = why != ""
		soon, cancel := context.WithTimeout(ctx, 2*time.Second)
		_, _ = p.pool.AwaitState(soon, empty)
		if cancel(); ctx.Err() != nil {
			return ctx.Err()
		}
	}
	return nil
}

// stuck is the error of a drain that cannot go on now. refusal is as for awaitMoved.
func stuck(d *store.Device, bricks int, why string, refusal error) error {
	const remain = "%d brick(s) remain on device %s: %v. "
	if refusal != nil {
		return mgmt.Errorf(remain+"Then drain the device again, or the pool replaces an offline brick only if and "+
			"when gofs pool plan says so", bricks, d.Name(), refusal)
	}
	return mgmt.Errorf(remain+"The pool goes on trying; gofs device disable or enable ends that", bricks, d.Name(), why)
}

// whyStuck returns "" unless the plan has a move for each brick of a device, and none of them can begin.
func whyStuck(s *store.State, device string, plan []mgmt.PlanItem) (why string) {
	for _, b := range bricksOn(s, device) {
		k := slices.IndexFunc(plan, func(m mgmt.PlanItem) bool { return m.Brick == b.Name() })
		if k < 0 || plan[k].State != mgmt.ItemBlocked && plan[k].State != mgmt.ItemDelayed {
			return ""
		}
		why = cmp.Or(why, strings.TrimSuffix(plan[k].Waiting, ".")+" (volume "+plan[k].Volume+")")
	}
	return why
}

// replaceOffline replaces a brick by an empty one on another device, which healing fills.
func (p *Provisioner) replaceOffline(ctx context.Context, volume, brick string) error {
	plan := func(s *store.State, devices []mgmt.Device) (*store.Reservation, error) {
		v := s.Volumes[volume]
		if v == nil || v.BrickCalled(brick) < 0 {
			return nil, nil
		}
		if v.Replica == 1 {
			return nil, mgmt.Errorf("volume %s has no other copy to heal a new brick from", volume)
		}
		i := v.BrickCalled(brick)
		d, err := placement.Replace(devices, planner.Replacement(s, v, i))
		if err != nil {
			return nil, err
		}
		return &store.Reservation{VolumeID: v.ID, Before: v.Bricks,
			Bricks: newBricks(s, volume, placement.Brick{Device: d.ID, Size: v.Bricks[i].Size})}, nil
	}
	return p.withSpace(ctx, volume, plan, func(r *store.Reservation) error {
		if err := p.makeBricks(ctx, r, mgmt.MakeReq{Step: mgmt.MakeRoot}); err != nil {
			return err
		}
		_, err := mgmt.VolumeReplaceBrick.Here(ctx, p.routes,
			&mgmt.ReplaceReq{Name: volume, What: "replace", Brick: brick, New: r.Bricks[0].Name(), Force: true})
		return err
	})
}
