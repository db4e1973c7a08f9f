package heal

import (
	"bytes"
	"cmp"
	"context"
	"slices"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/xlators/fop"
)

// The two directories of a rename that was cut short may be decided by different quorums. One goes by a brick that has
// renamed, and the other by one that has not. Then neither name is right, and the inode is stranded: healing would
// remove what no program has removed. So one of its names stays (tests/sim: TestRenameDecidedTwice).
//
// Three things tell a stranded inode from one that was removed:
//
//  1. No brick has lost it. Each has it, or is blamed for all of it, as a brick is that never had it.
//  2. Two bricks have it in different directories, and their copies of these are dirty.
//  3. No acknowledged change has taken these names away (missedChange).

// keepStranded overrules the vote if a stranded inode needs the name that is to go. Else that inode would lose its
// last name.
func (n *nameHealing) keepStranded(ctx context.Context) {
	if !n.removes || n.h.Quorum.Divides() {
		return
	}
	for i := range n.dir.copies.m.Replied.Each {
		g := n.seen[i].GFID
		if g.IsZero() {
			continue
		}
		// dirtyLinks lists whole indices: it is not asked about each file that was merely renamed, or removed.
		if c := n.copiesOf(ctx, g); n.h.unheard(c) != 0 || c.m.Replied.Len() < 2 || n.isNeeded(ctx, g, 0, 0) {
			continue
		}
		links, holders := n.dirtyLinks(ctx, g)
		if at, ok := n.nameThatStays(ctx, g, links, holders); ok && at == (fop.Link{Parent: n.dir.gfid, Name: n.name}) {
			n.h.Log.Warn("healing: a name stays, since a rename that was cut short has left no other",
				"parent", n.dir.gfid, "name", n.name, "gfid", g, "child", n.h.Names[i])
			n.decision, n.removes = changelog.Decision{Seen: n.seen[i], From: i}, false
			return
		}
	}
}

// mayBeStranded reports whether an inode without a right name must not be removed from child on yet:
//
//   - It is stranded.
//   - It is parked, and its only other name may be on a child that is away.
//   - It was stranded when the caller looked, and another healer has given it a right name since. So that is asked
//     last (TestStrandedWhileLookedAt).
func (n *nameHealing) mayBeStranded(ctx context.Context, g fop.GFID, on int) bool {
	c := n.copiesOf(ctx, g)
	if !n.isLostNowhere(c) {
		return false
	}
	links, holders := n.dirtyLinks(ctx, g)
	_, stays := n.nameThatStays(ctx, g, links, holders)
	parked := slices.ContainsFunc(links, func(l fop.Link) bool { return Parked(l.Name) })
	return stays || parked && n.h.unheard(c) != 0 || n.isNeeded(ctx, g, only(on), 0)
}

// isLostNowhere reports whether several children have an inode, and none has lost it. Else it is not stranded.
func (n *nameHealing) isLostNowhere(c *copies) bool {
	return !n.h.Quorum.Divides() && c.m.Replied.Len() >= 2 && c.missing&^n.h.neverHad(c) == 0
}

// dirtyLinks returns the names of an inode in dirty copies of directories, and the children that have these. Names that
// are merely stale are left out. It returns none if a child has lost the inode, or only one has it.
func (n *nameHealing) dirtyLinks(ctx context.Context, g fop.GFID) (links []fop.Link, holders set) {
	c := n.copiesOf(ctx, g)
	if !n.isLostNowhere(c) {
		return nil, 0
	}
	for i := range c.m.Replied.Each {
		for _, l := range n.linksOn(ctx, i, g) {
			if c.iatt[i].Nlink > 0 && n.copiesOf(ctx, l.Parent).unfinished(only(i), changelog.Entry) &&
				!n.missedChange(ctx, i, l) {
				links, holders = append(links, l), holders|only(i)
			}
		}
	}
	return links, holders
}

// missedChange reports whether child i has missed a change of a name that a quorum of others took part in. Each of them
// has recorded the name then. Without this question a removed file would come back if two bricks had missed renames of
// it (distributed replica 3, seed 17001378). A child that cannot say counts as one without a record: a name too many is
// better than a lost file.
func (n *nameHealing) missedChange(ctx context.Context, i int, l fop.Link) bool {
	if Parked(l.Name) { // healers record these, too
		return false
	}
	var recorded set
	for j := range (n.copiesOf(ctx, l.Parent).m.Replied &^ only(i)).Each {
		n.h.indexed(ctx, j, fop.IndexNames(l.Parent), func(e *fop.Dirent) error {
			if e.Name == l.Name {
				recorded |= only(j)
			}
			return nil
		})
	}
	return n.h.Quorum.Met(recorded)
}

// nameThatStays returns the name that an inode without a right name keeps, if it is stranded as far as the children
// tell that are there. Healers of both directories choose the same one. links and holders are from dirtyLinks.
func (n *nameHealing) nameThatStays(ctx context.Context, g fop.GFID, links []fop.Link, holders set) (fop.Link, bool) {
	slices.SortFunc(links, func(a, b fop.Link) int {
		return cmp.Or(bytes.Compare(a.Parent[:], b.Parent[:]), cmp.Compare(a.Name, b.Name))
	})
	if holders.Len() < 2 || links[0].Parent == links[len(links)-1].Parent {
		return fop.Link{}, false
	}
	for _, l := range links {
		if !Parked(l.Name) && n.isFreeFor(ctx, l, g) {
			return l, true
		}
	}
	return fop.Link{}, false
}

// isFreeFor reports whether a directory is on a quorum, and none of its sources has another inode than g under a name.
func (n *nameHealing) isFreeFor(ctx context.Context, l fop.Link, g fop.GFID) bool {
	m := &n.copiesOf(ctx, l.Parent).m
	return n.h.Quorum.Met(m.Replied) && !n.hasOther(ctx, m.Direct(changelog.Entry).Sources, l, g)
}
