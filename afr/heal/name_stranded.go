package heal

import (
	"context"
	"slices"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/xlators/fop"
)

// The two directories of a rename that was cut short may be decided by different quorums. One goes by a brick that has
// renamed, and the other by one that has not. Then neither name is right, and the inode is stranded: healing would
// remove what no program has removed. So one of its names stays (tests/sim: TestRenameDecidedTwice).
//
// partners.go prevents that, unless the rename has left no record, or no brick is good in both directories.
//
// Three things tell a stranded inode from one that was removed:
//
//  1. No brick has lost it. Each has it, or is blamed for all of it, as a brick is that never had it.
//  2. Two bricks have it in different directories, and their copies of these are dirty.
//  3. No acknowledged change has taken one of these names away (missedChange). The other one may have been changed:
//     programs are told that it is free, and may use it for something else (rebalanced replica 3, seed 1000005665).
//
// A directory needs only 1 and 2. It has no second name by which it could outlive its removal on a brick. Its two
// names may be in one directory, too: the vote on the new one may be overruled (keepUsedDirectory).

// keepStranded overrules the vote if a stranded inode needs the name that is to go. Else that inode would lose its
// last name. mustWait: it may have been removed instead, and would come back (replica 3, seed 100028456).
func (n *nameHealing) keepStranded(ctx context.Context) (mustWait bool) {
	if !n.removes || n.h.Quorum.Divides() {
		return false
	}
	for i := range n.dir.copies.m.Replied.Each {
		g := n.seen[i].GFID
		if g.IsZero() {
			continue
		}
		// missedChange lists whole indices: it is not asked about each file that was merely renamed, or removed.
		if c := n.copiesOf(ctx, g); n.h.unheard(c) != 0 || c.m.Replied.Len() < 2 || n.isNeeded(ctx, g, 0, 0) {
			continue
		}
		at, stays, sure := n.nameThatStays(ctx, g, n.dirtyLinks(ctx, g))
		if !stays || at != (fop.Link{Parent: n.dir.gfid, Name: n.name}) {
			continue
		}
		if !sure {
			n.dir.postpone("a brick cannot report whether an entry was removed")
			return true
		}
		n.h.Log.Warn("healing: keeping an entry, because an interrupted rename left no other name",
			"parent", n.dir.gfid, "name", n.name, "gfid", g, "child", n.h.Names[i])
		n.decision, n.removes = changelog.Decision{Seen: n.seen[i], From: i}, false
		break
	}
	return false
}

// finishReplacing is for a rename over a file that was cut short. If the vote took it back, the renamed file would be
// lost where its old directory has been removed since. So the rename is finished then (TestDenseFaults, seed 7595).
func (n *nameHealing) finishReplacing(ctx context.Context) {
	if n.decision.GFID.IsZero() || n.decision.Type == fop.TypeDir || n.dir.direction.Doubt != changelog.Certain {
		return
	}
	for i := range n.dir.voters.Each {
		s := n.seen[i]
		if s.GFID.IsZero() || s.GFID == n.decision.GFID || s.Type == fop.TypeDir {
			continue
		}
		replaced, renamed := n.copiesOf(ctx, n.decision.GFID), n.copiesOf(ctx, s.GFID)
		if !replaced.missing.Has(i) || !n.isLostNowhere(renamed) || renamed.iatt[i].Nlink > 1 || n.contentLost(ctx, s) {
			continue
		}
		if n.hasLostDirectory(ctx, n.decision.From, s.GFID) && !n.isNeeded(ctx, s.GFID, only(i), 0) &&
			!n.unanswered.Load() {
			n.decision = changelog.Decision{Seen: s, From: i}
			return
		}
	}
}

// hasLostDirectory reports whether child i has an inode in a directory that a quorum has removed, or has parked it.
// Any other stale name may be that of a removed file (TestRemovedFileReplacesNothing).
func (n *nameHealing) hasLostDirectory(ctx context.Context, i int, g fop.GFID) bool {
	return slices.ContainsFunc(n.linksOn(ctx, i, g), func(l fop.Link) bool {
		return Parked(l.Name) || n.h.Quorum.Met(n.copiesOf(ctx, l.Parent).missing)
	})
}

// mayBeStranded reports whether an inode without a right name must not be removed from child on yet:
//
//   - It is stranded, or a child has failed a question that could have shown that (TestEachRequestOfHealingFails).
//   - It is parked, or has an undecided name. A child that is away may have the name that is to stay.
//   - It was stranded when the caller looked, and another healer has given it a right name since. So that is asked
//     last (TestStrandedWhileLookedAt).
func (n *nameHealing) mayBeStranded(ctx context.Context, g fop.GFID, on int) bool {
	c := n.copiesOf(ctx, g)
	if !n.isLostNowhere(c) {
		return false
	}
	links := n.dirtyLinks(ctx, g)
	_, stays, _ := n.nameThatStays(ctx, g, links)
	parked := slices.ContainsFunc(links, func(l dirtyLink) bool { return Parked(l.Name) })
	if stays || n.h.unheard(c) != 0 && (parked || n.hasUndecidedName(ctx, g)) {
		return true
	}
	return n.isNeeded(ctx, g, only(on), 0) || n.unanswered.Load()
}

