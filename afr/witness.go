package afr

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/lease"
	"github.com/gofs/gofs/cluster/members"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/internal/assert"
	"github.com/gofs/gofs/internal/rules/timeouts"
	"github.com/gofs/gofs/xlators/fop"
)

// In a set of two that has the pool as its witness, a client needs both bricks unless one has granted it the right to
// use it alone (xlators/brick/witness). A tiebreaker gets that right and gives it back.
//
// It also takes the right while both bricks are online, if one serves alone anyway. Otherwise a file could not be
// changed until its stale copy was healed.
//
// A set of two has no majority to settle differences, so it has further rules:
//
//   - A change that was interrupted is decided by the brick that serves alone. The client blames the partner for it,
//     and that brick's verdict on a namespace operation is complete. The heal daemon asks a brick whether it serves
//     alone before it accepts its verdict.
//   - If one brick refuses a change because of a fence that has not reached the other, the fence was never completed,
//     and the brick is made to follow instead of being blamed (insist).
//   - After an interrupted change of metadata, the two copies are reconciled before either judges the next request
//     (TestCommitOnOneBrickOfTwo).
//   - A copy that has missed its removal blames itself before the healer takes its last name (blameLastCopy in
//     afr/heal). An application that has the file open on that brick alone then gets ESTALE rather than stale data.
type tiebreaker struct {
	r       *replicaSet
	woken   chan struct{}
	stop    context.CancelFunc
	stopped <-chan struct{}
	loop    sync.WaitGroup
	// asking has a token during ask. A request that says that we have no right must not overtake one that gets it.
	asking chan struct{}
	wanted atomic.Uint32 // the brick, as a set, whose partner's disk has failed a request since the last look

	mu    sync.Mutex
	asked uint64        // guarded by mu; the View.Version for which the bricks were last asked
	news  chan struct{} // guarded by mu; closed and replaced when they have answered

	// These are guarded by asking.
	lastUp   set       // the bricks that were online at the previous look
	claimAt  time.Time // when the only online brick may be asked to claim the set
	reported bool      // the log says that it has refused
}

// start runs the tiebreaker until close is called, if the set has a witness.
func (t *tiebreaker) start(r *replicaSet) {
	ctx, stop := context.WithCancel(context.Background())
	t.r, t.stop, t.stopped = r, stop, ctx.Done()
	t.woken, t.asking, t.news = make(chan struct{}, 1), make(chan struct{}, 1), make(chan struct{})
	if r.group.Quorum.Witnessed() {
		r.group.WantAlone = func(sound set) { t.wanted.Store(uint32(sound)); t.wake() }
		t.loop.Go(func() { t.run(ctx) })
	}
}

// wake is called after a brick has connected or disconnected. It does not block.
func (t *tiebreaker) wake() {
	select {
	case t.woken <- struct{}{}:
	default:
	}
}

func (t *tiebreaker) close() {
	t.stop()
	t.loop.Wait()
}

func (t *tiebreaker) run(ctx context.Context) {
	for ctx.Err() == nil {
		t.claim(ctx, set(t.wanted.Swap(0)))
		t.asking <- struct{}{}
		v, pause := t.r.group.View(), timeouts.WitnessPoll
		t.ask(ctx, v, v.Up, t.action(v))
		<-t.asking
		if !t.r.group.Usable(v.Up) { // programs are waiting
			pause /= 4
		}
		t.mu.Lock()
		t.asked = v.Version
		close(t.news)
		t.news = make(chan struct{})
		t.mu.Unlock()
		select {
		case <-ctx.Done():
		case <-t.woken:
		case <-time.After(pause):
		}
	}
}

// action decides what to ask of the online bricks. A client that has lost one brick claims at once. One that has only
// just reached its first waits for the other, which would have to be readmitted after each start of the volume,
// unless the other is behind anyway.
func (t *tiebreaker) action(v *members.View) fop.WitnessAction {
	if v.Up != t.lastUp {
		t.claimAt, t.reported = time.Now(), false
		if t.lastUp != t.r.group.All() {
			t.claimAt = t.claimAt.Add(timeouts.FirstClaim)
		}
		t.lastUp = v.Up
	}
	if v.Up.Len() == 1 && !time.Now().Before(t.claimAt) {
		return fop.ClaimAlone
	}
	if v.Up.Len() == 1 {
		return fop.ResumeAlone
	}
	return fop.FollowAlone
}

