// Package health gathers the facts about a pool that package doctor judges. It asks each node once, however many
// healthy volumes there are, and only when a command, a page, Prometheus or the leader's monitor asks.
package health

import (
	"cmp"
	"context"
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/bricks"
	"github.com/gofs/gofs/server/mgmt/buckets"
	"github.com/gofs/gofs/server/mgmt/doctor"
	"github.com/gofs/gofs/server/mgmt/events"
	"github.com/gofs/gofs/server/mgmt/placement"
	"github.com/gofs/gofs/server/mgmt/planner"
	"github.com/gofs/gofs/server/mgmt/pool"
	"github.com/gofs/gofs/server/mgmt/sessions"
	"github.com/gofs/gofs/server/mgmt/snapshots"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/server/mgmt/volfiles"
	"github.com/gofs/gofs/server/mgmt/volumes"
	"github.com/gofs/gofs/volfile/volgen"
)

// Config names the parts of the daemon that know the facts.
type Config struct {
	Pool    *pool.Pool
	Bricks  *bricks.Bricks
	Volumes *volumes.Volumes
	Routes  mgmt.Routes
	// StateDir holds this node's copy of the configuration.
	StateDir string
	// Certificate returns the operator's certificate of this node's web page; nil: there is none.
	Certificate func() *mgmt.WebCertificate
	// NFSCutOff returns mgmt.NodeHealth.NFSCutOff for this node.
	NFSCutOff func() string
	// Importable returns mgmt.NodeHealth.Importable for this node.
	Importable func(context.Context) []string
}

// A gatherer answers the questions about health.
type gatherer struct {
	Config
	started time.Time
	own     map[bool]*recent // by HealthReq.Passive
	paces   paces
	growth  growth
}

// Handle adds the questions about health to cfg.Routes.
func Handle(cfg Config) {
	g := &gatherer{Config: cfg, started: time.Now(), growth: growth{file: filepath.Join(cfg.StateDir, growthFile)},
		own: map[bool]*recent{false: {turn: make(chan struct{}, 1)}, true: {turn: make(chan struct{}, 1)}}}
	mgmt.PoolHealth.Handle(cfg.Routes, g.health)
	mgmt.MemberHealth.Handle(cfg.Routes, g.report)
}

// health answers mgmt.PoolHealth.
func (g *gatherer) health(ctx context.Context, q *mgmt.HealthReq) (*mgmt.Health, error) {
	s := g.Pool.State()
	h := &mgmt.Health{Time: time.Now(), Level: s.Level, Volumes: []mgmt.VolumeHealth{}, Devices: []mgmt.Device{}}
	var reports map[string]*mgmt.NodeReport
	var wg sync.WaitGroup
	wg.Go(func() { h.Nodes, reports = g.nodes(ctx, q) })
	wg.Go(func() { h.Jobs = g.jobs(ctx) })
	wg.Go(func() { h.Plan, _ = pool.AtLeader(ctx, g.Pool, pool.Attempt, mgmt.MemberPlan, &mgmt.HealthReq{}) })
	wg.Go(func() { h.Addresses, _ = mgmt.AddressList.Here(ctx, g.Routes, &mgmt.None{}) })
	surveying, cancel := context.WithTimeout(ctx, reportTime)
	defer cancel()
	devices, err := mgmt.DeviceList.Here(surveying, g.Routes, &mgmt.None{})
	wg.Wait()
	if err := cmp.Or(ctx.Err(), err); err != nil { // after the end of ctx all nodes seem to be offline
		return nil, err
	}
	h.Quorum, h.Devices = g.hasQuorum(ctx, h.Nodes), append(h.Devices, devices...)
	h.Handover = mgmt.Handover(g.Pool.State().Handover)
	h.Provisionable = mgmt.Provisionable{
		Replica3: placement.Capacity(devices, mgmt.Placement{Replica: 3}),
		Arbiter:  placement.Capacity(devices, mgmt.Placement{Replica: 3, Arbiter: 1}),
		Single:   placement.Capacity(devices, mgmt.Placement{Replica: 1}),
	}
	for _, name := range s.Names() {
		v := describe(s.Volumes[name], reports)
		if j := volumes.LastScrub(s, name); j != nil {
			v.Scrubbed = j.Ended
		}
		v.Trash, v.WORM = volumes.TrashHealth(s, s.Volumes[name]), volumes.WORMPolicy(s.Volumes[name])
		v.Sessions = sessions.Health(s, s.Volumes[name])
		v.Snapshots = snapshots.Health(s, s.Volumes[name])
		h.Volumes = append(h.Volumes, v)
	}
	h.Plan, h.Webhooks, h.Buckets = current(s, h), events.Webhooks(s), buckets.Describe(s)
	g.addQuotas(ctx, s, h)
	g.addLosses(ctx, s, h)
	doctor.Examine(h)
	h.Spare = planner.Spare(s, h)
	h.Jobs = append(h.Jobs, g.paces.healing(h)...)
	return h, nil
}