// hasUndecidedName reports whether a child has an inode in a directory that is dirty on a source. Healing would remove
// that inode, although an absent voter may keep the name. The child need not be dirty itself: it may have been away
// during the rename (TestDenseFaults, seed 1306).
func (n *nameHealing) hasUndecidedName(ctx context.Context, g fop.GFID) bool {
	for i := range n.copiesOf(ctx, g).m.Replied.Each {
		for _, l := range n.linksOn(ctx, i, g) {
			if n.copiesOf(ctx, l.Parent).m.Direct(changelog.Entry).Differ {
				return true
			}
		}
	}
	return false
}

// isLostNowhere reports whether several children have an inode, and none has lost it. Else it is not stranded.
//
// A removed file would come back if a copy counted that is only open. So such a copy is lost (replica 3, seed 49109).
func (n *nameHealing) isLostNowhere(c *copies) bool {
	lost := c.missing | c.nameless()
	return !n.h.Quorum.Divides() && (c.m.Replied&^lost).Len() >= 2 && lost&^n.h.neverHad(c, lost) == 0
}

// A dirtyLink is a name that a child has in its dirty copy of a directory.
type dirtyLink struct {
	fop.Link
	child int
}

// dirtyLinks returns the names that an inode has in dirty copies of directories: a cut rename may have left these. It
// returns none if a child has lost the inode, or only one has it.
func (n *nameHealing) dirtyLinks(ctx context.Context, g fop.GFID) (links []dirtyLink) {
	c := n.copiesOf(ctx, g)
	if !n.isLostNowhere(c) {
		return nil
	}
	for i := range c.m.Replied.Each {
		for _, l := range n.linksOn(ctx, i, g) {
			if c.iatt[i].Nlink > 0 && n.copiesOf(ctx, l.Parent).unfinished(only(i), changelog.Entry) {
				links = append(links, dirtyLink{l, i})
			}
		}
	}
	return links
}

// missedChange reports whether child i has missed a change of a name that a quorum of others took part in. Each of them
// has recorded the name then. Without this question a removed file would come back if two bricks had missed renames of
// it (distributed replica 3, seed 17001378). Not sure: the children that cannot say could complete the quorum.
func (n *nameHealing) missedChange(ctx context.Context, i int, l fop.Link) (missed, sure bool) {
	parent := n.copiesOf(ctx, l.Parent)
	recorded, silent := set(0), n.h.unheard(parent)&^only(i)
	for j := range (parent.m.Replied &^ only(i)).Each {
		err := n.h.indexed(ctx, j, fop.IndexNames(l.Parent), func(e *fop.Dirent) error {
			if e.Name == l.Name {
				recorded |= only(j)
			}
			return nil
		})
		if err != nil && !fop.IsGone(err) {
			silent |= only(j)
		}
	}
	missed = n.h.Quorum.Met(recorded)
	return missed, missed || !n.h.Quorum.Met(recorded|silent)
}

// nameThatStays returns the name that an inode without a right name keeps, if it is stranded as far as the children
// tell that are there. Healers of both directories choose the same one. links are from dirtyLinks. sure is as for
// missedChange.
func (n *nameHealing) nameThatStays(ctx context.Context, g fop.GFID, links []dirtyLink) (_ fop.Link, stays, sure bool) {
	slices.SortFunc(links, func(a, b dirtyLink) int { return a.Compare(b.Link) })
	var holders set
	for _, l := range links {
		holders |= only(l.child)
	}
	if holders.Len() < 2 {
		return fop.Link{}, false, true
	}
	first, last, isDir := links[0], links[len(links)-1], n.copiesOf(ctx, g).typ() == fop.TypeDir
	if first.Parent == last.Parent && (!isDir || first.Name == last.Name) {
		return fop.Link{}, false, true
	}
	for _, l := range links {
		if Parked(l.Name) {
			continue
		}
		missed, sure := false, true
		if !isDir {
			missed, sure = n.missedChange(ctx, l.child, l.Link)
		}
		if !missed && n.isFreeFor(ctx, l.Link, g) {
			return l.Link, true, sure
		}
	}
	return fop.Link{}, false, true
}

// isFreeFor reports whether a directory is on a quorum, and none of its sources has another inode than g under a name.
func (n *nameHealing) isFreeFor(ctx context.Context, l fop.Link, g fop.GFID) bool {
	m := &n.copiesOf(ctx, l.Parent).m
	if !n.h.Quorum.Met(m.Replied) {
		return false
	}
	other, _ := n.hasOther(ctx, m.Direct(changelog.Entry).Sources, l, g) // a name too many is better than a lost file
	return !other
}
