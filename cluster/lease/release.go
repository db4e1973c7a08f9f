package lease

import (
	"context"
	"slices"

	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/members"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
)

// Releasing a lease takes three steps: sync its changes, blame the children that failed to, and then clear the marks
// and unlock in one message per child.

// giveUp converts or releases the lease of a slot that is in state releasing.
func (t *Table) giveUp(s *slot) {
	if t.convert(s) {
		return
	}
	ls := []*Lease{s.lease}
	t.blameLost(s.lease, t.makeDurable(ls))
	t.unlock(ls)
	t.vacate(s)
}

// vacate frees a slot after its lease is unlocked. Blame that is still owed is stored first, in the background, because
// that waits for other clients, which may be waiting for the caller's other leases.
func (t *Table) vacate(s *slot) {
	free := func() {
		s.in.mu.Lock()
		defer s.in.mu.Unlock()
		s.released()
		t.reaper.remove(t, s)
	}
	if l := s.lease; l.owes() {
		t.group.Tasks.Go(func() { t.blameAlone(l); free() })
	} else {
		free()
	}
}

// makeDurable syncs the changes made under the leases, and returns the children that succeeded. It must precede
// clearing the marks (invariant 3).
func (t *Table) makeDurable(ls []*Lease) set {
	var items []fop.ReleaseItem
	for _, l := range ls {
		l.in.mu.Lock()
		changed := l.changed()
		l.in.mu.Unlock()
		if changed && !slices.ContainsFunc(items, func(it fop.ReleaseItem) bool { return it.GFID == l.in.gfid }) {
			items = append(items, fop.ReleaseItem{GFID: l.in.gfid, NoUnlock: true})
		}
	}
	if len(items) == 0 {
		return t.group.All()
	}
	return t.sync(items).OK()
}

// sync syncs the items, or everything if there are none, on all online children. It needs no session, since blameLost
// counts only children that stayed connected.
func (t *Table) sync(items []fop.ReleaseItem) members.Answers[*fop.ReleaseReply] {
	return members.Ask(t.group.View().Up, func(i int) (*fop.ReleaseReply, error) {
		return t.group.Children[i].Release(context.Background(),
			&fop.ReleaseReq{Req: fop.Req{Caller: members.Internal}, Sync: true, Items: items})
	})
}

// syncAll makes everything on all children durable, and returns those that did.
func (t *Table) syncAll() set {
	end := t.beginSyncAll()
	answers := t.sync(nil)
	end(answers.OK())
	for i, a := range answers.Each {
		if a.Err != nil && !fop.IsDown(a.Err) {
			t.group.Log.Error("a brick could not sync its data to disk; the changes remain marked for healing", "child",
				t.group.Names[i], "err", a.Err)
		}
	}
	return answers.OK()
}

// blameLost blames each child that granted a lease but has dropped out before its changes were durable there (P2). It
// runs before the dirty marks are cleared. A connected child that merely refused a namespace operation is already
// blamed for those names. One that has failed a sync is blamed even for what it had synced, since its disk may only now
// have reported the loss.
//
// Where bricks may serve alone, the dirty marks stay instead. The lost child has everything unless it lost power, in
// which case heal.Confirm blames it for what is dirty. If we blamed it now and it then served alone, each side would
// blame the other: a split-brain over changes that both have (TestTurns).
func (t *Table) blameLost(l *Lease, durable set) {
	v := t.group.View()
	l.in.mu.Lock()
	t.keepOnly(l, l.members(v)&durable)
	complete, progress, blamed := l.complete, l.progress, l.blamed
	l.syncedAtEnd = durable & l.connected(v)
	if l.trails { // or its fop.ArbiterTrails would count when it returns; see changelog.Matrix.Trailed
		progress[l.trailingClass()].advance()
	}
	l.in.mu.Unlock()
	lost, connected := l.granted&^complete, l.connected(v)
	for c, p := range progress {
		class := changes.Class(c)
		toBlame := lost &^ blamed[c] &^ (p.durable &^ connected)
		if class == changes.Entry {
			toBlame &^= connected & durable
		}
		if p.last == 0 || toBlame == 0 {
			continue
		}
		if !l.Shared() && t.blameIfAble(l, class, toBlame, complete) {
			continue
		}
		l.in.mu.Lock()
		if l.keepDirty = true; l.shared() && !t.group.Quorum.Divides() {
			l.owed[c] |= toBlame
			l.end(toRelease)
		}
		l.in.mu.Unlock()
	}
}

