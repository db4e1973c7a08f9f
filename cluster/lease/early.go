package lease

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/members"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// early is the permission to answer programs before the bricks have their changes (fop.IattEarly). It comes with a
// lease, if all copies are the same, and all bricks call back before another client sees the
// inode. The translators above give the answers, and are told when that ends.
//
// What always holds: once changes were allowed to be answered early, the lock is given back only after yield has
// returned, and what was added to unsent is done. So no other client gets the lock between an answer and the change. A
// lease that is contended allows none: its lock goes back after the operations that use it.
type early struct {
	state  atomic.Int32   // an earlyState
	ends   sync.Once      // done by yield
	unsent sync.WaitGroup // changes that programs were told of, and bricks lack; see also BeginLockAtOnce
	since  time.Time      // when it was asked for
}

// An earlyState goes from earlyAsked to earlyGranted, earlyOver and earlyDone, or from the first to the last.
type earlyState = int32

const (
	earlyAsked earlyState = iota
	earlyGranted
	earlyOver // those above are being told, or unsent may have something yet
	earlyDone // the bricks have everything
)

// earlyAgain is how long after it ended, or was refused, the permission is asked for again. For so long a brick refuses
// it after another client has looked at the inode.
const earlyAgain = 2*time.Second + 100*time.Millisecond

// holds reports whether programs may be answered early. It is false before those above are told of the end. Else a
// reply in between would allow it anew, and nothing would end that (TestReplyDuringYield).
func (e *early) holds() bool { return e != nil && e.state.Load() == earlyGranted }

// mayHaveUnsent reports whether bricks may lack changes that programs were told of.
func (e *early) mayHaveUnsent() bool {
	if e == nil {
		return false
	}
	s := e.state.Load()
	return s != earlyAsked && s != earlyDone
}

// noteEarly gives the lease the permission, if all bricks have granted it.
func (t *Table) noteEarly(l *Lease, granted set) {
	e := &early{since: time.Now()}
	if l.alike && granted == t.group.All() {
		e.state.Store(earlyGranted)
	}
	l.early.Store(e)
}

// missEarly takes the permission back from a lease that is about to be held, if a brick has called back meanwhile.
// The callback can overtake the answer to the lock. Then the brick does not wait for this client any more, though the
// answer says that it does. in.mu is held.
func (l *Lease) missEarly() {
	if l.yields != l.in.yields {
		l.early.Store(&early{since: time.Now()})
	}
}

// yieldsNow is for Lease.yields.
func (in *Inode) yieldsNow() uint64 {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.yields
}

// MayAnswerEarly reports whether changes under the lease may be answered before the bricks have them. If not, but that
// is wanted, the bricks may be asked again in the background.
func (t *Table) MayAnswerEarly(l *Lease, wanted bool) bool {
	e := l.early.Load()
	if !l.Alike(t.group.View()) || l.isContended() {
		return false
	}
	if wanted && !e.mayHaveUnsent() && (e == nil || time.Since(e.since) > earlyAgain) {
		again := &early{since: time.Now()}
		if l.early.CompareAndSwap(e, again) {
			t.group.Tasks.Go(func() { t.askEarly(l, e, again) })
		}
	}
	return e.holds()
}

// askEarly asks the bricks for the permission again, for a lease that had, or was refused, old.
func (t *Table) askEarly(l *Lease, old, again *early) {
	if old != nil {
		old.unsent.Wait()
	}
	none := t.ledger.Dirty(changes.Counters{})
	q := &fop.XattropReq{GFID: l.in.gfid, Op: fop.XattropAdd32, Deltas: []fop.Xattr{none}, Early: true}
	answers := members.Ask(t.group.All(), func(i int) (*fop.XattropReply, error) {
		one := *q
		one.Req = fop.Req{Caller: members.Internal, Session: l.session[i]}
		return t.group.Children[i].Xattrop(context.Background(), &one)
	})
	for _, a := range answers.Each {
		if a.Err != nil || !a.Reply.Early {
			return
		}
	}
	again.state.CompareAndSwap(earlyAsked, earlyGranted)
}

// yield ends early answers about the lease's inode. What it returns has to be waited for before the lock is given back.
// in.mu is not held.
func (t *Table) yield(l *Lease) *sync.WaitGroup {
	e := l.early.Load()
	if e == nil {
		return &sync.WaitGroup{}
	}
	e.ends.Do(func() {
		if !e.state.CompareAndSwap(earlyAsked, earlyDone) {
			l.in.mu.Lock() // else BeginLockAtOnce could add to unsent while that is waited for
			e.state.Store(earlyOver)
			l.in.mu.Unlock()
			t.group.Tell(xlator.Event{Kind: xlator.Yield, GFID: l.in.gfid, Before: &e.unsent})
			t.group.Tasks.Go(func() {
				e.unsent.Wait()
				e.state.CompareAndSwap(earlyOver, earlyDone)
			})
		}
	})
	return &e.unsent
}

// afterYield calls f, which ends the use of a lease that is held, when the bricks have all that programs were told. The
// changes come there under the lease: so it can be used until then. in.mu is held, and is when f is called.
func (t *Table) afterYield(l *Lease, f func()) {
	if l.contended || !l.early.Load().mayHaveUnsent() {
		f()
		return
	}
	t.group.Tasks.Go(func() {
		t.settle(l)
		l.in.mu.Lock()
		defer l.in.mu.Unlock()
		if s := l.slot; s == nil || s.state == held && s.lease == l {
			f()
		}
	})
}

// settle ends early answers about the lease's inode, and returns when the bricks have all that programs were told.
func (t *Table) settle(l *Lease) {
	t.yield(l).Wait()
	if e := l.early.Load(); e != nil {
		e.state.CompareAndSwap(earlyOver, earlyDone)
	}
}

// Yield is yield for this client's leases on g.
func (t *Table) Yield(g fop.GFID) (unsent []*sync.WaitGroup) {
	in := t.peek(g)
	if in == nil {
		return nil
	}
	in.mu.Lock()
	leases := []*Lease{in.contents.lease, in.names.lease}
	in.yields++
	in.mu.Unlock()
	for _, l := range leases {
		if l != nil {
			unsent = append(unsent, t.yield(l))
		}
	}
	return unsent
}

// yieldOutdated yields the leases that a brick has not granted which came since. They are taken anew then.
func (t *Table) yieldOutdated(v *members.View) {
	outdated := func(l *Lease) bool { return l.early.Load().holds() && l.misses(v) }
	for _, s := range t.reaper.slots(outdated) {
		s.in.mu.Lock()
		l := s.lease
		due := s.state == held && outdated(l)
		s.in.mu.Unlock()
		if due {
			t.group.Tasks.Go(func() { t.settle(l) })
		}
	}
}
