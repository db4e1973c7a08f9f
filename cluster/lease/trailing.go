package lease

import (
	"context"

	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/members"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// The two data bricks of a set with an arbiter are a quorum. So while they agree, nothing has to wait for a slow
// arbiter. Under a trailing lease it gets the lock and the changes through a queue (cluster/trail), and counts as
// having done them. The lease's dirty mark includes fop.ArbiterTrails, which tells everybody else not to count on that.
//
//	T1. A change is acknowledged without the arbiter only if all data bricks have it, and have fop.ArbiterTrails on
//	    every inode that it changes.
//	T2. That mark goes only with the dirty mark, and so only once the arbiter has synced the changes or is blamed
//	    (invariant 3). The sync waits for the queue, and fails if the queue has.
//	T3. The arbiter's vote counts against a data brick only when it has really been cast. The request for it waits for
//	    the queue too.
//	T4. The arbiter refuses the lock if it blames anybody. One data brick has then lost this client, and others have
//	    changed the inode without the second. The queued changes would overwrite theirs (TestLateLockIsRefused).
//	T5. The arbiter blames a data brick only after the other one has, once the queue has drained. That proves that the
//	    two held the lock at the same time. An arbiter that got it too late has an outdated copy, and its blame could
//	    make that the only one that looks good (TestLateArbiterBlamesNobody).
//
// For example, a client deletes a file and dies at once, together with brick A. The arbiter still has the name. B's
// mark makes the arbiter's copy of the directory stale, so the name does not come back (TestTrailingClientDies).
//
// The mark is void on a brick that the arbiter blames, since the client went on without that brick only after the
// arbiter had caught up. So a change that was under way when a brick dropped out waits for the queue. And where a
// healer has the arbiter blame a brick that lost power, an arbiter that may be behind blames itself too.
//
// The queues of two clients can reach the arbiter in either order. If one deletes a file just after the other has
// changed its attributes, the arbiter may refuse that change, and is disconnected and healed. Queued locks that cross
// stall for 2 s, with the same result. A file needs both data bricks if it was deleted just after another client had
// opened it, and until it is healed if it was moved to another directory after its creator had died with it still
// queued.
//
// Leaving the arbiter out would be simpler. But it would then be stale for everything in use, the set would never be
// clean, and healing it over the same slow link would hold locks. The mark is part of the dirty count and not a pending
// counter: it costs no further write, GlusterFS reads it as an ordinary dirty mark, and a data brick that drops out
// leaves no blame behind that could cause a split-brain.
//
// A trailing lease is never shared, since those who join would take the arbiter for stale. tests/model/trailing.pml
// checks these rules.

// trailingClass is the class of the changes that the arbiter gets under the lease.
func (l *Lease) trailingClass() changes.Class {
	if l.entry {
		return changes.Entry
	}
	return changes.Metadata
}

// marks returns what the lease has added to the dirty counters. in.mu is held, or the lease is not in its slot yet.
func (l *Lease) marks() changes.Counters {
	c := l.dirty
	if l.trails {
		c[l.trailingClass()] += fop.ArbiterTrails
	}
	return c
}

// Trails reports whether changes under the lease may be acknowledged before the arbiter has them.
func (l *Lease) Trails() bool {
	l.in.mu.Lock()
	defer l.in.mu.Unlock()
	return l.trails
}

// mayTrail reports whether a lease that is taken for q should be a trailing one.
func (t *Table) mayTrail(q *fop.Req) bool {
	return (q.ByProgram() || q.Caller.Role == fop.Translator) && !q.AllQuorums && t.group.ArbiterMayTrail()
}

// lockAhead has the data bricks grant a trailing lease, and queues the request for the arbiter, whose answer it takes
// to be the same. If anything is out of the ordinary, it returns nil and holds nothing.
func (t *Table) lockAhead(ctx context.Context, q *fop.Req, l *Lease, try func(i int) (*fop.LockReply,
	error)) lockAnswers {
	g := t.group
	session := g.Trail.Session()
	l.trails = true
	answers := xlator.EachOf(len(g.Children), g.Storing().Each, try)
	l.noteGrants(answers)
	if session == 0 || l.granted != g.Storing() || !l.joined(answers) || l.shared() || !t.untroubled(ctx, l, answers) {
		t.drop(l)
		l.trails = false
		return nil
	}
	expected := *answers[0].Reply
	expected.Session = session
	answers[g.Arbiter].Reply = &expected
	request := t.grantRequest(q, l, fop.LockWait, false)
	request.delegation, request.ifBlameless = expected.WriteDelegation, true // T4
	t.send(ctx, l, g.Arbiter, fop.Req{Caller: q.Caller, Session: session, Trailing: &fop.Trailing{}}, request)
	return answers
}

// untroubled reports whether the data bricks' answers show an inode that is linked, and that nobody has missed or left
// half changed.
func (t *Table) untroubled(ctx context.Context, l *Lease, answers lockAnswers) bool {
	found, err := t.ledger.Assess(ctx, l.in.gfid, t.ownMarks(l), answers)
	for i := range l.granted.Each {
		if answers[i].Reply.Iatt.Nlink == 0 {
			return false
		}
	}
	return err == nil && found.Blameless && !found.Interrupted[l.trailingClass()]
}

// LetTrail makes a trailing lease of one that was taken before the arbiter might trail, if it could be taken as one
// now. That waits for the arbiter one last time. The caller is a user of the lease.
func (t *Table) LetTrail(ctx context.Context, q *fop.Req, l *Lease) {
	if t.group.Trail == nil || !t.mayTrail(q) {
		return
	}
	all, class, v := t.group.All(), l.trailingClass(), t.group.View()
	l.in.mu.Lock()
	due := !l.trails && !l.contended && !l.shared() && l.ending == toKeep && !l.keepDirty && !l.undecided[class] &&
		l.dirty[class] != 0 && l.members(v)&l.GoodForAll() == all
	if due {
		l.contended = true // so that it is tried once, and by one operation
	}
	l.in.mu.Unlock()
	if !due {
		return
	}
	var mark changes.Counters
	mark[class] = fop.ArbiterTrails
	stored, _ := t.count(ctx, l, all, &fop.XattropReq{Deltas: []fop.Xattr{t.ledger.Dirty(mark)}})
	l.in.mu.Lock()
	defer l.in.mu.Unlock()
	if l.trails = true; stored != all { // nobody knows which bricks have the mark
		l.keepDirty = true
		t.keepOnly(l, stored)
		t.afterRecall(l, func() { l.end(toRelease) })
	}
}

// countBlame is count for the blame under a lease, in the order that T5 requires.
func (t *Table) countBlame(ctx context.Context, l *Lease, on set, q *fop.XattropReq) (set, error) {
	data := on & t.group.Storing()
	if on == data || !l.Trails() {
		return t.count(ctx, l, on, q)
	}
	t.group.Trail.Drain(context.WithoutCancel(ctx))
	ok, err := t.count(ctx, l, data, q)
	if ok == 0 {
		return 0, members.Worst([]error{err, members.ErrDown})
	}
	byArbiter, e := t.count(ctx, l, on&^data, q)
	return ok | byArbiter, members.Worst([]error{err, e})
}

// BlameArbiter has the data bricks blame the arbiter for the inode g, whose creation in dir has been queued. The lease
// on dir is still held, since it waits for the queue.
func (t *Table) BlameArbiter(dir, g fop.GFID, c changes.Counters) {
	in := t.Get(dir)
	defer t.Put(in)
	in.mu.Lock()
	parent := in.names.lease
	in.mu.Unlock()
	if parent != nil {
		t.BlameNew(context.Background(), parent, g, c, quorum.Of(t.group.Arbiter), t.group.Storing())
	}
}

// AllTrail reports whether fop.ArbiterTrails covers this client's changes of the inodes in items, or of all inodes if
// there are none. Items have to include a directory whose entries it has leased, or the sync may well be about another
// client's changes.
func (t *Table) AllTrail(items []fop.ReleaseItem) bool {
	v, own, all := t.group.View(), len(items) == 0, true
	for _, s := range t.slotsOf(items) {
		s.in.mu.Lock()
		if l := s.lease; l != nil {
			trails := l.trails && l.members(v) == t.group.All()
			own, all = own || trails && l.entry, all && (trails || l.progress[l.trailingClass()].last == 0)
		}
		s.in.mu.Unlock()
	}
	return own && all
}
