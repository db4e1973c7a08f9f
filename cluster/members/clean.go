package members

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/gofs/gofs/internal/timeouts"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// FreshFor is how long marks may be cached without a lease. Bricks recall them if they change sooner.
const FreshFor = timeouts.MarkWatch

// Cleanliness caches the fact that the set is clean: all bricks are online, and no copy is blamed. While that holds,
// any one brick can answer for the set.
type Cleanliness struct {
	until    atomic.Pointer[time.Time] // when the cached state expires; nil if not clean
	ended    atomic.Uint64             // counts calls of EndClean
	outdated atomic.Uint64             // counts invalidations of requests in flight; see Moment
	wanted   xlator.Instant            // when Now was called last
	// again triggers a poll at once. Otherwise every access in the first quarter second after a pause would go to all
	// bricks.
	again chan struct{}
	// interrupted is set if the last poll found the set not clean. Only pollClean uses it and breaks.
	interrupted bool
	breaks      uint64 // the sum of the bricks' Breaks at the last poll
	// unanswered is set once we have logged that a brick fails the poll.
	unanswered atomic.Bool
}

// ofInterest is how long polling continues after a call of Now.
const ofInterest = 2 * time.Second

// Now reports whether the whole set is clean.
func (c *Cleanliness) Now() bool {
	t, before := time.Now(), c.wanted.Get()
	c.wanted.Set(t)
	if c.left(t) > 0 {
		return true
	}
	if t.Sub(before) > ofInterest {
		c.askAgain()
	}
	return false
}

// left returns how much longer the set counts as clean. The wall clock can be set back, and the monotonic clock stops
// during suspend. Either could outlast our watch on the bricks, so we use whichever expires first.
func (c *Cleanliness) left(now time.Time) time.Duration {
	until := c.until.Load()
	if until == nil {
		return 0
	}
	return min(until.Sub(now), until.Round(0).Sub(now)) // Round strips the monotonic reading
}

func (c *Cleanliness) askAgain() {
	select {
	case c.again <- struct{}{}:
	default:
	}
}

// Believe notes that the set is clean until then.
func (c *Cleanliness) Believe(until time.Time) { c.until.Store(&until) }

// Term changes whenever a recall may have been missed.
func (c *Cleanliness) Term() uint64 { return c.ended.Load() }

// Warned records that a brick has stopped waiting for the holder of a write delegation (xlators/upcall). Its answers
// may now be stale, although no marks say so yet.
func (g *Group) Warned() {
	g.EndClean() // first, so that retries do not go to a single brick
	g.Clean.outdated.Add(1)
}

// A Moment is the time just before one brick is asked for all. The request may arrive after that brick's copy has
// become stale, and is being healed. So the answer counts only if the moment is not Outdated.
type Moment struct {
	of       *Cleanliness
	outdated uint64
}

// Moment returns the current moment. Call it before deciding whether one brick may answer for the set.
func (c *Cleanliness) Moment() Moment { return Moment{c, c.outdated.Load()} }

// Outdated reports whether a brick has warned since (Group.Warned), or the set has ceased to be clean.
func (m Moment) Outdated() bool { return m.of.outdated.Load() != m.outdated }

// disbelieve drops the clean state. Bricks send a recall only for the first inode that is blamed, so this invalidates
// the requests in flight for all inodes.
func (c *Cleanliness) disbelieve() {
	if c.until.Swap(nil) != nil {
		c.outdated.Add(1)
	}
}

// EndClean drops the clean state and recalls read delegations, after a change of view or new blame.
func (g *Group) EndClean() {
	g.Clean.ended.Add(1)
	g.Clean.disbelieve()
	g.Tell(xlator.Event{Kind: xlator.Recall})
}

// KeepClean polls whether the set is clean until done is closed. It needs its own goroutine, since the state would
// expire while the reaper waits for disks.
func (g *Group) KeepClean(done <-chan struct{}, every time.Duration) {
	tick := time.NewTicker(every)
	defer tick.Stop()
	for {
		select {
		case <-done:
			return
		case <-tick.C:
		case <-g.Clean.again:
		}
		g.pollClean()
	}
}

// pollClean asks the bricks whether the set is clean, if that was of interest lately.
func (g *Group) pollClean() {
	c, start := &g.Clean, time.Now()
	if start.Sub(c.wanted.Get()) > ofInterest || c.left(start) > FreshFor/2 {
		return
	}
	ended := c.ended.Load()
	breaks, clean := uint64(0), g.View().Up == g.All()
	if clean {
		breaks, clean = g.nothingPending(context.Background())
	}
	if !clean {
		c.interrupted = true
		return
	}
	if c.interrupted || c.breaks != breaks {
		c.interrupted, c.breaks = false, breaks
		g.EndClean()
		ended++
	}
	c.Believe(start.Add(FreshFor))
	if c.ended.Load() != ended {
		c.disbelieve()
	}
}

// nothingPending reports whether no child has any pending heals. breaks is the sum of their counts of recalls that may
// have been missed.
func (g *Group) nothingPending(ctx context.Context) (breaks uint64, clean bool) {
	answers := AskBricks(ctx, g, g.All(), xlator.Brick.Pending,
		&fop.PendingReq{Req: fop.Req{Caller: Internal}, WatchMarks: true})
	for i, a := range answers.Each {
		if a.Err != nil && !fop.IsDown(a.Err) && !g.Clean.unanswered.Swap(true) {
			g.Log.Warn("a brick does not report whether heals are pending; "+
				"until it does, applications wait for all bricks on every file", "child", g.Names[i], "error", a.Err)
		}
		if a.Err != nil || a.Reply.Count != 0 {
			return 0, false
		}
		breaks += a.Reply.Breaks
	}
	return breaks, true
}

// A Look is the moment at which this client begins to read marks. What is read holds as of that moment.
type Look struct {
	At      time.Time
	Version uint64 // of the View
	ended   uint64 // Cleanliness.ended
	Moment
}

// BeginLook returns the present moment; v is the view by which the bricks are asked.
func (g *Group) BeginLook(v *View) Look {
	return Look{time.Now(), v.Version, g.Clean.ended.Load(), g.Clean.Moment()}
}

// StillHolds reports whether this client has not heard of a missed change since l.
func (g *Group) StillHolds(l Look) bool { return g.Clean.ended.Load() == l.ended }
