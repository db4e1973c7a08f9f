package provision

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/placement"
	"github.com/gofs/gofs/server/mgmt/planner"
	"github.com/gofs/gofs/server/mgmt/pool"
	"github.com/gofs/gofs/server/mgmt/store"
)

// beginTime is how long an item may take to begin. The bricks may have to read large indexes for that, several times.
const beginTime = 30 * time.Minute

// repairs is the leader's planner, and its last plan.
type repairs struct {
	woken chan struct{} // holds a token when there is a new plan

	mu      sync.Mutex // guards the rest
	planner planner.Planner
	plan    []mgmt.PlanItem // replaced, never changed
	looked  time.Time       // when the look began that plan is made from
}

func (r *repairs) last() ([]mgmt.PlanItem, time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.plan, r.looked
}

// Observe plans repairs and moves from the pool's health, and has Run carry them out. It reports whether it would like
// another look soon. nil says that this node has stopped looking.
func (p *Provisioner) Observe(h *mgmt.Health) (unsettled bool) {
	r := &p.repairs
	r.mu.Lock()
	defer r.mu.Unlock()
	if h == nil {
		r.planner, r.plan = planner.Planner{}, nil
		return false
	}
	if h.Time.After(r.looked) {
		r.plan, r.looked = r.planner.Plan(p.pool.State(), h), h.Time
	}
	select {
	case r.woken <- struct{}{}:
	default:
	}
	return slices.ContainsFunc(r.plan, func(m mgmt.PlanItem) bool {
		return m.State == mgmt.ItemReady || m.State == mgmt.ItemRunning || m.Left > 0 && m.Left < time.Minute
	})
}

// showPlan answers mgmt.PoolPlan.
func (p *Provisioner) showPlan(ctx context.Context, _ *mgmt.None) ([]mgmt.PlanItem, error) {
	if p.pool.CatchUp(ctx) != nil {
		return nil, mgmt.Errorf("%s Without a majority the pool plans no repairs; see gofs doctor", mgmt.NoQuorum)
	}
	// The leader acts on a fresh look, and so would wait for a silent node.
	plan, err := pool.AtLeader(ctx, p.pool, time.Minute, mgmt.MemberPlan,
		&mgmt.HealthReq{Fresh: !p.pool.AnySilent(ctx)})
	return append(slices.Clip(plan), plannedSplits(p.pool.State())...), err
}

// planHere answers mgmt.MemberPlan.
func (p *Provisioner) planHere(ctx context.Context, q *mgmt.HealthReq) ([]mgmt.PlanItem, error) {
	if q.Fresh {
		h, err := mgmt.PoolHealth.Here(pool.Patient(ctx), p.routes, &mgmt.HealthReq{Fresh: true, Passive: true})
		if err != nil {
			return nil, err
		}
		p.Observe(h)
	}
	plan, _ := p.repairs.last()
	return plan, nil
}

// repair carries out plans until ctx ends.
func (p *Provisioner) repair(ctx context.Context) {
	var acted time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-p.repairs.woken:
		}
		plan, looked := p.repairs.last()
		if looked.Before(acted) { // it does not count the items that have just begun
			continue
		}
		for _, m := range plan {
			switch {
			case m.State == mgmt.ItemReady:
				p.tryItem(ctx, &m)
				acted = time.Now()
			case m.State == mgmt.ItemCancelled:
				p.cancelMove(ctx, &m)
			case !m.Live && (m.State == mgmt.ItemRunning || m.State == mgmt.ItemStalled):
				p.finishRepair(ctx, &m)
			}
		}
		p.finishDrains(ctx)
	}
}

func (p *Provisioner) cancelMove(ctx context.Context, m *mgmt.PlanItem) {
	s := p.pool.State()
	if j := s.JobWithID(m.Volume, m.Job); j != nil {
		if err := p.volumes.FailMove(ctx, s.Volumes[m.Volume], j, m.Waiting, m.TargetFailed); err != nil {
			p.log.Warn("a move has not been given up yet", "volume", m.Volume, "brick", m.Brick, "error", err)
		}
	}
}

func (p *Provisioner) finishRepair(ctx context.Context, m *mgmt.PlanItem) {
	v := p.pool.State().Volumes[m.Volume]
	if v == nil || v.BrickCalled(m.To) < 0 {
		return
	}
	if err := p.volumes.FinishRepair(ctx, v, v.BrickCalled(m.To)); err != nil {
		p.log.Warn("the end of a repair has not been recorded yet", "volume", m.Volume, "brick", m.To, "error", err)
	}
}

// tryItem begins a repair or a move, or tells the planner why it could not.
func (p *Provisioner) tryItem(ctx context.Context, m *mgmt.PlanItem) {
	ctx, cancel := context.WithTimeout(ctx, beginTime)
	defer cancel()
	if err := p.beginItem(ctx, m); err != nil {
		p.log.Warn("cannot replace or move a brick yet", "volume", m.Volume, "brick", m.Brick, "reason", err)
		p.repairs.mu.Lock()
		defer p.repairs.mu.Unlock()
		p.repairs.planner.Refused(m, err, time.Now())
	}
}

// beginItem replaces a failed brick or starts to move a running one, unless the plan has been overtaken.
func (p *Provisioner) beginItem(ctx context.Context, m *mgmt.PlanItem) error {
	var v *store.Volume
	reserve := func(s *store.State, _ []mgmt.Device) (*store.Reservation, error) {
		if v = s.Volumes[m.Volume]; !p.pool.Leads() || !planner.StillApplies(s, m) {
			return nil, nil
		}
		r := &store.Reservation{VolumeID: v.ID, Before: v.Bricks,
			Bricks: newBricks(s, v.Name, placement.Brick{Device: m.Device, Size: m.Size})}
		if m.Live {
			return r, nil
		}
		return r, p.volumes.CheckRepair(ctx, v, v.BrickCalled(m.Brick))
	}
	return p.withSpace(ctx, m.Volume, reserve, func(r *store.Reservation) error {
		if err := p.makeBricks(ctx, r, mgmt.MakeReq{Step: mgmt.MakeRoot}); err != nil {
			return err
		} else if m.Live {
			return p.volumes.Move(ctx, v, v.BrickCalled(m.Brick), r.Bricks[0].Name(), m.Reason)
		}
		return p.volumes.Repair(ctx, v, v.BrickCalled(m.Brick), r.Bricks[0].Name(), m.Reason)
	})
}
