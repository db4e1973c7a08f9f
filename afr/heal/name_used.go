package heal

import (
	"context"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/xlators/fop"
)

// The vote could finish the removal of a directory, and with it remove files that were acknowledged since. Example
// (tests/sim, TestFileInDirectoryWhoseRemovalWasCut):
//
//  1. An rmdir, or a rename over the directory, is cut short: only brick A does it.
//  2. B and C are a quorum. A program makes a file in the directory, and these copies blame A for that.
//  3. A wins the vote, because C is away, or B has missed a name in the parent.
//
// So a used directory stays: most replicas have it under the name, and blame the voters that lack it. A removal that
// was acknowledged cannot have left so many.

// keepUsedDirectory overrules the vote for a used directory. false: the name has to wait for a brick that is away.
func (n *nameHealing) keepUsedDirectory(ctx context.Context) bool {
	if n.decision.Conflict || n.h.Quorum.Divides() { // without a quorum namesToKeep decides
		return true
	}
	for i := range n.dir.copies.m.Replied.Each {
		if n.seen[i].Type != fop.TypeDir || n.seen[i].GFID == n.decision.GFID {
			continue
		}
		switch used := n.usedOn(ctx, n.seen[i].GFID); {
		case !used.Has(i):
		case 2*used.Len() > len(n.h.children):
			n.h.Log.Warn("healing: a directory is back whose removal was cut short, since programs have used it",
				"parent", n.dir.gfid, "name", n.name, "gfid", n.seen[i].GFID, "child", n.h.Names[i])
			n.decision, n.removes = changelog.Decision{Seen: n.seen[i], From: i}, false
			return true
		case 2*(used|n.dir.away()).Len() > len(n.h.children) && n.namesUnderWay():
			n.dir.postpone("the brick that knows whether a directory was removed is away")
			return false
		}
	}
	return true
}

// usedOn returns the children that have directory g under the name, and whose copy blames each other voter for names
// in it. 0: such a voter may have the directory elsewhere.
func (n *nameHealing) usedOn(ctx context.Context, g fop.GFID) (used set) {
	var holders set
	for i := range n.dir.copies.m.Replied.Each {
		if n.seen[i].GFID == g {
			holders |= only(i)
		}
	}
	c, lacking := n.copiesOf(ctx, g), n.dir.voters&^holders
	if lacking == 0 || lacking&^c.missing != 0 {
		return 0
	}
	used = holders & c.m.Replied
	for i := range used.Each {
		for j := range lacking.Each {
			if c.m.Pending[i][j][changelog.Entry] == 0 {
				used &^= only(i)
			}
		}
	}
	return used
}
