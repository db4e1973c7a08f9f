package planner

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/placement"
	"github.com/gofs/gofs/server/mgmt/safety"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/volfile/volgen"
)

// A pool is what one plan is made from.
type pool struct {
	*store.State
	now     time.Time
	bricks  []brick
	failed  []brick // the most urgent first
	filling []brick // new bricks that have not failed
	outage  string  // why too much is failing for any repair; "": it is not

	spares    []mgmt.Device   // those that may get bricks; their Free shrinks as items are planned
	uncleared map[string]bool // IDs of devices with a discarded brick
	unusable  map[string]bool // IDs of devices with a problem
	busy      map[*mgmt.SetHealth]bool
	starved   map[*mgmt.SetHealth]bool // sets whose repair lacks space
	moving    map[string]bool          // names of bricks that a job is moving
	repaired  map[string]bool          // names of failed bricks for which the plan has a repair
	running   int                      // repairs, also those that are ready
	copying   int                      // likewise for moves of running bricks
}

// A brick is one place of a volume, with its health and that of its surroundings.
type brick struct {
	*mgmt.BrickHealth
	set    *mgmt.SetHealth
	health *mgmt.VolumeHealth
	volume *store.Volume
	index  int // in volume.Bricks
	cause  cause
}

// A cause is why a brick has failed. It is zero for one that has not.
type cause struct {
	text   string
	option string // that has the delay
	// absence tells one absence of a server from the next, if it was back for a moment between two looks.
	absence string
}

// doesNotRun is the cause that says nothing about the hardware.
const doesNotRun = "it does not start or respond"

func survey(s *store.State, h *mgmt.Health) *pool {
	p := &pool{State: s, now: h.Time, uncleared: map[string]bool{}, busy: map[*mgmt.SetHealth]bool{},
		unusable: map[string]bool{}, moving: map[string]bool{}, starved: map[*mgmt.SetHealth]bool{},
		repaired: map[string]bool{}}
	nodes := map[string]mgmt.NodeHealth{}
	for _, n := range h.Nodes {
		nodes[n.UUID] = n
	}
	for _, d := range h.Devices {
		p.unusable[d.ID] = d.Problem != ""
	}
	p.bricks = bricks(s, h)
	for _, b := range p.bricks {
		if b.cause = b.diagnose(nodes[b.NodeID], p.unusable[b.Device]); b.cause != (cause{}) {
			p.failed = append(p.failed, b)
		} else if b.volume.RebuildOf(b.index) != nil {
			// A snapshot that has rotted is never rebuilt, so a repair that lacks only those holds up no other.
			p.filling, p.busy[b.set] = append(p.filling, b), p.busy[b.set] || b.Filling
		}
	}
	slices.SortStableFunc(p.failed, func(a, b brick) int { return a.margin() - b.margin() })
	p.outage = p.findOutage()
	p.findSpares(h.Devices)
	return p
}

// bricks pairs the configuration with the health. It leaves out the sets that have changed since that was gathered.
func bricks(s *store.State, h *mgmt.Health) (out []brick) {
	same := func(a store.Brick, b mgmt.BrickHealth) bool { return a.Node == b.NodeID && a.Path == b.Path }
	for i := range h.Volumes {
		health := &h.Volumes[i]
		v := s.Volumes[health.Name]
		if v == nil || len(v.Bricks) != len(health.Sets)*v.Replica {
			continue
		}
		for k := range v.Bricks {
			if set := &health.Sets[k/v.Replica]; slices.EqualFunc(v.SetOf(k), set.Bricks, same) {
				out = append(out, brick{BrickHealth: &set.Bricks[k%v.Replica], set: set, health: health, volume: v,
					index: k})
			}
		}
	}
	return out
}

// diagnose returns why a brick on node n has failed. One that a command keeps from running has not.
func (b brick) diagnose(n mgmt.NodeHealth, deviceIsUnusable bool) cause {
	configured := &b.volume.Bricks[b.index]
	switch {
	case b.State == mgmt.BrickOnline || b.Misaddressed || configured.Held == store.HeldReset || configured.Hidden():
	case !n.Answers:
		return cause{"its server is offline", volgen.AutoRepairNodeDelay, n.Since}
	case deviceIsUnusable, strings.Contains(b.Reason, mgmt.DiskFailed),
		b.Directory == mgmt.DirectoryFailed, b.Directory != "" && !configured.Joins:
		return cause{text: "its disk has failed or is missing", option: volgen.AutoRepairDiskDelay}
	case b.State == mgmt.BrickOffline && !configured.Joins && configured.Restores == 0:
		return cause{text: doesNotRun, option: volgen.AutoRepairNodeDelay}
	}
	return cause{}
}

// findOutage says how much is failing, if that is too much. A server or disk counts only while it has bricks, so old
// failures that were repaired do not add up.
func (p *pool) findOutage() string {
	disk := func(b brick) string { return b.NodeID + b.Device } // a server's own directories count as one
	disks, deadDisks, deadServers := map[string]bool{}, map[string]bool{}, map[string]bool{}
	for _, b := range p.bricks {
		disks[disk(b)] = true
	}
	for _, b := range p.failed {
		if b.State == mgmt.BrickUnknown {
			deadServers[b.NodeID] = true
		} else if b.State == mgmt.BrickOffline {
			deadDisks[disk(b)] = true
		}
	}
	const advice = ", which looks like an outage rather than a loss; bring some back"
	if n := len(deadServers); n > 1 && 4*n > len(p.Nodes) {
		return fmt.Sprintf("%d of %d servers are offline%s", n, len(p.Nodes), advice)
	}
	if n := len(deadDisks); n > 2 && 3*n > len(disks) {
		return fmt.Sprintf("%d of %d disks have failed%s", n, len(disks), advice)
	}
	return ""
}

