package provision

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/bricks"
	"github.com/gofs/gofs/server/mgmt/hooks"
	"github.com/gofs/gofs/server/mgmt/placement"
	"github.com/gofs/gofs/server/mgmt/planner"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/server/mgmt/volumes"
	"github.com/gofs/gofs/xlators/fop"
)

// mostCopies is the highest replica count.
const mostCopies = 8

// CheckRule returns the rule with its defaults.
func CheckRule(rule mgmt.Placement) (mgmt.Placement, error) {
	if rule.Replica = cmp.Or(rule.Replica, 3); rule.Replica < 1 || rule.Replica > mostCopies && rule.Redundancy == 0 {
		return rule, mgmt.BadRequest("a volume must have 1 to %d copies, not %d", mostCopies, rule.Replica)
	}
	if rule.Arbiter != 0 && (rule.Arbiter != 1 || rule.Replica != 3) {
		return rule, mgmt.BadRequest("an arbiter is the third brick of a replica set; use replica 3 arbiter 1")
	}
	return rule, volumes.CheckDispersal(rule.Replica, rule.Arbiter, rule.Redundancy)
}

// CheckSize refuses a size that no volume or device can have.
func CheckSize(size uint64) error {
	if size < placement.LeastSize || size > placement.MostSize {
		return mgmt.BadRequest("the size must be between %s and %s, not %s", mgmt.FormatSize(placement.LeastSize),
			mgmt.FormatSize(placement.MostSize), mgmt.FormatSize(size))
	}
	return nil
}

// provisioned returns the volume with this name, if it has a size.
func provisioned(s *store.State, name string) (*store.Volume, error) {
	v := s.Volumes[name]
	if v == nil {
		return nil, noVolume(name)
	}
	if v.Provision == nil {
		return nil, mgmt.BadRequest("Volume %s has no size: its bricks were specified manually, and must be added, "+
			"copied and deleted manually", name)
	}
	return v, nil
}

func noVolume(name string) error {
	return &mgmt.Error{Code: mgmt.CodeNoVolume, Message: store.NoVolume(name).Error()}
}

func exists(name string) error {
	return &mgmt.Error{Code: mgmt.CodeExists,
		Message: fmt.Sprintf("Volume %s already exists and does not match the request; choose another name", name)}
}

// newVolume is a started volume without bricks. id is "" for a new one. The pool's level decides which options it may
// have.
func newVolume(level feature.Level, name, id string, rule mgmt.Placement) (*store.Volume, error) {
	if err := volumes.CheckName(name); err != nil {
		return nil, mgmt.BadRequest("%v", err)
	}
	if g, err := fop.ParseGFID(id); id != "" && (err != nil || g.String() != id) {
		return nil, mgmt.BadRequest("%q is not a lowercase UUID", id)
	}
	return &store.Volume{Name: name, ID: cmp.Or(id, fop.NewGFID().String()), Status: store.Started, Transport: "tcp",
		Replica: rule.Replica, Arbiter: rule.Arbiter, Redundancy: rule.Redundancy, Level: level,
		Provision: &store.Provision{Tags: rule.Tags, Zones: rule.Zones, StrictZones: rule.StrictZones,
			Created: time.Now().UTC().Format(time.RFC3339)}}, nil
}

// define makes the volume that q asks for, without bricks.
func define(ctx context.Context, level feature.Level, q *mgmt.ProvisionReq) (*store.Volume, error) {
	rule, err := CheckRule(q.Placement)
	if err != nil {
		return nil, err
	} else if q.Max && q.Size != 0 {
		return nil, mgmt.BadRequest("specify either a size or max")
	} else if err := CheckSize(q.Size); err != nil && !q.Max {
		return nil, err
	}
	if q.GID > math.MaxInt32 {
		return nil, mgmt.BadRequest("the gid must not exceed %d", math.MaxInt32)
	}
	v, err := newVolume(level, q.Name, q.ID, rule)
	if err != nil {
		return nil, err
	}
	v.Provision.GID = q.GID
	volumes.SetFirstOptions(v)
	return v, setOptions(ctx, v, q.Options)
}

// setOptions sets options of a volume that is not in the state yet.
func setOptions(ctx context.Context, v *store.Volume, options []mgmt.Option) error {
	checked, err := volumes.CheckSet(ctx, v, options)
	if err != nil {
		return mgmt.BadRequest("%v", err)
	}
	v.SetOptions(checked)
	return nil
}

// create answers mgmt.VolumeProvision.
func (p *Provisioner) create(ctx context.Context, q *mgmt.ProvisionReq) (*mgmt.Volume, error) {
	v, err := define(ctx, p.pool.State().Level, q)
	if err != nil {
		return nil, err
	}
	if q.Max {
		q = new(*q)
		if q.Size, err = p.largestFor(ctx, v, nil); err != nil {
			return nil, err
		}
	}
	var postHooks func()
	err = p.withSpace(ctx, v.Name, creating(v, q), func(r *store.Reservation) (err error) {
		if err := p.makeBricks(ctx, r, mgmt.MakeReq{Step: mgmt.MakeRoot, GID: q.GID}); err != nil {
			return err
		}
		postHooks, err = p.commitNew(ctx, v)
		return err
	})
	if postHooks != nil {
		defer postHooks()
	}
	if err != nil {
		return nil, err
	}
	return p.serving(ctx, v.Name)
}

