package lease

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/members"
	"github.com/gofs/gofs/internal/rules/timeouts"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// delegation is a write delegation: permission for the translators above to acknowledge changes before the bricks have
// them (fop.IattWriteDelegated). It comes with a lease that is Settled, if all its members undertake to recall it
// before another client sees the inode.
//
// Invariant: a change is buffered only while every brick either has granted the delegation, or has been blamed on a
// quorum under this lease. The healer cannot clear that blame while we have the lock. So another client does not take
// such a brick for sound, and asks one that recalls the delegation (tests/model/delegations.pml).
//
// Invariant: once it has been granted, the lock is released only after recall has returned and unsent has drained. So
// no other client gets the lock between an acknowledgement and its write-back. A lease that is ending allows no
// write-back, since it is released or shared as soon as its users finish.
type delegation struct {
	state    atomic.Int32   // a delegationState
	ends     sync.Once      // done by recall
	unsent   sync.WaitGroup // acknowledged changes that the bricks lack; see also BeginLockAtOnce
	since    time.Time      // when it was asked for
	onRecall func()         // guarded by Inode.mu; see Inode.OnRecall and Table.OnEntryRecall
	expired  bool           // guarded by Inode.mu; see xlator.Event.Expired
	shown    fop.Delegation
}

// A delegationState goes from delegationAsked to delegationGranted, delegationRecalled and delegationReturned, or from
// the first to the last.
type delegationState = int32

const (
	delegationAsked delegationState = iota
	delegationGranted
	delegationRecalled // being recalled; unsent may not have drained
	delegationReturned // the bricks have everything
)

// holds reports whether the delegation is valid. It turns false before the layers above get the recall, or a reply in
// between would grant it again with nothing left to end it (TestReplyDuringRecall).
func (e *delegation) holds() bool { return e != nil && e.state.Load() == delegationGranted }

// mayHaveUnsent reports whether the bricks may lack acknowledged changes.
func (e *delegation) mayHaveUnsent() bool {
	if e == nil {
		return false
	}
	s := e.state.Load()
	return s != delegationAsked && s != delegationReturned
}

// noteDelegation gives a Settled lease a write delegation if all bricks that have granted the lock have granted one.
func (t *Table) noteDelegation(l *Lease, granted set) {
	e := &delegation{since: time.Now()}
	if granted == l.granted && t.Settled(l, t.group.View()) {
		e.state.Store(delegationGranted)
	}
	l.delegation.Store(e)
}

// dropRecalledDelegation drops a new lease's delegation if a recall has arrived meanwhile. A recall can overtake the
// reply that grants the delegation, and the brick then no longer waits for this client. in.mu is held.
func (l *Lease) dropRecalledDelegation() {
	if l.recalls != l.in.recalls {
		l.delegation.Store(&delegation{since: time.Now()})
	}
}

// recallsNow is for Lease.recalls.
func (in *Inode) recallsNow() uint64 {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.recalls
}

// MayBuffer reports whether the lease carries a write delegation. If it does not and one is wanted, it may ask the
// bricks again in the background.
func (t *Table) MayBuffer(l *Lease, wanted bool) bool {
	e, v := l.delegation.Load(), t.group.View()
	if !t.Settled(l, v) || t.Unblamed(l, v) != 0 || !l.mayDelegate() {
		return false
	}
	if wanted && !e.mayHaveUnsent() && (e == nil || time.Since(e.since) > timeouts.DelegationRetry) {
		again := &delegation{since: time.Now()}
		if l.delegation.CompareAndSwap(e, again) {
			t.group.Tasks.Go(func() { t.askDelegation(l, e, again) })
		}
	}
	return e.holds()
}

// askDelegation requests a new delegation after old has ended or was refused.
func (t *Table) askDelegation(l *Lease, old, again *delegation) {
	if old != nil {
		old.unsent.Wait()
	}
	none := t.ledger.Dirty(changes.Counters{})
	q := &fop.XattropReq{GFID: l.in.gfid, Op: fop.XattropAdd32, Deltas: []fop.Xattr{none}, WriteDelegation: true}
	answers := members.Ask(l.Members(t.group.View()), func(i int) (*fop.XattropReply, error) {
		one := *q
		one.Req = l.header(i)
		return t.group.Children[i].Xattrop(context.Background(), &one)
	})
	for _, a := range answers.Each {
		if a.Err != nil || !a.Reply.WriteDelegation {
			return
		}
	}
	again.state.CompareAndSwap(delegationAsked, delegationGranted)
}