// blameIfAble has the children in by blame those in missed, and reports whether a quorum stored that. They may do so
// only if they include a quorum of good copies, since blame by a minority or by a stale copy could cause a split-brain.
func (t *Table) blameIfAble(l *Lease, class changes.Class, missed, by set) bool {
	if missed == 0 || t.group.Quorum.Divides() || t.group.Enough(by&l.good[class], by) != nil {
		return false
	}
	stored, _ := t.Blame(context.Background(), l, class, missed, nil, by)
	return t.group.Quorum.Met(stored)
}

const (
	// mostSpans limits the spans in one message to about 1 MiB. The last lease may add up to fop.MostSpans, which is
	// still far below wire.MaxRequest.
	mostSpans = 16 * fop.MostSpans
	// mostLeases limits the leases released per message, to at most 1 MiB. A client can accumulate tens of thousands
	// during a slow sync.
	mostLeases = 2048
)

// unlock clears the leases' marks and releases their locks, in as few messages as possible.
func (t *Table) unlock(ls []*Lease) {
	for len(ls) > 0 {
		n := 0
		for spans := 0; n < min(len(ls), mostLeases) && spans < mostSpans; n++ {
			ls[n].in.mu.Lock()
			spans += ls[n].regions.length()
			ls[n].in.mu.Unlock()
		}
		t.unlockTogether(ls[:n])
		ls = ls[n:]
	}
}

// unlockTogether is unlock in one message to each child. Children that were lost on the way keep their marks, and
// have lost the locks anyway.
func (t *Table) unlockTogether(ls []*Lease) {
	reqs := make([]*fop.ReleaseReq, len(t.group.Children))
	var to set
	for i := range reqs {
		if reqs[i] = t.unlockReq(ls, i); len(reqs[i].Items) > 0 {
			to |= quorum.Of(i)
		}
	}
	answers := members.Ask(to, func(i int) (*fop.ReleaseReply, error) {
		return t.group.Children[i].Release(context.Background(), reqs[i])
	})
	for i, a := range answers.Each {
		if a.Err != nil && !fop.IsDown(a.Err) {
			t.group.Log.Error("cannot clear pending counters; the inodes remain marked for healing", "child",
				t.group.Names[i], "err", a.Err)
		}
	}
}

// unlockReq builds the message for child i. A message has only one session, so it includes just the leases of the
// newest; older locks have ended with their connections.
func (t *Table) unlockReq(ls []*Lease, i int) *fop.ReleaseReq {
	q := &fop.ReleaseReq{Req: fop.Req{Caller: members.Internal}}
	for _, l := range ls {
		if l.granted.Has(i) {
			q.Session = max(q.Session, l.session[i])
		}
	}
	for _, l := range ls {
		if !l.granted.Has(i) || l.session[i] != q.Session {
			continue
		}
		it := fop.ReleaseItem{GFID: l.in.gfid, Domain: t.group.Name, Owner: l.owner, Entry: l.entry, Name: l.name}
		l.in.mu.Lock()
		if l.complete.Has(i) && !l.keepDirty && !l.dirty.IsZero() {
			l.assertClear()
			it.Undo = []fop.Xattr{t.ledger.Dirty(l.marks().Negated())}
			l.regions.tell(i, t.ledger, &it)
		} else {
			it.MarksLeft = l.dirty.Total()
		}
		l.in.mu.Unlock()
		q.Items = append(q.Items, it)
	}
	return q
}