// findSpares leaves out the devices that have a failed brick, or whose server is about to go.
func (p *pool) findSpares(devices []mgmt.Device) {
	failing := map[string]bool{}
	for _, b := range p.failed {
		failing[b.Device] = true
	}
	p.spares = slices.DeleteFunc(slices.Clone(devices), func(d mgmt.Device) bool {
		return failing[d.ID] || p.InMaintenance(d.NodeID)
	})
	for _, x := range p.Discards {
		p.uncleared[x.Device] = true
	}
}

// sources yields the other bricks of the set that are online and have data.
func (b brick) sources(yield func(*mgmt.BrickHealth) bool) {
	for i := range b.set.Bricks {
		other := &b.set.Bricks[i]
		if other != b.BrickHealth && other.State == mgmt.BrickOnline && !other.Arbiter && !yield(other) {
			return
		}
	}
}

// margin is how many more data bricks the set can lose without losing data.
func (b brick) margin() int { return len(slices.Collect(b.sources)) - b.volume.DataBricks() }

// stillServes reports whether another server's heal daemon is connected to a brick whose own daemon is silent.
func (b brick) stillServes() bool {
	return b.State == mgmt.BrickUnknown && slices.ContainsFunc(b.set.Bricks, func(other mgmt.BrickHealth) bool {
		return other.Heal != nil && slices.Contains(other.Heal.Connected, b.Name())
	})
}

// size is how many bytes to allocate for a replacement. Nobody counts those of a brick that was named by hand, but it
// cannot hold more than the disk of any other copy has in use.
func (b brick) size() uint64 {
	if b.volume.Provision != nil {
		return b.volume.Bricks[b.index].Size
	}
	var used uint64
	for other := range b.sources {
		if n := other.Room.Total - other.Room.Free; n > 0 && (used == 0 || n < used) {
			used = n
		}
	}
	if b.Arbiter {
		used /= placement.ArbiterShare
	}
	return max(used+used/10, placement.LeastSize)
}

// whyNoHealing says why a new brick in this place would not be filled, or returns "".
func (b brick) whyNoHealing() string {
	switch {
	case b.volume.Status != store.Started:
		return "the volume is not started"
	case !b.health.SelfHeal:
		return "self-heal is disabled"
	case !b.set.Quorum || b.margin() < 0:
		return "too few bricks of its set are online to rebuild it from"
	case b.set.Unfilled:
		return "its set has lost a second brick during a rebuild, which takes a person; see gofs doctor"
	}
	return ""
}

// mayServeAlone reports whether a brick can have changes of which no other has a record.
func (b brick) mayServeAlone() bool {
	return safety.Configured(b.volume, b.index).MayServeAlone(b.index % b.volume.Replica)
}

// isLevel reports whether the others have all that a brick has. Of an offline one we only know whether that was so.
func (b brick) isLevel(was bool) bool {
	if b.State != mgmt.BrickOnline {
		return was && b.set.Missing <= 1
	}
	return b.set.Missing == 0 && (b.Heal == nil && was || b.Heal != nil && b.Heal.Total == 0)
}

// whyIrreplaceable says why replacing a failed brick could do harm, or returns "".
func (b brick) whyIrreplaceable(wasLevel bool) string {
	switch {
	case b.set.OnlyCopy != nil:
		return "it may have the only good copy of something; gofs doctor says what"
	case b.mayServeAlone() && !wasLevel:
		return "it may be newer than the other copy, and no arbiter can tell; if it is lost, replace it yourself"
	case b.cause.text == doesNotRun && b.volume.RebuildOf(b.index) != nil:
		return "it is itself a replacement, and another would probably fail as well; its log says why"
	}
	return ""
}

// progress describes the repair that is filling a brick.
func (b brick) progress(now time.Time) mgmt.PlanItem {
	begun := b.volume.RebuildOf(b.index)
	m := mgmt.PlanItem{Volume: b.volume.Name, Brick: begun.From, Reason: begun.Reason, To: b.Name(), Device: b.Device,
		Size: b.volume.Bricks[b.index].Size, State: mgmt.ItemRunning}
	if m.Waiting = b.whyStalled(now.Sub(begun.Began)); m.Waiting != "" {
		m.State = mgmt.ItemStalled
	}
	if b.Arbiter {
		return m
	}
	for other := range b.sources {
		m.Total = max(m.Total, other.Used)
	}
	m.Copied = min(b.Used, m.Total)
	if took := now.Sub(begun.Began); took >= time.Second && m.State == mgmt.ItemRunning {
		m.Rate, m.Left = m.Copied/uint64(took/time.Second), mgmt.TimeLeft(took, m.Copied, m.Total)
	}
	return m
}

// whyStalled says why a new brick of this age is not being filled, or returns "". It then holds up only its own set.
func (b brick) whyStalled(age time.Duration) string {
	if why := b.whyNoHealing(); why != "" {
		return why
	}
	if b.State != mgmt.BrickOnline && age > time.Minute {
		return strings.TrimSuffix("the new brick is not running: "+b.Reason, ": ")
	}
	pending, hopeless := 0, 0
	for other := range b.sources {
		if h := other.Heal; h != nil {
			pending, hopeless = pending+h.Total, hopeless+h.Split+h.Stuck
		}
	}
	if pending > 0 && hopeless >= pending {
		return "the remaining entries cannot be healed; gofs doctor says why"
	}
	return ""
}
