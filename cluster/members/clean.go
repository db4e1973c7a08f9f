package members

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// FreshFor is how long marks that were read are believed without a lease. Bricks call back if they change earlier.
const FreshFor = fop.PromiseTime

// Cleanliness remembers that a moment ago all bricks were up, and no copy in the set was known to have missed anything.
// While that holds, one brick answers for all.
type Cleanliness struct {
	until    atomic.Pointer[time.Time] // up to when it is believed; nil: it is not
	ended    atomic.Uint64             // how often the belief was ended
	outdated atomic.Uint64             // how often the answers under way ceased to count: see Moment
	wanted   xlator.Instant            // when Now was called last
	// again has the bricks asked at once. Else each file that programs look at in the first quarter of a second after a
	// pause would cost a request to every brick.
	again chan struct{}
	// interrupted: the set was not clean at the last look. Used by pollClean only, as breaks is.
	interrupted bool
	breaks      uint64 // the sum of what the bricks said last as StateReply.Breaks
	// unanswered: the log says already that a brick does not answer the question.
	unanswered atomic.Bool
}

// ofInterest is how long after a call of Now the client goes on to ask the bricks.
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

// left returns for how long after now the belief lasts. The machine's clock may be set back, and its monotonic clock
// stands still while it sleeps. Either would outlast the bricks' promise, so the belief ends by whichever is first.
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

// Epoch changes when something may have been missed that a brick would have called back for.
func (c *Cleanliness) Epoch() uint64 { return c.ended.Load() }

// Warned notes that a brick has given up waiting for a client that answers early (xlators/upcall). Its answers may be
// old from now on, and no marks say so yet.
func (g *Group) Warned() {
	g.EndClean() // first: what is asked again must not go to one brick
	g.Clean.outdated.Add(1)
}

// A Moment is the time just before one brick is asked for all. The request may arrive after that brick's copy has
// become stale, and is being healed. So the answer counts only if the moment is not Outdated.
type Moment struct {
	of       *Cleanliness
	outdated uint64
}

// Moment returns the present one. It is called before it is decided whether one brick answers for all.
func (c *Cleanliness) Moment() Moment { return Moment{c, c.outdated.Load()} }

// Outdated reports whether a brick has warned since (Group.Warned), or the set has ceased to be clean.
func (m Moment) Outdated() bool { return m.of.outdated.Load() != m.outdated }

// disbelieve ends the belief. Bricks call back only for the first file of which a copy misses something. So no answer
// counts that was asked for under the belief, whichever file it is about.
func (c *Cleanliness) disbelieve() {
	if c.until.Swap(nil) != nil {
		c.outdated.Add(1)
	}
}

// EndClean ends the belief: a brick came or went, or a copy has missed something.
func (g *Group) EndClean() {
	g.Clean.ended.Add(1)
	g.Clean.disbelieve()
	g.Tell(xlator.Event{Kind: xlator.Recall})
}

// KeepClean keeps this client's knowledge of whether the set is clean, until done is closed. It works beside all else:
// giving up leases waits for disks, and the knowledge would end meanwhile.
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

// nothingPending asks all children how many inodes they know of which a copy has missed something, and reports whether
// each says 0. breaks is the sum of what they say of callbacks that may have been missed.
func (g *Group) nothingPending(ctx context.Context) (breaks uint64, clean bool) {
	answers := AskBricks(ctx, g, g.All(), xlator.Brick.Pending,
		&fop.PendingReq{Req: fop.Req{Caller: Internal}, Promise: true})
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