// hasQuorum reports whether the pool has a leader. The others may just be replacing one that is silent, so it then
// waits for that election if they are a majority.
func (g *gatherer) hasQuorum(ctx context.Context, nodes []mgmt.NodeHealth) bool {
	silent, voters, answering := false, 0, 0
	for _, n := range nodes {
		if silent = silent || n.Silent; n.Voter {
			voters++
		}
		if n.Voter && n.Answers {
			answering++
		}
	}
	return g.Pool.Led() || silent && 2*answering > voters && g.Pool.CatchUp(ctx) == nil
}

// current returns the plan of h without the items that have ended or become needless since the leader's last look.
func current(s *store.State, h *mgmt.Health) []mgmt.PlanItem {
	states, filling := map[string]string{}, map[string]bool{}
	for _, b := range h.Bricks {
		states[b.Name()] = b.State
	}
	for _, v := range s.Volumes {
		for _, m := range v.Rebuilds {
			filling[m.From] = true
		}
	}
	return slices.DeleteFunc(slices.Clone(h.Plan), func(m mgmt.PlanItem) bool {
		state, exists := states[m.Brick]
		if m.Live {
			return !exists || m.Job != "" && s.JobWithID(m.Volume, m.Job) == nil
		}
		return (!exists || state == mgmt.BrickOnline) && !filling[m.Brick]
	})
}

// addQuotas replaces the bricks' counts with their sums.
func (g *gatherer) addQuotas(ctx context.Context, s *store.State, h *mgmt.Health) {
	ctx, cancel := context.WithTimeout(ctx, reportTime)
	defer cancel()
	for i := range h.Volumes {
		var counts []*mgmt.BrickQuota
		for _, set := range h.Volumes[i].Sets {
			for k := range set.Bricks {
				counts, set.Bricks[k].Quota = append(counts, set.Bricks[k].Quota), nil
			}
		}
		if v := s.Volumes[h.Volumes[i].Name]; v.Quota.On && v.Status == store.Started {
			h.Volumes[i].Quotas = g.Volumes.FullestQuotas(ctx, v, counts)
		}
	}
}

// addLosses adds what no single node knows: what only offline bricks have, and whose shards are in split-brain. It asks
// nothing of a healthy set.
func (g *gatherer) addLosses(ctx context.Context, s *store.State, h *mgmt.Health) {
	ctx, cancel := context.WithTimeout(ctx, reportTime)
	defer cancel()
	var wg sync.WaitGroup
	room := make(chan struct{}, atOnce)
	for _, described := range h.Volumes {
		room <- struct{}{}
		wg.Go(func() {
			defer func() { <-room }()
			v := s.Volumes[described.Name]
			for i := range described.Sets {
				set := &described.Sets[i]
				if c := g.Volumes.OnlyCopy(ctx, v, set); c != nil {
					c.Secondaries, c.Primaries = s.PeersUsing(v, c.Snapshots)
					set.OnlyCopy = c
				}
				for k := range set.Bricks {
					if b := &set.Bricks[k]; b.Heal != nil && b.Heal.Split > 0 {
						b.Heal = new(*b.Heal) // this node's report is shared between callers
						b.Heal.Problems = slices.Clone(b.Heal.Problems)
						g.Volumes.NameShards(ctx, v, b.Heal.Problems)
					}
				}
			}
		})
	}
	wg.Wait()
}

// nodes asks the nodes that are connected. The reports are by UUID.
func (g *gatherer) nodes(ctx context.Context, q *mgmt.HealthReq) ([]mgmt.NodeHealth, map[string]*mgmt.NodeReport) {
	peers := g.Pool.List()
	slices.SortFunc(peers, func(a, b mgmt.Peer) int { return strings.Compare(a.Host, b.Host) })
	var connected []string
	for _, p := range peers {
		if p.Connected || p.Self {
			connected = append(connected, p.UUID)
		}
	}
	asked := time.Now()
	reports, errs := pool.Each(ctx, g.Pool, connected, reportTime+pool.Attempt, mgmt.MemberHealth, q)
	answered := time.Now()
	behind := g.behind(ctx, reports)
	var out []mgmt.NodeHealth
	for _, p := range peers {
		n := mgmt.NodeHealth{Peer: p, Maintenance: g.Pool.State().InMaintenance(p.UUID)}
		if r := reports[p.UUID]; r != nil {
			n.Answers, n.Healer, n.GatewayDown, n.Certificate = true, r.Healer, r.GatewayDown, r.Certificate
			n.Insecure, n.Withheld, n.Importable = r.Insecure, r.Withheld, r.Importable
			n.NFSDown, n.NFSCutOff, n.S3 = r.NFSDown, r.NFSCutOff, r.S3
			n.Behind, n.StateDisk, n.Started = behind[p.UUID] != nil, r.StateDisk, r.Started
			n.Skew = max(r.Time.Sub(answered), 0) + min(r.Time.Sub(asked), 0)
		} else if p.Connected {
			n.Incompatible, n.Silent = g.Pool.Incompatibility(p.UUID), errors.Is(errs[p.UUID], pool.ErrSilent)
		}
		out = append(out, n)
	}
	return out, reports
}