// recall recalls the lease's write delegation from the layers above. The caller must wait for the result before
// unlocking, and must not hold in.mu.
func (t *Table) recall(l *Lease) *sync.WaitGroup {
	e := l.delegation.Load()
	if e == nil {
		return &sync.WaitGroup{}
	}
	e.ends.Do(func() {
		if !e.state.CompareAndSwap(delegationAsked, delegationReturned) {
			l.in.mu.Lock() // or BeginLockAtOnce could add to unsent during a Wait
			e.state.Store(delegationRecalled)
			e.shown.Recalled.Trip()
			if e.onRecall != nil {
				e.unsent.Go(e.onRecall)
			}
			expired := e.expired
			l.in.mu.Unlock()
			t.group.Tell(xlator.Event{Kind: xlator.RecallWrite, GFID: l.in.gfid, Expired: expired, Before: &e.unsent})
			t.group.Tasks.Go(func() {
				e.unsent.Wait()
				e.state.CompareAndSwap(delegationRecalled, delegationReturned)
			})
		}
	})
	return &e.unsent
}

// OnEntryRecall has f called when the write delegation on a directory's entries ends, in place of any earlier function.
// The delegation is returned only after f has. f may be called twice, and must not need the lease. The results are that
// delegation and the children that still honour it in the view v, or nil if there is none.
func (t *Table) OnEntryRecall(dir fop.GFID, v *members.View, f func()) (*fop.Delegation, set) {
	in := t.peek(dir)
	if in == nil {
		return nil, 0
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	if e := in.names.onRecall(f); e != nil {
		return &e.shown, in.names.lease.members(v)
	}
	return nil, 0
}

// onRecall has f called when the slot's write delegation ends, and returns that, or nil. in.mu is held.
func (s *slot) onRecall(f func()) *delegation {
	if s.state != held || s.lease.ending != toKeep {
		return nil
	}
	e := s.lease.delegation.Load()
	if !e.holds() {
		return nil
	}
	e.onRecall = f
	return e
}

// afterRecall calls f, which ends the use of a held lease, once write-back has drained. The lease stays usable until
// then, because write-back needs it. in.mu is held, also when f runs.
func (t *Table) afterRecall(l *Lease, f func()) {
	if l.ending != toKeep || !l.delegation.Load().mayHaveUnsent() {
		f()
		return
	}
	t.group.Tasks.Go(func() {
		t.settle(l)
		l.in.mu.Lock()
		defer l.in.mu.Unlock()
		if s := l.slot; s == nil || s.lease == l {
			f()
		}
	})
}

// errStranded is the error of a buffered change whose lease has too few good copies left.
var errStranded = fmt.Errorf("too few good copies are left under the write delegation: %w", members.ErrDown)

// abandonWriteBack ends a delegated lease that has too few good copies left although a quorum is online, as when A dies
// while C is stale. It returns the error for the operation that has found this. in.mu is held.
//
// Renewing the lease and healing C let other clients in, and a buffered change that was sent afterwards could overwrite
// theirs. So it fails as in an outage, after which a mount looks for conflicts (TestBufferedWriteLosesGoodCopy). Other
// operations try again once they have let go of their leases, which write-back may be waiting for.
func (t *Table) abandonWriteBack(ctx context.Context, l *Lease) error {
	t.afterRecall(l, func() { l.end(toRelease) })
	if xlator.IsAnswered(ctx) {
		return errStranded
	}
	return &members.Unhealed{GFID: l.in.gfid, Whole: true, Why: members.ErrDown}
}

// expire notes that the lease's write delegation is about to be recalled only because it is idle. in.mu is held.
func (l *Lease) expire() {
	if e := l.delegation.Load(); e != nil {
		e.expired = true
	}
}

// settle recalls the lease's write delegation and waits for write-back to drain.
func (t *Table) settle(l *Lease) {
	t.recall(l).Wait()
	if e := l.delegation.Load(); e != nil {
		e.state.CompareAndSwap(delegationRecalled, delegationReturned)
	}
}

// settleRequest ends a delegation that has outlasted the use of its lease. It was granted too late for write-back, or
// just after afterRecall had settled the one before. Write-back now needs another lease, so only OnEntryRecall's
// function is waited for.
func (t *Table) settleRequest(l *Lease) {
	e := l.delegation.Load()
	if e == nil || e.state.CompareAndSwap(delegationAsked, delegationReturned) || !e.mayHaveUnsent() {
		return
	}
	t.recall(l)
	l.in.mu.Lock()
	onRecall := e.onRecall
	l.in.mu.Unlock()
	if l.entry && onRecall != nil {
		onRecall()
	}
}

// RecallWrite recalls this client's write delegations on g. The results are done once write-back has drained.
func (t *Table) RecallWrite(g fop.GFID) (unsent []*sync.WaitGroup) {
	in := t.peek(g)
	if in == nil {
		return nil
	}
	in.mu.Lock()
	leases := []*Lease{in.contents.lease, in.names.lease}
	in.recalls++
	in.mu.Unlock()
	for _, l := range leases {
		if l != nil {
			unsent = append(unsent, t.recall(l))
		}
	}
	return unsent
}

// recallOutdated recalls the delegations of leases that predate a brick's connection, so that they can be renewed.
func (t *Table) recallOutdated(v *members.View) {
	outdated := func(l *Lease) bool { return l.delegation.Load().holds() && l.misses(v) }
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