// claim asks for the right to go on with done, if that is one brick. The other may have been lost just now, or have a
// disk that is full, failing or hanging.
func (t *tiebreaker) claim(ctx context.Context, done set) {
	g := t.r.group
	if done.Len() != 1 || !g.Quorum.Witnessed() || g.Quorum.Entitles(done) {
		return
	}
	t.asking <- struct{}{}
	defer func() { <-t.asking }()
	for range 2 { // the other brick's disconnect may change the view meanwhile
		if v := g.View(); v.Alone == 0 && v.Up&done != 0 {
			t.ask(ctx, v, done, fop.ClaimAlone)
		}
	}
}

// ask takes the right from one of bricks that grants it, or gives it back to one that has stopped. The caller has the
// token of asking.
func (t *tiebreaker) ask(ctx context.Context, v *members.View, bricks set, do fop.WitnessAction) {
	g := t.r.group
	answers := members.Ask(bricks, func(i int) (*fop.Answer, error) {
		return g.Children[i].Brick().Witness(ctx, &fop.WitnessReq{Req: fop.Req{Caller: members.Internal}, Do: do,
			Holds: v.Alone.Has(i)})
	})
	var granting, refusing set
	for i := range answers.OK().Each {
		if answers.Of(i).Yes {
			granting |= quorum.Of(i)
		} else {
			refusing |= quorum.Of(i)
		}
	}
	switch {
	case granting.Len() == 1 && v.Alone == 0:
		t.use(v, granting)
	case granting == g.All(): // "gofs cluster recover" has split the pool, so neither can be believed
		t.use(v, 0)
	case refusing&v.Alone != 0 && (v.Up != g.All() || t.r.locksAreEverywhere()):
		t.use(v, 0)
	case do == fop.ClaimAlone && granting == 0 && !t.reported:
		t.reported = true
		g.ReportNoQuorum()
		g.Log.Warn("a brick of a set of two may not serve alone: it may lack changes, or the pool has no majority "+
			"to confirm that it does not; run gofs doctor on a server", "child", g.Names[bricks.Lowest()])
	}
}

// use makes alone the brick that may be used alone, or none, unless the view has changed since v.
func (t *tiebreaker) use(v *members.View, alone set) {
	if t.r.group.SetAlone(v, alone) {
		t.r.viewChanged()
	}
}

// await returns once the bricks have been asked in the present view, or ctx has ended. Until then, a brick that has
// just reconnected only seems to be no quorum.
func (t *tiebreaker) await(ctx context.Context) {
	if !t.r.group.Quorum.Witnessed() {
		return
	}
	for version := t.r.group.View().Version; ctx.Err() == nil; {
		t.mu.Lock()
		asked, news := t.asked, t.news
		t.mu.Unlock()
		if asked >= version {
			return
		}
		select {
		case <-ctx.Done():
		case <-t.stopped:
			return
		case <-news:
		}
	}
}

// prevailAlone makes the copy of the brick that serves alone the outcome of an interrupted change of class, by blaming
// the offline partner. It reports whether it has. Healing would wait for the partner, since a healer cannot know that
// it will not serve with another outcome first.
func (r *replicaSet) prevailAlone(ctx context.Context, l *lease.Lease, class changes.Class) bool {
	v := r.group.View()
	if v.Alone == 0 || l.Members(v) != v.Alone {
		return false
	}
	classes := []changes.Class{class}
	if class == changes.Metadata { // size and times follow the data
		classes = append(classes, changes.Data)
	}
	for _, c := range classes {
		if !l.Undecided(c) {
			continue
		} else if l.Good(c)&v.Alone == 0 {
			return false
		} else if stored, _ := r.leases.Blame(ctx, l, c, r.group.All()&^v.Alone, nil, v.Alone); stored == 0 {
			return false
		}
		assert.Reached("lone-brick-settles-change")
	}
	return true
}

// locksAreEverywhere reports whether both bricks hold all of this client's programs' locks, other than lost ones. A
// lock on one brick would be lost with the right to use that brick alone.
func (r *replicaSet) locksAreEverywhere() bool {
	return !slices.ContainsFunc(r.locked.all(), func(f *file) bool {
		return !f.lockLost.Load() && slices.ContainsFunc(f.lockSummary(), func(l fop.HeldLock) bool {
			return set(l.Handle)|set(f.lostOn.Load()) != r.group.All()
		})
	})
}

// noteLostOn is called when child i lacks the file. In a witnessed pair it checks whether the other copy is unlinked.
// Healing needs a name, so child i then never gets the file, and cannot give its locks to anybody else.
func (f *file) noteLostOn(ctx context.Context, i int) {
	g := f.r.group
	if !g.Quorum.Witnessed() {
		return
	}
	r, err := g.Children[1-i].Stat(ctx, &fop.StatReq{Req: fop.Req{Caller: members.Internal}, GFID: f.in.GFID()})
	if err == nil && r.Iatt.Nlink == 0 {
		f.lostOn.Or(uint32(quorum.Of(i)))
	}
}
