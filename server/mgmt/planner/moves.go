package planner

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/gofs/gofs/internal/parse"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/placement"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/volfile/volgen"
)

// Running bricks move for two reasons: their device is being drained, or it is much fuller than another
// (docs/manual/moves.md). Repairs come first, then drains, then balance.
//
// A device's load is the share of its size that is allocated. A move for balance leaves both of its devices less loaded
// than the fuller one was. So the loads, sorted from the highest, get lower with each move, and the pool comes to rest
// (TestYearsOfFailures). For example, a device with 80 % gives a brick of 20 % to one with 40 %, but not to one with
// 60 %.

const (
	// mostMoving is how many running bricks the pool copies at a time, and mostBalancing how many of them for balance.
	mostMoving, mostBalancing = 4, 2
	// lookAhead bounds the moves for balance in one plan.
	lookAhead = 20
	// Loads count as even unless they differ by imbalance. A move has to lower the higher one by leastGain, or by all
	// of a smaller brick.
	imbalance, leastGain = 0.1, 0.02
	// After a brick's move has failed, the next waits for firstPause, and then four times as long, up to longestPause.
	// After a person has stopped it, that is at least stopPause.
	firstPause, stopPause, longestPause = 30 * time.Second, 10 * time.Minute, 7 * 24 * time.Hour
	// avoidTime is how long balancing avoids a device after a move has failed because of it.
	avoidTime = 24 * time.Hour
)

// moveRunning returns the moves of running bricks: those under way, and then the next ones. repairing says that the
// pool has bricks to rebuild.
func (p *Planner) moveRunning(pool *pool, jobs []mgmt.Job, repairing bool) (moves []mgmt.PlanItem) {
	maps.DeleteFunc(p.refused, func(_ string, f failure) bool { return pool.now.Sub(f.retry) > lastRetry })
	for _, b := range pool.bricks {
		if j := pool.MoveOf(b.volume, b.volume.Bricks[b.index]); j != nil {
			moves, pool.busy[b.set], pool.moving[b.Name()] = append(moves, pool.follow(b, j, jobs)), true, true
		}
	}
	// A move that has stalled must not hold up the others. It still takes space, so it counts for a quarter.
	runs := func(m mgmt.PlanItem) bool { return m.State == mgmt.ItemRunning }
	stalled := len(slices.DeleteFunc(slices.Clone(moves), runs))
	pool.copying = len(moves) - stalled + stalled/4
	draining := false
	for _, b := range pool.bricks {
		d := pool.Devices[b.Device]
		if d != nil && d.State == mgmt.Emptying && !pool.moving[b.Name()] && !pool.repaired[b.Name()] {
			m := pool.drain(b, p.refused[b.Name()])
			moves, draining = append(moves, m), draining || m.State != mgmt.ItemBlocked
		}
	}
	if repairing || draining || pool.outage != "" || len(pool.Maintenance) > 0 || pool.IsSplitting() {
		p.uneven = time.Time{}
		return moves
	}
	return append(moves, p.balance(pool)...)
}

// adviceOnMoves returns a sentence if a person's move in the set of b may have the server that its repair needs.
func (pool *pool) adviceOnMoves(b brick) string {
	for _, other := range b.volume.SetOf(b.index) {
		if j := pool.MoveOf(b.volume, other); j != nil && !j.Move.Planned {
			return fmt.Sprintf(" (server %s is kept for a move; gofs job stop %s %s:%s ends that)", j.Move.To.Host,
				b.volume.Name, j.Kind, j.Subject)
		}
	}
	return ""
}

// servesOn reports whether a brick of b's set is online on a node.
func (b brick) servesOn(node string) bool {
	return slices.ContainsFunc(b.set.Bricks, func(other mgmt.BrickHealth) bool {
		return other.NodeID == node && other.State == mgmt.BrickOnline
	})
}

// follow describes a move that is under way.
func (pool *pool) follow(b brick, j *store.Job, jobs []mgmt.Job) mgmt.PlanItem {
	to := b.volume.Target(j.Move)
	m := mgmt.PlanItem{Volume: b.volume.Name, Brick: b.Name(), Reason: j.Move.Reason, Live: true, Job: j.ID,
		To: to.Name(), Device: to.Device, Size: to.Size, State: mgmt.ItemRunning}
	if k := slices.IndexFunc(jobs, func(seen mgmt.Job) bool { return seen.ID == j.ID }); k >= 0 {
		p := &jobs[k].Total
		m.Copied, m.Total, m.Left, m.Waiting = p.Bytes, max(p.TotalBytes, p.Bytes), p.Left, jobs[k].Waiting
		m.Rate = p.Bytes / uint64(max(p.Took/time.Second, 1))
	}
	if j.Paused {
		m.Left, m.Waiting = 0, fmt.Sprintf("it is paused; gofs job resume %s %s:%s", m.Volume, j.Kind, j.Subject)
	} else if b.volume.Status != store.Started {
		m.Waiting = "the volume is not started"
	}
	if m.Waiting != "" {
		m.State = mgmt.ItemStalled
	}
	// A device also looks offline if its server is slow to answer. That is no reason to throw a long copy away.
	if d := pool.Devices[to.Device]; j.Move.Planned && d != nil {
		if !d.Takes() || !pool.NodeLabels[d.Node].Takes() {
			m.State, m.Waiting = mgmt.ItemCancelled, "its new device no longer takes bricks"
		} else if pool.starved[b.set] && !b.servesOn(d.Node) { // each would wait for the other
			m.State, m.Waiting = mgmt.ItemCancelled, "a repair of its set needs the space"
		} else if pool.unusable[d.ID] && m.State == mgmt.ItemStalled && !j.Paused {
			m.State, m.Waiting, m.TargetFailed = mgmt.ItemCancelled, "its new device is offline", true
		}
	}
	return m
}

