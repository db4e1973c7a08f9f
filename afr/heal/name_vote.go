package heal

import (
	"cmp"
	"context"
	"slices"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/healing"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
)

// vote decides what the name should refer to, using changelog.NameVote and then the exceptions that need I/O. It
// returns true if the name has been postponed for lack of an answer.
func (n *nameHealing) vote(ctx context.Context) (mustWait bool) {
	if n.undecidable() {
		n.decision = changelog.Decision{Conflict: true}
		return false
	}
	v := changelog.NameVote{
		N:           len(n.h.children),
		Seen:        n.seen,
		Voters:      n.dir.voters,
		Merge:       n.dir.direction.Doubt == changelog.SplitBrain,
		Complete:    n.dir.complete,
		Lives:       func(g fop.GFID) set { return n.livesOn(ctx, g) },
		ContentLost: func(s changelog.Seen) bool { return n.contentLost(ctx, s) },
		Unfinished:  func(s changelog.Seen) bool { return n.neverFinished(ctx, s) },
	}
	for i := range n.dir.voters.Each {
		if n.dir.changes[i][n.name] {
			v.Changed |= quorum.Of(i)
		}
	}
	n.decision = v.Decide()
	n.removes = n.decision.GFID.IsZero() && !n.decision.Conflict
	n.keepFileWithData(ctx)
	n.chooseType(ctx)
	n.keepModified(ctx)
	n.keepLastName(ctx)
	n.giveUpSingleCopy(ctx)
	return n.followRemoval(ctx) || n.keepUsed(ctx) || n.keepReplacedFile(ctx)
}

// keepFileWithData overrules an arbiter that alone knows of a new file under the name. That file has no content and is
// dropped, which would also lose the synced file that it replaced (TestArbiterKnowsFileWithoutData). So the data
// bricks' file stays. If they have different ones, we cannot tell which is newer, and keep neither.
func (n *nameHealing) keepFileWithData(ctx context.Context) {
	stores := n.h.stores()
	if !n.removes || n.dir.voters == 0 || n.dir.voters&stores != 0 || n.seen[n.dir.voters.Lowest()].GFID.IsZero() {
		return
	}
	from := stores.Lowest()
	s := n.seen[from]
	for i := range stores.Each {
		if n.seen[i].GFID != s.GFID {
			return
		}
	}
	if !s.GFID.IsZero() && s.Type != fop.TypeDir && !n.isNeeded(ctx, s.GFID, 0, 0) {
		n.decision, n.removes = changelog.Decision{Seen: s, From: from}, false
	}
}

// giveUpSingleCopy follows a voter that lacks the chosen inode, if it cannot be created there (knowAll). Otherwise
// applications would get ENOTCONN until the third brick returns to break the tie.
//
// This is safe only for a client that is about to repeat the interrupted operation, which will recreate the inode or
// remove it anyway. A copy that blames the voter has other changes, and stays.
func (n *nameHealing) giveUpSingleCopy(ctx context.Context) {
	if !n.dir.job.repeated || n.decision.GFID.IsZero() || n.h.Quorum.Divides() {
		return
	}
	c := n.copiesOf(ctx, n.decision.GFID)
	lacking := n.dir.voters & c.missing
	if lacking == 0 || c.broken != "" || n.knowAll(c) || c.blamesAny(lacking) {
		return
	}
	n.decision = changelog.Decision{Seen: n.seen[lacking.Lowest()], From: lacking.Lowest()}
	n.removes = n.decision.GFID.IsZero()
}

// chooseType picks the child to follow if the inode's copies have different types (hasOtherType). It takes the most
// common type among the good copies of the inode.
//
// That child need not be a voter, since a good directory may contain a previous generation. If each directory followed
// its own voters, healing would recreate the inode with alternating types.
func (n *nameHealing) chooseType(ctx context.Context) {
	g := n.decision.GFID
	if g.IsZero() || n.decision.Type == fop.TypeDir || n.wrong() == 0 {
		return
	}
	c := n.copiesOf(ctx, g)
	if c.oneType() {
		return
	}
	var named, holders set
	for i := range c.m.Replied.Each {
		if c.iatt[i].Nlink > 0 {
			named |= only(i)
		}
		if n.dir.voters.Has(i) && n.seen[i].GFID == g {
			holders |= only(i)
		}
	}
	good := cmp.Or(c.m.Direct(changes.Metadata).Sources&named, c.m.PossibleSources(changes.Metadata)&named)
	among, most := cmp.Or(good&holders, good, holders), 0
	for i := range among.Each {
		sameType := 0
		for j := range among.Each {
			if c.iatt[j].Type == c.iatt[i].Type {
				sameType++
			}
		}
		if sameType > most {
			most, n.decision.Type, n.decision.From = sameType, c.iatt[i].Type, i
		}
	}
}

