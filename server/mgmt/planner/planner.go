// Package planner decides which bricks the pool rebuilds (docs/manual/automatic-repair.md) or moves (moves.go), where
// and when. It does no I/O and reads no clock: the leader shows it the configuration and the pool's health, and carries
// out the items that are ready.
//
// A brick that has been offline for its delay is replaced by an empty one on the device that package placement chooses.
// Healing then fills that. For example, a set has bricks on servers a, b and c, and b's disk fails. Five minutes later
// its place goes to another disk of b, or to server d, but never to a or c.
//
// The rest is brakes, and TestYearsOfFailures checks them:
//
//   - Only an offline brick is replaced, and only while the rest of its set has quorum and all the data.
//   - The delay runs only while the leader sees the failure without a break, so a flapping server is left alone.
//   - Nothing begins while much of the pool is failing. That is a switch or a power circuit, and will be back.
//   - A set has one repair at a time, and the pool a few.
//
// The health may be seconds old. So the bricks are asked again before a repair begins (volumes.Repair).
//
// The delays are not stored, so they start over with a new leader. A stored time would expire while the whole pool is
// switched off, and depend on two leaders' clocks.
package planner

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/gofs/gofs/internal/parse"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/placement"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/volfile/volgen"
)

const (
	// mostRunning is how many bricks the pool fills at a time.
	mostRunning = 4
	// An item that could not begin waits for firstRetry, and each further time twice as long, up to lastRetry.
	firstRetry = 5 * time.Second
	lastRetry  = 10 * time.Minute
)

// A Planner remembers since when bricks have been failing. A new leader starts with the zero value, so its delays start
// over: it cannot know what it has missed. It is for one goroutine at a time.
type Planner struct {
	failures map[string]failure // by the name of the brick
	level    map[string]bool    // names of bricks that had nothing which the others lack, when they were last online

	refused map[string]failure // moves of running bricks that could not begin, by the name of the brick
	uneven  time.Time          // since when balancing has had work, with this number of spares
	spares  int
}

// A failure is an uninterrupted time for which a brick has been offline for one cause.
type failure struct {
	cause
	since    time.Time
	wasLevel bool // see Planner.level

	// These are about the attempts to replace the brick that have failed.
	refusal string
	tried   []string // IDs of devices
	pause   time.Duration
	retry   time.Time
}

// Refused notes that an item which was ready could not begin.
func (p *Planner) Refused(m *mgmt.PlanItem, why error, now time.Time) {
	list := p.failures
	if m.Live {
		if p.refused == nil {
			p.refused = map[string]failure{}
		}
		list = p.refused
	}
	if f, ok := list[m.Brick]; ok || m.Live {
		f.pause = min(max(2*f.pause, firstRetry), lastRetry)
		f.refusal, f.retry = why.Error(), now.Add(f.pause)
		if !slices.Contains(f.tried, m.Device) {
			f.tried = append(f.tried, m.Device)
		}
		list[m.Brick] = f
	}
}

// Plan returns the repairs that have begun, then one for each failed brick, the most urgent first, and then the moves
// of running bricks. h has been through doctor.Examine, and its Time is the present.
func (p *Planner) Plan(s *store.State, h *mgmt.Health) []mgmt.PlanItem {
	pool := survey(s, h)
	p.track(pool)
	moves := []mgmt.PlanItem{}
	for _, b := range pool.filling {
		m := b.progress(h.Time)
		if m.State == mgmt.ItemRunning && b.Filling {
			pool.running++
		}
		moves = append(moves, m)
	}
	for _, b := range pool.failed {
		if !repairs(b.volume) {
			continue
		}
		// Nothing heals a stopped volume, so no repair is about to begin. A failure that lasts shows as blocked.
		if m := pool.decide(b, p.failures[b.Name()]); m.State != mgmt.ItemDelayed || b.volume.Status == store.Started {
			moves, pool.repaired[b.Name()] = append(moves, m), true
		}
	}
	repairing := slices.ContainsFunc(moves, func(m mgmt.PlanItem) bool {
		return m.State != mgmt.ItemBlocked && m.State != mgmt.ItemStalled
	})
	return append(moves, p.moveRunning(pool, h.Jobs, repairing)...)
}

// track keeps the failures that have lasted. A delay starts over for as long as repairs are held back. Otherwise the
// last server to boot after a power cut would lose its bricks at once.
func (p *Planner) track(pool *pool) {
	before, level := p.failures, map[string]bool{}
	for _, b := range pool.bricks {
		if b.mayServeAlone() {
			level[b.Name()] = b.isLevel(p.level[b.Name()])
		}
	}
	p.level = level
	p.failures = make(map[string]failure, len(pool.failed))
	for _, b := range pool.failed {
		f := before[b.Name()]
		if f.cause != b.cause || pool.outage != "" || pool.InMaintenance(b.NodeID) || b.stillServes() {
			f = failure{cause: b.cause, since: pool.now}
		}
		f.wasLevel = level[b.Name()]
		p.failures[b.Name()] = f
	}
}