// drain returns the move for a brick on a device that is being drained.
func (pool *pool) drain(b brick, refused failure) mgmt.PlanItem {
	m := mgmt.PlanItem{Volume: b.volume.Name, Brick: b.Name(), Reason: "its device is being drained", Live: true,
		Size: b.volume.Bricks[b.index].Size}
	if b.volume.Provision == nil {
		m.Size = max(m.Size, b.size())
	}
	if m.Waiting = pool.whyImmovable(b, refused); m.Waiting != "" {
		m.State = mgmt.ItemBlocked
		return m
	}
	tried := refused.tried
	if last := pool.LastMove(b.volume, b.volume.Bricks[b.index]); last != nil && last.Failure() != "" {
		tried = append(slices.Clip(tried), last.Move.To.Device)
	}
	d, err := pool.spare(b, m.Size, tried)
	if err != nil {
		m.State, m.Waiting = mgmt.ItemBlocked, err.Error()
		return m
	}
	pool.schedule(&m, b, d, mostMoving)
	return m
}

// schedule takes the space for a move, and makes it ready unless most are under way already.
func (pool *pool) schedule(m *mgmt.PlanItem, b brick, d *mgmt.Device, most int) {
	m.To, m.Device, m.State = d.Host+":"+d.Path, d.ID, mgmt.ItemQueued
	d.Free, d.Promised = d.Free-m.Size, d.Promised+m.Size
	switch {
	case pool.busy[b.set]:
		m.Waiting = "another brick of its set is being moved or rebuilt"
	case pool.copying >= most:
		m.Waiting = fmt.Sprintf("the pool moves %d bricks at a time", most)
	default:
		m.State, pool.busy[b.set] = mgmt.ItemReady, true
		pool.copying++
	}
}

// whyImmovable says why the move of a brick should not begin now, or returns "".
func (pool *pool) whyImmovable(b brick, refused failure) string {
	switch {
	case b.volume.Status != store.Started:
		return "the volume is not started"
	case b.State != mgmt.BrickOnline:
		return "it is offline; gofs device drain replaces it if its set has other copies"
	case b.set.Missing > 0:
		return "another brick of its set is offline"
	case pool.now.Before(refused.retry):
		return refused.refusal
	}
	// A move that fails for a reason of its own may have copied terabytes first.
	pause, last := firstPause/4, (*store.Job)(nil)
	for _, j := range pool.History[b.volume.Name] {
		if j.Move != nil && j.Move.From.Holder() == b.volume.Bricks[b.index].Holder() {
			pause, last = min(4*pause, longestPause), cmp.Or(last, j)
		}
	}
	if last != nil && last.State == store.JobStopped {
		pause = max(pause, stopPause)
	}
	if last == nil || pool.now.Sub(last.Ended) >= pause {
		return ""
	}
	return fmt.Sprintf("its last move has ended early (%s); the next begins in %v", cmp.Or(last.Failure(), "stopped"),
		last.Ended.Add(pause).Sub(pool.now).Round(time.Second))
}

// balance returns the next moves that level the loads. They wait for their delay, since more disks may be about to
// be added.
func (p *Planner) balance(pool *pool) (moves []mgmt.PlanItem) {
	if len(pool.spares) != p.spares || p.uneven.IsZero() {
		p.uneven, p.spares = pool.now, len(pool.spares)
	}
	s := pool.newBalancer(p.refused)
	for len(moves) < lookAhead {
		b, from, to := s.next()
		if to == nil {
			break
		}
		m := mgmt.PlanItem{Volume: b.volume.Name, Brick: b.Name(), Live: true, Size: b.size(),
			Reason: fmt.Sprintf("its device is %.0f %% allocated, and the new one %.0f %%", 100*load(from, 0),
				100*load(to, 0))}
		most := mostBalancing
		if m.Left = max(delay(b.volume, volgen.AutoBalanceDelay)-pool.now.Sub(p.uneven), 0); m.Left > 0 {
			most = 0
		}
		if pool.schedule(&m, b, to, most); m.Left > 0 {
			m.State, m.Waiting = mgmt.ItemDelayed, "more devices may be added ("+volgen.AutoBalanceDelay+")"
		}
		from.Promised, s.planned[b.set] = from.Promised-m.Size, true
		moves = append(moves, m)
	}
	if moves == nil && pool.copying == 0 {
		p.uneven = time.Time{}
	}
	return moves
}