// chooseConflict picks one of several inodes under a name, as the user or the policy wants.
func (n *nameHealing) chooseConflict() bool {
	pick := n.dir.job.source
	if pick < 0 && n.h.Policy != PolicyNone {
		c := &copies{iatt: n.iatt[:]}
		among := n.dir.voters
		for i := range n.dir.voters.Each {
			if n.seen[i].GFID.IsZero() || n.seen[i].Type == fop.TypeDir {
				among &^= quorum.Of(i)
			}
		}
		pick = n.h.preferred(n.h.Policy, c, among)
	}
	if pick < 0 || n.seen[pick].GFID.IsZero() {
		return false
	}
	n.decision = changelog.Decision{Seen: n.seen[pick], From: pick}
	return true
}

// keepModified keeps a file that one brick has deleted without seeing changes that the other had acknowledged. That can
// happen if the two bricks of a set without a quorum serve in turn. Nothing records which came first, so the data wins
// (TestTurns).
func (n *nameHealing) keepModified(ctx context.Context) {
	for i := range n.dir.copies.m.Replied.Each {
		if n.hasUnseenChanges(ctx, i, n.seen[i]) {
			n.h.Log.Warn("healing: restored a file that was modified on one brick and deleted on another",
				"parent", n.dir.gfid, "name", n.name, "gfid", n.seen[i].GFID, "child", n.h.Names[i])
			n.decision, n.removes = changelog.Decision{Seen: n.seen[i], From: i}, false
			return
		}
	}
}

// hasUnseenChanges reports whether child i's file has no other name, and changes that the bricks which deleted it
// missed.
func (n *nameHealing) hasUnseenChanges(ctx context.Context, i int, s changelog.Seen) bool {
	if !n.removes || !n.h.Quorum.Divides() || s.GFID.IsZero() || s.Type == fop.TypeDir {
		return false
	}
	c, missed := n.copiesOf(ctx, s.GFID), false
	for j := range (n.dir.voters &^ n.wrong()).Each {
		if missed = !c.m.Pending[i][j].IsZero(); !missed {
			break
		}
	}
	return missed && !n.isNeeded(ctx, s.GFID, only(i), 0)
}

// contentLost reports whether a file's content is unrecoverable: a data copy is gone, and the rest are stale or on the
// arbiter. When merging directories, even stale content is worth keeping. A file that is marked as lost is left to the
// administrator.
func (n *nameHealing) contentLost(ctx context.Context, s changelog.Seen) bool {
	if s.Type != fop.TypeReg {
		return n.hasNoPossibleSource(ctx, s.GFID)
	}
	c, stores := n.copiesOf(ctx, s.GFID), n.h.stores()
	has := c.m.Replied & stores
	if n.dir.direction.Doubt != changelog.SplitBrain {
		has &^= c.m.Blamed(changes.Data)
	}
	return c.m.Replied|c.missing == n.h.all() && c.missing&stores != 0 && has == 0 && !c.m.ChangesLost()
}

// hasNoPossibleSource is contentLost for other file types: the only remaining copy blames itself, so copies of it would
// be in permanent split-brain. That happens if a mkdir is undone everywhere except on a failing disk
// (TestOnlyCopyBlamesItself).
func (n *nameHealing) hasNoPossibleSource(ctx context.Context, g fop.GFID) bool {
	if n.dir.direction.Doubt == changelog.SplitBrain {
		return false
	}
	c := n.copiesOf(ctx, g)
	i := c.m.Replied.Lowest()
	return i >= 0 && c.missing != 0 && c.missing == n.h.all()&^only(i) && c.m.Pending[i][i][changes.Metadata] != 0
}

