package heal

import (
	"context"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/xlators/fop"
)

// The votes could put two directories below each other. Healing would never end, and no path would lead to either.
// Example (tests/sim, TestCutRenameIntoLaterChild):
//
//  1. "mv a/x b/y" is cut short: only brick A does it.
//  2. B and C acknowledge "mv b a/x/b".
//  3. A wins the votes on a/x and b/y.
//
// The second rename relies on one outcome of the first. So that outcome counts: a/x stays, and A has to follow. The
// name that stays may also be the new one, on a copy without a vote (TestDenseFaults, seed 3589).

// keepOutOfCycle overrules the vote if it takes a directory's name away in favour of one below that directory. Only a
// dirty copy can have the name by a cut rename. A child that is away would not learn of the decision, so all have to
// be there. Without a quorum both renames may have been acknowledged, and copies are merged instead.
func (n *nameHealing) keepOutOfCycle(ctx context.Context) {
	if !n.removes || n.dir.away() != 0 || n.h.Quorum.Divides() {
		return
	}
	for i := range n.dir.copies.m.Replied.Each {
		s := n.seen[i]
		if s.Type == fop.TypeDir && n.dir.copies.unfinished(only(i), changelog.Entry) && n.isVotedIntoCycle(ctx, i) {
			n.h.Log.Warn("healing: keeping an entry, because an interrupted rename would move a directory into itself",
				"parent", n.dir.gfid, "name", n.name, "gfid", s.GFID, "child", n.h.Names[i])
			n.decision, n.removes = changelog.Decision{Seen: s, From: i}, false
			return
		}
	}
}

// isVotedIntoCycle reports whether child i's directory under the name has a right name below itself, and all names on
// the way there are right, too.
func (n *nameHealing) isVotedIntoCycle(ctx context.Context, i int) bool {
	dir := n.seen[i].GFID
	for j := range n.dir.copies.m.Replied.Each {
		if n.seen[j].GFID == dir {
			continue
		}
		for _, l := range n.linksOn(ctx, j, dir) {
			if cycle := n.cycleOn(ctx, i, dir, l); cycle != nil && n.areRight(ctx, dir, cycle) {
				return true
			}
		}
	}
	return false
}

// cycleOn returns the names on the way up from l to the directory on child i, with l as the first. nil: l is not below
// that directory there.
func (n *nameHealing) cycleOn(ctx context.Context, i int, dir fop.GFID, l fop.Link) []fop.Link {
	way := []fop.Link{l}
	for l.Parent != dir {
		if l.Parent == fop.RootGFID || l.Parent == n.dir.gfid || len(way) > maxDepth {
			return nil
		}
		links := n.linksOn(ctx, i, l.Parent)
		if len(links) == 0 {
			return nil
		}
		l = links[0]
		way = append(way, l)
	}
	return way
}

// areRight reports whether all names on a way up from a directory are surely right.
func (n *nameHealing) areRight(ctx context.Context, dir fop.GFID, way []fop.Link) bool {
	for _, l := range way {
		if !n.isRight(ctx, l, dir, 0, false) {
			return false
		}
		dir = l.Parent
	}
	return true
}