// A balancer finds the moves for balance.
type balancer struct {
	pool    *pool
	refused map[string]failure
	devices []*mgmt.Device           // their Promised leaves out what is about to go
	bricks  map[string][]brick       // those that may move, by device, the largest first
	planned map[*mgmt.SetHealth]bool // sets that get no further move in this plan
	avoided map[string]bool          // IDs of devices that get no brick
}

func (pool *pool) newBalancer(refused map[string]failure) *balancer {
	s := &balancer{pool: pool, refused: refused, bricks: map[string][]brick{}, planned: maps.Clone(pool.busy),
		avoided: pool.badTargets(refused)}
	leaving := map[string]uint64{}
	for _, x := range pool.Discards {
		leaving[x.Device] += x.Size
	}
	for _, b := range pool.bricks {
		if pool.moving[b.Name()] {
			leaving[b.Device] += b.volume.Bricks[b.index].Size
		} else if b.movesForBalance() {
			s.bricks[b.Device] = append(s.bricks[b.Device], b)
		}
	}
	for i := range pool.spares {
		if d := &pool.spares[i]; d.State == mgmt.Enabled && d.Problem == "" && d.Size > 0 {
			d.Promised -= min(d.Promised, leaving[d.ID])
			s.devices = append(s.devices, d)
			slices.SortStableFunc(s.bricks[d.ID], func(a, b brick) int { return cmp.Compare(b.size(), a.size()) })
		}
	}
	return s
}

// movesForBalance reports whether balancing may move a brick. An arbiter weighs next to nothing, a brick without copies
// would make applications pause, and the evidence of rot would be deleted with the old directory. A place that a
// person has chosen is kept until they allow moves.
func (b brick) movesForBalance() bool {
	if _, chosen := b.volume.Option(volgen.AutoBalance); b.volume.Bricks[b.index].Named && !chosen {
		return false
	}
	return b.volume.Provision != nil && b.volume.Replica > 1 && !b.Arbiter && (b.Rot == nil || b.Rot.Evidence == 0)
}

// badTargets returns the devices that may be unable to take a brick, although they look healthy.
func (pool *pool) badTargets(refused map[string]failure) map[string]bool {
	bad := maps.Clone(pool.uncleared)
	for _, f := range refused {
		for _, id := range f.tried {
			bad[id] = true
		}
	}
	for _, jobs := range pool.History {
		for _, j := range jobs {
			if j.Move != nil && j.Parts[0].Progress.TargetFailed && pool.now.Sub(j.Ended) < avoidTime {
				bad[j.Move.To.Device] = true
			}
		}
	}
	return bad
}

// load is the share of a device that is allocated once it has more bytes.
func load(d *mgmt.Device, more uint64) float64 { return float64(d.Promised+more) / float64(d.Size) }

// next returns the largest brick of the fullest device for which there is a better one. to is nil if there is none.
func (s *balancer) next() (_ brick, from, to *mgmt.Device) {
	slices.SortStableFunc(s.devices, func(a, b *mgmt.Device) int { return cmp.Compare(load(a, 0), load(b, 0)) })
	for _, from := range slices.Backward(s.devices) {
		emptier, _ := slices.BinarySearchFunc(s.devices, load(from, 0)-imbalance,
			func(d *mgmt.Device, most float64) int { return cmp.Or(cmp.Compare(load(d, 0), most), -1) })
		if emptier == 0 {
			break
		}
		for _, b := range s.bricks[from.ID] {
			if to := s.better(b, from, s.devices[:emptier]); to != nil {
				return b, from, to
			}
		}
		delete(s.bricks, from.ID) // the next plan looks again
	}
	return brick{}, nil, nil
}

// better returns the device among emptier to which a brick should move, or nil.
func (s *balancer) better(b brick, from *mgmt.Device, emptier []*mgmt.Device) *mgmt.Device {
	if s.planned[b.set] || !parse.IsOn(option(b.volume, volgen.AutoBalance)) ||
		s.pool.whyImmovable(b, s.refused[b.Name()]) != "" {
		return nil
	}
	q := Replacement(s.pool.State, b.volume, b.index)
	most := load(from, 0) - min(leastGain, float64(q.Size)/float64(from.Size))
	for _, d := range emptier {
		if load(d, q.Size) <= most && !s.avoided[d.ID] && placement.IsNoWorse(d, from, q) {
			return d
		}
	}
	return nil
}