// neverFinished reports whether a file's creation may never have completed. A new file stays dirty until it is durable
// on a quorum, so that is the case if all copies are dirty. It also reports a removal that reached all data bricks and
// left the directory dirty on all voters.
func (n *nameHealing) neverFinished(ctx context.Context, s changelog.Seen) bool {
	c := n.copiesOf(ctx, s.GFID)
	if c.m.Replied&n.h.stores() == 0 && n.namesUnderWay() {
		return true
	}
	for i := range c.m.Replied.Each {
		if c.m.Dirty[i][changes.Data] == 0 {
			return false
		}
	}
	return c.m.Replied != 0
}

func (n *nameHealing) namesUnderWay() bool {
	for i := range n.dir.voters.Each {
		if n.dir.copies.m.Dirty[i][changes.Entry] == 0 {
			return false
		}
	}
	return true
}

// livesOn returns the children that definitely have g under a valid name.
func (n *nameHealing) livesOn(ctx context.Context, g fop.GFID) (s set) {
	for i := range n.copiesOf(ctx, g).m.Replied.Each {
		if n.hasRightName(ctx, i, g, 0, false) {
			s |= quorum.Of(i)
		}
	}
	return s
}

// maxDepth limits how many ancestors are examined.
const maxDepth = 128

// maxMoves limits how often we follow an inode that clients keep renaming.
const maxMoves = 8

// isNeeded reports whether an inode must be kept, because a child outside except has it under a name that the
// directory's sources confirm or cannot rule out.
func (n *nameHealing) isNeeded(ctx context.Context, g fop.GFID, except set, depth int) bool {
	if g == fop.RootGFID || depth > maxDepth {
		return true
	}
	for i := range (n.copiesOf(ctx, g).m.Replied &^ except).Each {
		if n.hasRightName(ctx, i, g, depth, true) {
			return true
		}
	}
	return false
}

// hasRightName reports whether child i has g under a valid name. In doubt it returns unknown.
func (n *nameHealing) hasRightName(ctx context.Context, i int, g fop.GFID, depth int, unknown bool) bool {
	if n.copiesOf(ctx, g).iatt[i].Nlink == 0 {
		return false // unlinked but open
	}
	ls := n.linksOn(ctx, i, g)
	for again := 0; ; again++ {
		for _, l := range ls {
			if n.isRight(ctx, l, g, depth, unknown) {
				return true
			}
		}
		// A client may have renamed it between the two requests. Then it has another name (TestRenamedWhileLookedFor).
		now := n.linksOn(ctx, i, g)
		if slices.Equal(now, ls) {
			break
		}
		if again == maxMoves {
			return unknown
		}
		ls = now
	}
	if !unknown || len(ls) > 0 {
		return false
	}
	_, err := n.h.children[i].Stat(ctx, &fop.StatReq{Req: fop.Req{Caller: healing.Caller()}, GFID: g})
	return !fop.IsGone(err) // it may have a name that was never recorded
}

// isRight reports whether l is a valid name for g. In doubt it returns unknown.
func (n *nameHealing) isRight(ctx context.Context, l fop.Link, g fop.GFID, depth int, unknown bool) bool {
	if Parked(l.Name) {
		return false // its right name is elsewhere
	}
	if n.removes && l == (fop.Link{Parent: n.dir.gfid, Name: n.name}) {
		return false
	}
	c := n.copiesOf(ctx, l.Parent)
	if !n.h.Quorum.Met(c.m.Replied) {
		return unknown && n.isNeeded(ctx, l.Parent, 0, depth+1)
	}
	sources := c.voters()
	if sources == 0 {
		return unknown
	}
	has, lacks := false, 0
	for k := range sources.Each {
		a, err := n.h.children[k].Lookup(ctx, &fop.LookupReq{Req: fop.Req{Caller: healing.Caller()}, Parent: l.Parent,
			Name: l.Name})
		if err == nil && a.Iatt.GFID == g || unknown && err != nil && !fop.IsGone(err) {
			has = true
		} else if fop.IsGone(err) {
			lacks++
		}
	}
	// A name that a majority lacks will be removed, so it does not count. Otherwise the two names of an unrecorded,
	// interrupted rename could wait for each other.
	return has && (unknown || 2*lacks <= len(n.h.children))
}