// behind finds the nodes that lack configuration changes which others have, and do not catch up in a few seconds.
func (g *gatherer) behind(ctx context.Context, reports map[string]*mgmt.NodeReport) pool.Errors {
	var latest uint64
	for _, r := range reports {
		latest = max(latest, r.Index)
	}
	var suspects []string
	for id, r := range reports {
		if r.Index < latest {
			suspects = append(suspects, id)
		}
	}
	return g.Pool.Confirm(ctx, suspects, latest)
}

// jobs lists the latest jobs of all kinds.
func (g *gatherer) jobs(ctx context.Context) []mgmt.Job {
	out := g.Volumes.Clones(ctx)
	for _, j := range g.Volumes.Jobs(ctx, "") {
		if !j.DryRun {
			j.Nodes = nil
			out = append(out, j)
		}
	}
	return out
}

// describe puts what the nodes have reported of a volume into the order of its bricks.
func describe(v *store.Volume, reports map[string]*mgmt.NodeReport) mgmt.VolumeHealth {
	h := mgmt.VolumeHealth{Name: v.Name, Status: string(v.Status), Replica: v.Replica, Arbiter: v.Arbiter,
		Redundancy: v.Redundancy, Bitrot: bricks.Bitrot(v),
		SelfHeal: volfiles.Healed(v), HealOption: volgen.HealSwitch(v.Redundancy)}
	if v.Provision != nil {
		h.Size, h.Named = v.Size(), v.Provision.Named
	}
	_, chosen := v.Option(volgen.Bitrot)
	h.BitrotUnset = !chosen && !h.Bitrot.Enabled
	h.GivenUp, h.LostShards = volumes.GivenUp(v), v.Sharded && v.Losses > 0
	h.Claim, _ = v.Option("user.csi.claim")
	if h.QuorumType, _ = v.Option("cluster.quorum-type"); h.QuorumType == volgen.Witness {
		h.QuorumType = "" // the default
	}
	h.QuorumCount, _ = v.Option("cluster.quorum-count")
	numbers := v.SetNumbers()
	for i, b := range v.Bricks {
		if i%v.Replica == 0 {
			h.Sets = append(h.Sets, mgmt.SetHealth{Number: len(h.Sets)})
		}
		set := &h.Sets[i/v.Replica]
		if v.Replica > 1 {
			set.Number = numbers[i/v.Replica]
		}
		brick := describeBrick(v, i, reports[b.Node])
		if _, paired := v.Partner(i); paired {
			set.Witnessed, set.BehindSince, brick.Behind = true, v.PairOf(i).Since, v.IsBehind(i)
		}
		set.Bricks = append(set.Bricks, brick)
		if r := reports[b.Node]; r != nil {
			h.Mounts = append(h.Mounts, r.Mounts[v.Name]...)
		}
	}
	h.Mounts = distinct(h.Mounts)
	return h
}

// describeBrick is brick i of v. r is its node's report; nil: there is none.
func describeBrick(v *store.Volume, i int, r *mgmt.NodeReport) mgmt.BrickHealth {
	b := &v.Bricks[i]
	h := mgmt.BrickHealth{State: mgmt.BrickUnknown}
	if r != nil {
		var known bool
		if h, known = r.Bricks[b.Path]; !known {
			h.State = mgmt.BrickJoining // it is newer than the report
		}
	}
	h.Brick, h.Device, h.Filling, h.Held = bricks.Describe(v, i), b.Device, v.IsFilling(i), b.Held != ""
	h.Named = v.Provision != nil && !b.IsPools()
	switch {
	case v.Status != store.Started:
		h.State = mgmt.BrickStopped
	case b.Hidden():
		h.State = mgmt.BrickJoining
	case b.Held == store.HeldReset:
		h.State = mgmt.BrickReset
	}
	return h
}

// distinct names each process once: it is connected with every brick.
func distinct(mounts []mgmt.Mount) []mgmt.Mount {
	slices.SortStableFunc(mounts, func(a, b mgmt.Mount) int { return strings.Compare(a.Process, b.Process) })
	return slices.CompactFunc(mounts, func(a, b mgmt.Mount) bool { return a.Process == b.Process })
}
