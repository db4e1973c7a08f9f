package members

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/gofs/gofs/cluster/trail"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A pace says whether the arbiter is so much slower than the data bricks that changes should not wait for it.
type pace struct {
	always bool // option trailing-arbiter; with "never" there is no Group.Trail
	slow   atomic.Bool

	// Only pollPace uses these.
	measured time.Time
	arrivals uint64 // View.Arrivals at that time
}

const (
	// paceEvery is how often the round trips are measured while the set is in use.
	paceEvery = 2 * time.Second
	// paceSamples is how many round trips are timed. The shortest counts, since the others may have waited for a CPU.
	paceSamples = 3
	// leastLag is more than a LAN's round trips differ by. A set that trails has more states, and fewer copies of its
	// latest marks, so that is kept for an arbiter at another site.
	leastLag = 5 * time.Millisecond
)

// queueArbiter puts a queue in front of the arbiter, unless option trailing-arbiter forbids that or the data bricks
// cannot decide for the set. It fails if the option is invalid.
func (g *Group) queueArbiter(opts xlator.Options) error {
	mode := opts.Str("trailing-arbiter", "auto")
	if !slices.Contains([]string{"auto", "always", "never"}, mode) {
		return fmt.Errorf("option trailing-arbiter is %q; use auto, always or never", mode)
	}
	if mode == "never" || g.Arbiter < 0 || !g.Quorum.Met(g.Storing()) || g.Quorum.Divides() {
		return nil
	}
	if conn, ok := g.Children[g.Arbiter].(trail.Connection); ok {
		g.Trail, g.pace.always = trail.Over(conn), mode == "always"
		g.Children = slices.Clone(g.Children)
		g.Children[g.Arbiter] = g.Trail
	}
	return nil
}

// ArbiterMayTrail reports whether the arbiter is slow, and the set is clean. The data bricks then know everything that
// it knows, so it has nothing to add while they agree.
func (g *Group) ArbiterMayTrail() bool {
	return g.Trail != nil && (g.pace.always || g.pace.slow.Load()) && g.Clean.Now()
}

// pollPace measures the round trips, if that is due. An arbiter on this machine is never slow.
func (g *Group) pollPace() {
	p, v := &g.pace, g.View()
	due := v.Arrivals != p.arrivals ||
		time.Since(p.measured) > paceEvery && time.Since(g.Clean.wanted.Get()) < ofInterest
	if g.Trail == nil || p.always || v.Up != g.All() || !due {
		return
	}
	p.measured, p.arrivals = time.Now(), v.Arrivals
	var ofData, ofArbiter time.Duration
	for n := 0; n < paceSamples && !v.Here.Has(g.Arbiter); n++ {
		data, arbiter := g.roundTrips()
		ofData, ofArbiter = min(cmp.Or(ofData, data), data), min(cmp.Or(ofArbiter, arbiter), arbiter)
	}
	slow := ofArbiter > ofData+max(ofData/2, leastLag)
	if p.slow.Swap(slow) != slow {
		g.Log.Info("the arbiter's pace has changed; changes do not wait for a slow one", "child", g.Names[g.Arbiter],
			"slow", slow, "round_trip", ofArbiter, "of_data_bricks", ofData)
	}
}

// roundTrips returns how long the slowest data brick and the arbiter take to answer a trivial question.
func (g *Group) roundTrips() (data, arbiter time.Duration) {
	for i, a := range Ask(g.All(), func(i int) (time.Duration, error) {
		began := time.Now()
		_, err := g.Children[i].Brick().Busy(context.Background(), &fop.BusyReq{Req: fop.Req{Caller: Internal}})
		return time.Since(began), err
	}).Each {
		if i == g.Arbiter {
			arbiter = a.Reply
		} else {
			data = max(data, a.Reply)
		}
	}
	return data, arbiter
}
