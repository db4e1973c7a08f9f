package members

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/internal/rules/timeouts"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// FreshFor is how long marks may be cached without a lease. Bricks recall them if they change sooner.
const FreshFor = timeouts.MarkWatch

// Cleanliness caches which bricks are sound. Each of those has every acknowledged change of every inode, so it can
// answer for the set and grant read delegations. The set is clean if all its bricks are sound.
//
// The client asks all online bricks whom they blame. Those that nobody blames are sound if they are a quorum. The same
// request places a watch, by which the bricks notify the client before they acknowledge blame for a sound one.
//
// Invariant: a change either reaches a sound brick, which first recalls its delegations, or this client has stopped
// relying on that brick. For a change that leaves a brick out has to blame it on a quorum, and one brick of that quorum
// is sound and has the watch. tests/model/delegations.pml checks this.
//
// For example, C is offline, and A and B are sound. Other clients blame C with every change, which concerns nobody. A
// client that can reach only B and C has to blame A on B, and B then ends our reliance on A.
//
// An arbiter is the exception. It may be trailing, and so answers for the set only after a look at the inode's marks.
//
// Where two quorums need not meet, bricks are sound only all together.
type Cleanliness struct {
	all    quorum.Set
	belief atomic.Pointer[belief] // nil if no brick is sound
	// watched is the quorum.Set of the bricks whose blame the polls ask to be told of. It includes the sound ones.
	watched  atomic.Uint32
	ended    atomic.Uint64  // counts calls of EndClean
	heard    atomic.Uint64  // counts those, and all other news of blame
	outdated atomic.Uint64  // counts invalidations of requests in flight; see Moment
	wanted   xlator.Instant // when Sound was called last
	// again triggers a poll at once. Otherwise every access in the first quarter second after a pause would go to all
	// bricks.
	again chan struct{}
	// interrupted is set if the last poll found no sound bricks. Only pollClean uses it and breaks.
	interrupted bool
	breaks      uint64 // the sum of the bricks' Breaks at the last poll
	// unanswered is set once we have logged that a brick fails the poll.
	unanswered atomic.Bool
}

// A belief says which bricks are sound, and until when.
type belief struct {
	sound quorum.Set
	until time.Time
}

func (c *Cleanliness) init(all quorum.Set) {
	c.all, c.again = all, make(chan struct{}, 1)
	c.watched.Store(uint32(all))
}

// ofInterest is how long polling continues after a call of Sound.
const ofInterest = 2 * time.Second

// Sound returns the sound bricks, which are either a usable quorum or none.
func (c *Cleanliness) Sound() quorum.Set {
	t, before := time.Now(), c.wanted.Get()
	c.wanted.Set(t)
	if b := c.belief.Load(); b.left(t) > 0 {
		return b.sound
	}
	if t.Sub(before) > ofInterest {
		c.askAgain()
	}
	return 0
}

// Now reports whether the whole set is clean.
func (c *Cleanliness) Now() bool { return c.Sound() == c.all }

// OnlineAreSound reports whether the set is clean apart from its offline bricks.
func (g *Group) OnlineAreSound() bool {
	sound := g.Clean.Sound()
	return sound != 0 && sound == g.View().Up
}

// left returns how much longer a belief holds, which may be nil. The wall clock can be set back, and the monotonic
// clock stops during suspend. Either could outlast our watch on the bricks, so we use whichever expires first.
func (b *belief) left(now time.Time) time.Duration {
	if b == nil {
		return 0
	}
	return min(b.until.Sub(now), b.until.Round(0).Sub(now)) // Round strips the monotonic reading
}

func (c *Cleanliness) askAgain() {
	select {
	case c.again <- struct{}{}:
	default:
	}
}

// Believe notes that the set is clean until then. It is for tests whose bricks cannot be polled.
func (c *Cleanliness) Believe(until time.Time) { c.belief.Store(&belief{c.all, until}) }

// Term changes whenever a recall may have been missed.
func (c *Cleanliness) Term() uint64 { return c.ended.Load() }

// Warned records that a brick has stopped waiting for the holder of a write delegation (xlators/brick/upcall). Its
// answers may now be stale, although no marks say so yet.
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

// Outdated reports whether a brick has warned since (Group.Warned), or bricks have ceased to be sound.
func (m Moment) Outdated() bool { return m.of.outdated.Load() != m.outdated }

// disbelieve drops the belief. Bricks send a recall only for the first inode that is blamed, so this invalidates
// the requests in flight for all inodes.
func (c *Cleanliness) disbelieve() {
	if c.belief.Swap(nil) != nil {
		c.outdated.Add(1)
	}
}