// creating returns the demand that gives v, which q has defined, its bricks. A repeated request needs none.
func creating(v *store.Volume, q *mgmt.ProvisionReq) demand {
	return func(s *store.State, devices []mgmt.Device) (*store.Reservation, error) {
		if old := s.Volumes[v.Name]; old != nil {
			if !(hasSize(old, q.Size) || q.Max && old.Provision != nil) || !sameRequest(old, v) ||
				old.Status != store.Started || q.ID != "" && q.ID != old.ID {
				return nil, exists(v.Name)
			}
			return nil, nil
		}
		placed, err := placement.Place(devices, planner.RuleOf(v), q.Size)
		v.Bricks = newBricks(s, v.Name, placed...)
		return &store.Reservation{VolumeID: v.ID, Bricks: v.Bricks}, err
	}
}

// commitNew adds a volume to the configuration. If it succeeds, call postHooks once the bricks have had time to start.
func (p *Provisioner) commitNew(ctx context.Context, v *store.Volume) (postHooks func(), err error) {
	h := hooks.On(v.Name, hooks.Create)
	if v.Status == store.Started {
		h = hooks.On(v.Name, hooks.Create, hooks.Start)
	}
	_, postHooks, err = hooks.Commit(ctx, p.pool, p.log, h, &store.Command{CreateVolume: v})
	return postHooks, err
}

// sameRequest tells whether two provisioned volumes were asked for with the same copies, devices, group and source.
func sameRequest(a, b *store.Volume) bool {
	same := func(x, y []string) bool {
		return slices.Equal(slices.Sorted(slices.Values(x)), slices.Sorted(slices.Values(y)))
	}
	p, q := a.Provision, b.Provision
	return a.Replica == b.Replica && a.Arbiter == b.Arbiter && a.Redundancy == b.Redundancy &&
		same(p.Tags, q.Tags) && same(p.Zones, q.Zones) &&
		p.Named == q.Named && p.StrictZones == q.StrictZones && p.GID == q.GID && p.Source == q.Source
}

// hasSize tells whether v is what a request for size makes. The last of several sets may have been rounded up.
func hasSize(v *store.Volume, size uint64) bool {
	excess := v.Size() - size // huge if the volume is smaller
	return excess < uint64(v.DataBricks()) || len(v.Bricks) > v.Replica && excess < placement.LeastSize
}

// serving describes a new volume. If it is started, it first waits for its bricks.
func (p *Provisioner) serving(ctx context.Context, name string) (*mgmt.Volume, error) {
	if v := p.pool.State().Volumes[name]; v != nil && v.Status == store.Started {
		if err := p.volumes.AwaitServing(ctx, v); err != nil {
			return nil, mgmt.Errorf("Volume %s was created, but is not online yet: %v", name, err)
		}
	}
	return p.describe(ctx, name)
}

func (p *Provisioner) describe(ctx context.Context, name string) (*mgmt.Volume, error) {
	list, err := mgmt.VolumeInfo.Here(ctx, p.routes, &mgmt.NameReq{Name: name})
	if err != nil {
		return nil, err
	}
	return &list[0], nil
}

// capacity answers mgmt.VolumeCapacity.
func (p *Provisioner) capacity(ctx context.Context, q *mgmt.Placement) (*mgmt.CapacityReply, error) {
	rule, err := CheckRule(*q)
	if err != nil {
		return nil, err
	}
	surveys := p.survey(ctx, false)
	return &mgmt.CapacityReply{Size: placement.Capacity(describeDevices(p.pool.State(), surveys), rule)}, nil
}

// destroy answers mgmt.VolumeDestroy.
func (p *Provisioner) destroy(ctx context.Context, q *mgmt.DestroyReq) error {
	if err := p.pool.CatchUp(ctx); err != nil {
		return err
	}
	v, err := provisioned(p.pool.State(), q.Name)
	if err != nil {
		return err
	}
	if q.ID != "" && q.ID != v.ID {
		return noVolume(q.Name)
	} else if v.KeepsFiles() {
		return mgmt.BadRequest("Volume %s began with bricks that were specified manually, so the pool does not delete "+
			"its files; stop it, and use gofs volume delete", v.Name)
	}
	if !q.Force {
		if err := p.volumes.CheckUnmounted(ctx, v); err != nil {
			return err
		}
	}
	if err := bricks.CheckNoneRetained(ctx, p.pool, v, bricks.Destruction{What: "deleted"}); err != nil {
		return err
	}
	h := hooks.On(v.Name, hooks.Delete)
	if v.Status == store.Started {
		h = hooks.On(v.Name, hooks.Stop, hooks.Delete)
	}
	_, postHooks, err := hooks.Commit(ctx, p.pool, p.log, h, &store.Command{DestroyVolume: v.ID})
	if err != nil {
		return err
	}
	defer postHooks()
	p.pool.AwaitCleared(ctx, func(x store.Discard) bool { return x.VolumeID == v.ID })
	return nil
}
