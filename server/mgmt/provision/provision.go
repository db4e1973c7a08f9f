// Package provision carries out the commands about devices, and about volumes that are asked for by their size.
//
// A command that needs space takes three steps. It reserves bricks in the pool's state, where package placement has
// found space. Their nodes create the directories (package devices). Then one entry of the log gives them to the
// volume. A reservation whose command fails, or whose daemon dies, is cancelled, and the nodes remove what they have
// made.
//
// A volume whose bricks were named by hand joins in when it gets its first size (named.go).
//
// The leader also takes these steps by itself, for the bricks that package planner names (repair.go).
//
// One entry of the log swaps the bricks and records the repair and its event, so a new leader finds either the old
// brick or a repair to finish.
package provision

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"path"
	"slices"
	"sync"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/placement"
	"github.com/gofs/gofs/server/mgmt/pool"
	"github.com/gofs/gofs/server/mgmt/snapshots"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/server/mgmt/volumes"
	"github.com/gofs/gofs/xlators/fop"
)

const (
	// diskTime is how long a node may take for work on a few files.
	diskTime = 10 * time.Second
	// searchTime is how long it may take to look at all its disks, which may have to spin up.
	searchTime = time.Minute
	// longWork is how long a node that still answers may take to format a disk or to copy a brick.
	longWork = 24 * time.Hour
	// sweeping is the pause between two looks for reservations without a command.
	sweeping = time.Second
)

// Provisioner carries out the commands. All methods may be called concurrently.
type Provisioner struct {
	pool      *pool.Pool
	volumes   *volumes.Volumes
	snapshots *snapshots.Snapshots
	routes    mgmt.Routes
	log       *slog.Logger
	orders    sync.Map // the Order of each reservation whose command is under way here
	repairs   repairs
}

// New creates the Provisioner of a daemon, and adds to routes what it answers.
func New(nodes *pool.Pool, vs *volumes.Volumes, ss *snapshots.Snapshots, routes mgmt.Routes,
	log *slog.Logger) *Provisioner {
	p := &Provisioner{pool: nodes, volumes: vs, snapshots: ss, routes: routes, log: log}
	p.repairs.woken = make(chan struct{}, 1)
	mgmt.PoolPlan.Handle(routes, p.showPlan)
	mgmt.MemberPlan.Handle(routes, p.planHere)
	mgmt.DeviceAdd.Handle(routes, p.addDevice)
	mgmt.DeviceFind.Handle(routes, p.findDisks)
	mgmt.DeviceList.Handle(routes, p.listDevices)
	mgmt.DeviceSet.Handle(routes, mgmt.Done(p.setDevice))
	mgmt.DeviceDrain.Handle(routes, mgmt.Done(p.drainDevice))
	mgmt.DeviceRemove.Handle(routes, mgmt.Done(p.removeDevice))
	mgmt.PeerSet.Handle(routes, mgmt.Done(p.setPeer))
	mgmt.VolumeProvision.Handle(routes, p.create)
	mgmt.VolumeExpand.Handle(routes, p.expand)
	mgmt.VolumeDestroy.Handle(routes, mgmt.Done(p.destroy))
	mgmt.VolumeClone.Handle(routes, p.cloneVolume)
	mgmt.SnapshotClone.Handle(routes, p.cloneSnapshot)
	mgmt.VolumeCapacity.Handle(routes, p.capacity)
	return p
}

// Run does the background work until ctx ends.
func (p *Provisioner) Run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { p.repair(ctx) })
	wg.Go(func() { p.runSplits(ctx) })
	p.sweep(ctx)
}