// NoteBlame is called once the children in missed have been blamed. It need not list those that the bricks were asked
// to excuse.
func (g *Group) NoteBlame(missed quorum.Set) {
	g.Clean.heard.Add(1)
	if missed&quorum.Set(g.Clean.watched.Load()) != 0 {
		g.EndClean()
	}
}

// EndClean forgets which bricks are sound and recalls read delegations, after a change of view or new blame.
func (g *Group) EndClean() {
	g.Clean.heard.Add(1)
	term := g.Clean.ended.Add(1)
	g.Clean.disbelieve()
	g.Tell(xlator.Event{Kind: xlator.Recall, Term: term})
}

// KeepClean polls which bricks are sound, and the arbiter's pace, until done is closed. It needs its own goroutine,
// since the state would expire while the reaper waits for disks.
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
		g.pollPace()
	}
}

// pollClean asks the bricks which of them are sound, if that was of interest lately.
func (g *Group) pollClean() {
	c, start := &g.Clean, time.Now()
	if start.Sub(c.wanted.Get()) > ofInterest || c.belief.Load().left(start) > FreshFor/2 {
		return
	}
	ended, up, watched := c.ended.Load(), g.View().Up, quorum.Set(c.watched.Load())
	var sound quorum.Set
	var breaks uint64
	if g.mayBeSound(up) {
		sound, breaks = g.unblamed(context.Background(), up, watched)
	}
	switch {
	case !g.mayBeSound(sound):
		c.interrupted = true
		return
	case sound != watched: // the bricks have promised something else, so they have to be asked again
		c.interrupted = true
		g.EndClean() // first, since watched must include the sound bricks
		c.watched.Store(uint32(sound))
		c.askAgain()
		return
	case c.interrupted || c.breaks != breaks:
		c.interrupted, c.breaks = false, breaks
		g.EndClean()
		ended++
	}
	c.belief.Store(&belief{sound, start.Add(FreshFor)})
	if c.ended.Load() != ended {
		c.disbelieve()
	}
}

// mayBeSound reports whether the children in s are enough to be relied on.
func (g *Group) mayBeSound(s quorum.Set) bool {
	return s == g.All() || g.Usable(s) && !g.Quorum.Divides()
}

// unblamed has the children in up watch for blame of those in watched. It returns the children in up that none of them
// blames, or none if one does not answer. breaks is the sum of their counts of recalls that may have been missed.
func (g *Group) unblamed(ctx context.Context, up, watched quorum.Set) (unblamed quorum.Set, breaks uint64) {
	var excused []string
	for i := range (g.All() &^ watched).Each {
		excused = append(excused, g.Keys[i])
	}
	answers := Ask(up, func(i int) (*fop.PendingReply, error) {
		return g.Children[i].Brick().Pending(ctx, &fop.PendingReq{Req: fop.Req{Caller: Internal}, WatchMarks: true,
			Excused: excused, Stale: !watched.Has(i)})
	})
	unblamed = up
	for i, a := range answers.Each {
		if a.Err != nil && !fop.IsDown(a.Err) && !g.Clean.unanswered.Swap(true) {
			g.Log.Warn("a brick does not report whether heals are pending; "+
				"until it does, applications wait for all bricks on every file", "child", g.Names[i], "error", a.Err)
		}
		if a.Err != nil || a.Reply.Count != 0 && len(a.Reply.Blamed) == 0 {
			return 0, 0
		}
		unblamed &^= g.Named(a.Reply.Blamed)
		breaks += a.Reply.Breaks
	}
	return unblamed, breaks
}

// Named returns the children that a fop.BlamedReply names.
func (g *Group) Named(blamed []string) (s quorum.Set) {
	for i, key := range g.Keys {
		if slices.Contains(blamed, key) || slices.Contains(blamed, fop.AllBlamed) {
			s |= quorum.Of(i)
		}
	}
	return s
}

// A Look is the moment at which this client begins to read marks. What is read holds as of that moment.
type Look struct {
	At      time.Time
	Version uint64 // of the View
	heard   uint64 // Cleanliness.heard
	Moment
}

// BeginLook returns the present moment; v is the view by which the bricks are asked.
func (g *Group) BeginLook(v *View) Look {
	return Look{time.Now(), v.Version, g.Clean.heard.Load(), g.Clean.Moment()}
}

// StillHolds reports whether this client has not heard of a missed change since l.
func (g *Group) StillHolds(l Look) bool { return g.Clean.heard.Load() == l.heard }