// decide returns the repair for a failed brick. If that is going to happen, it takes the space.
func (pool *pool) decide(b brick, f failure) mgmt.PlanItem {
	m := mgmt.PlanItem{Volume: b.volume.Name, Brick: b.Name(), Reason: b.cause.text, Size: b.size()}
	wait := func(state mgmt.ItemState, why string) mgmt.PlanItem {
		m.State, m.Waiting = state, why
		return m
	}
	switch left := delay(b.volume, b.cause.option) - pool.now.Sub(f.since); {
	case pool.InMaintenance(b.NodeID):
		return wait(mgmt.ItemDelayed, "its server is in maintenance")
	case b.stillServes():
		return wait(mgmt.ItemDelayed, "the brick still serves, and only its daemon is down")
	case pool.outage != "":
		return wait(mgmt.ItemBlocked, pool.outage)
	case left > 0:
		m.Left = left
		return wait(mgmt.ItemDelayed, "it may come back ("+b.cause.option+")")
	}
	if why := cmp.Or(b.whyNoHealing(), b.whyIrreplaceable(f.wasLevel)); why != "" {
		return wait(mgmt.ItemBlocked, why)
	}
	if pool.now.Before(f.retry) {
		return wait(mgmt.ItemBlocked, f.refusal)
	}
	d, err := pool.spare(b, m.Size, f.tried)
	if err != nil {
		pool.starved[b.set] = true
		return wait(mgmt.ItemBlocked, err.Error()+pool.adviceOnMoves(b)+pool.adviceOnDiscards(b))
	}
	m.To, m.Device = d.Host+":"+d.Path, d.ID
	d.Free, d.Promised = d.Free-m.Size, d.Promised+m.Size
	switch {
	case pool.busy[b.set]:
		return wait(mgmt.ItemQueued, "another brick of its set is being rebuilt")
	case pool.running >= mostRunning:
		return wait(mgmt.ItemQueued, fmt.Sprintf("the pool rebuilds %d bricks at a time", mostRunning))
	}
	pool.busy[b.set], m.State = true, mgmt.ItemReady
	pool.running++
	return m
}

// adviceOnDiscards returns a sentence if a replaced brick may have the space that the repair of b needs.
func (pool *pool) adviceOnDiscards(b brick) string {
	for _, x := range pool.Discards {
		if x.Device != "" && !x.Unused && !b.servesOn(x.Node) {
			return fmt.Sprintf(" (the replaced brick %s takes space until its disk is online and volume %s can do "+
				"without it)", x.Name(), x.Volume)
		}
	}
	return ""
}

// spare chooses the device for a brick's replacement. A disk that hangs looks healthy and roomy. So devices that have
// yet to delete an old brick, or on which this item has failed, are the last resort.
func (pool *pool) spare(b brick, size uint64, tried []string) (*mgmt.Device, error) {
	q := Replacement(pool.State, b.volume, b.index)
	q.Size, q.Avoid = size, pool.uncleared
	if b.volume.Provision == nil { // the new brick has no limit, and could take what is promised to others
		tried = slices.Clone(tried)
		for _, other := range pool.bricks {
			if other.volume.Provision != nil {
				tried = append(tried, other.Device)
			}
		}
	}
	if tried != nil {
		q.Avoid = maps.Clone(q.Avoid)
		for _, id := range tried {
			q.Avoid[id] = true
		}
	}
	return placement.Replace(pool.spares, q)
}

// StillApplies reports whether an item that was ready still fits the configuration, which commands may have changed.
func StillApplies(s *store.State, m *mgmt.PlanItem) bool {
	v, d := s.Volumes[m.Volume], s.Devices[m.Device]
	if v == nil || d == nil || v.Status != store.Started || !m.Live && !repairs(v) || v.BrickCalled(m.Brick) < 0 {
		return false
	}
	i := v.BrickCalled(m.Brick)
	b := v.Bricks[i]
	if m.Live && s.MoveOf(v, b) != nil {
		return false
	}
	return (m.Live || !s.InMaintenance(b.Node)) && !s.InMaintenance(d.Node) && b.Held != store.HeldReset &&
		(v.Provision == nil || b.Size == m.Size) &&
		!slices.ContainsFunc(v.SetOf(i), func(other store.Brick) bool { return other != b && other.Node == d.Node })
}

// Replacement says what a device must offer to take over brick i of v.
func Replacement(s *store.State, v *store.Volume, i int) placement.Replacement {
	q := placement.Replacement{Rule: RuleOf(v), Position: i % v.Replica, Size: v.Bricks[i].Size}
	on := func(node string) *mgmt.Device { return &mgmt.Device{NodeID: node, Zone: s.NodeLabels[node].Zone} }
	for k, b := range v.SetOf(i) {
		if k == q.Position {
			continue
		}
		q.Others = append(q.Others, on(b.Node))
		if j := s.MoveOf(v, b); j != nil && !j.Move.Planned { // the pool's own moves end when the set changes
			q.Others = append(q.Others, on(j.Move.To.Node))
		}
	}
	return q
}

// RuleOf says where the bricks of a volume may be.
func RuleOf(v *store.Volume) mgmt.Placement {
	p := cmp.Or(v.Provision, &store.Provision{})
	return mgmt.Placement{Replica: v.Replica, Arbiter: v.Arbiter, Redundancy: v.Redundancy,
		Tags: p.Tags, Zones: p.Zones, StrictZones: p.StrictZones}
}

// repairs reports whether the pool replaces a volume's failed bricks.
func repairs(v *store.Volume) bool { return v.Replica > 1 && parse.IsOn(option(v, volgen.AutoRepair)) }

func delay(v *store.Volume, key string) time.Duration {
	seconds, _ := strconv.Atoi(option(v, key)) // volume set has checked it
	return time.Duration(seconds) * time.Second
}

func option(v *store.Volume, key string) string {
	if value, set := v.Option(key); set {
		return value
	}
	value, _ := volgen.Get(&volgen.Volume{Provisioned: v.Provision != nil, Level: v.Level}, key)
	return value.Value
}