// sweep cancels the reservations that no command works on, until ctx ends. The leader does so for nodes that are
// offline. If such a node still works on one, its command is refused at the last step.
func (p *Provisioner) sweep(ctx context.Context) {
	for {
		for _, r := range p.pool.State().Reservations {
			_, working := p.orders.Load(r.Order)
			alive, _ := p.pool.Alive(r.Node)
			if r.Node == p.pool.Self() && !working && p.pool.Led() || !alive && p.pool.Leads() {
				p.cancel(ctx, r)
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(sweeping):
		}
	}
}

func (p *Provisioner) cancel(ctx context.Context, r *store.Reservation) {
	if _, err := p.pool.Commit(ctx, &store.Command{Cancel: r.Order}); err != nil {
		p.log.Warn("reserved space has not been released yet", "volume", r.Volume, "error", err)
	}
}

// A demand says what a command has to reserve in state s; nil: nothing, the command has been carried out already.
type demand func(s *store.State, devices []mgmt.Device) (*store.Reservation, error)

// withSpace reserves what plan asks for the volume with this name, and calls use if there are new bricks. What use does
// not give to the volume is discarded.
func (p *Provisioner) withSpace(
	ctx context.Context, name string, plan demand, use func(*store.Reservation) error) error {

	order := fop.NewGFID().String()
	p.orders.Store(order, true)
	defer p.orders.Delete(order)
	r, err := p.reserve(ctx, name, order, plan)
	if mgmt.ErrorCode(err) == mgmt.CodeNoSpace { // the space of a volume that was just deleted may be about to be freed
		p.pool.AwaitCleared(ctx, func(store.Discard) bool { return true })
		r, err = p.reserve(ctx, name, order, plan)
	}
	if err != nil || r == nil || len(r.Bricks) == 0 {
		return err
	}
	if err = use(r); err != nil {
		p.cancel(context.WithoutCancel(ctx), r)
	}
	return err
}

// reserve waits for other commands about the volume. It plans again if another command was faster to take the space.
func (p *Provisioner) reserve(ctx context.Context, name, order string, plan demand) (*store.Reservation, error) {
	for {
		if err := p.pool.CatchUp(ctx); err != nil {
			return nil, err
		}
		surveys := p.survey(ctx, false)
		s, err := p.pool.AwaitState(ctx, func(s *store.State) bool { return s.Reservations[name] == nil })
		if err != nil {
			return nil, err
		}
		r, err := plan(s, describeDevices(s, surveys))
		if r == nil || err != nil {
			return nil, err
		}
		r.Volume, r.Order, r.Node = name, order, p.pool.Self()
		c := &store.Command{Reserve: r}
		if err := s.Check(c); err != nil {
			return nil, err
		}
		if _, err = p.pool.Commit(ctx, c); !pool.Refused(err) {
			return r, err
		}
	}
}

// newBricks gives placed bricks their directories.
func newBricks(s *store.State, volume string, placed ...placement.Brick) (out []store.Brick) {
	for i, b := range placed {
		d := s.Devices[b.Device]
		out = append(out, store.Brick{Node: d.Node, Host: d.Host, Device: d.ID, Size: b.Size,
			ID:   fmt.Sprintf("%s-client-%d", volume, i),
			Path: newPath(d.Dir, volume)})
	}
	return out
}

// newPath names a new brick in dir. The random part keeps the name from ever being used again.
func newPath(dir, volume string) string {
	random := fop.NewGFID()
	return path.Join(dir, fmt.Sprintf("%.24s-%x", volume, random[10:]))
}

// makeBricks has the nodes of the reserved bricks do a step.
func (p *Provisioner) makeBricks(ctx context.Context, r *store.Reservation, q mgmt.MakeReq) error {
	q.Volume, q.Order, q.Index = r.Volume, r.Order, p.pool.Index()
	limit, nodes := longWork, nodesOf(r.Bricks)
	if q.Step == mgmt.MakeRoot {
		limit = diskTime
	}
	_, errs := pool.Each(ctx, p.pool, nodes, limit, mgmt.MemberMakeBricks, &q)
	return cmp.Or(ctx.Err(), p.pool.FirstRefusal(nodes, errs, pool.Staging))
}

func nodesOf(bricks []store.Brick) (out []string) {
	for _, b := range bricks {
		out = append(out, b.Node)
	}
	slices.Sort(out)
	return slices.Compact(out)
}
