package heal

import (
	"context"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/xlators/fop"
)

// The vote on a name could remove a directory with files that were acknowledged. Example (tests/sim,
// TestFileInDirectoryWhoseRemovalGoesUnnoticed):
//
//  1. An rmdir, or a rename over the directory, is cut short: only brick A does it.
//  2. B and C are a quorum, and a program makes a file in the directory.
//  3. A wins the vote on the directory's name, since B has missed a name in the parent.
//
// Clients usually take A's vote in step 2 (afr/own_name.go), but cannot always. So the healer looks, too. A directory
// is used if a copy of it has names, and blames a voter that lacks the directory.

// keepUsedDirectory overrules the vote if it would remove a used directory, whose removal was never acknowledged. That
// is so if a voter has the directory under the name, or a quorum has. false: a child that is away has to tell, and
// the name waits. One stale copy looks the same after a removal that was acknowledged.
func (n *nameHealing) keepUsedDirectory(ctx context.Context) (decided bool) {
	if !n.dir.direction.Differ || n.h.Quorum.Divides() { // without a quorum: namesToKeep
		return true
	}
	for i := range n.dir.copies.m.Replied.Each {
		s := n.seen[i]
		if s.Type != fop.TypeDir || s.GFID == n.decision.GFID {
			continue
		}
		holders := n.holdersOf(s.GFID)
		sure := holders&n.dir.voters != 0 || n.h.Quorum.Met(holders)
		if !sure && !n.h.Quorum.Met(holders|n.dir.away()) {
			continue
		}
		used, err := n.isUsed(ctx, i)
		switch {
		case err != nil:
			n.dir.postpone("a brick cannot say what is in a directory that is to go")
			return false
		case used && !sure:
			n.dir.postpone("a directory has names that a brick missed; one that is away knows whether it was removed")
			return false
		case used:
			n.h.Log.Warn("healing: a directory stays whose removal was cut short, since it has got names since",
				"parent", n.dir.gfid, "name", n.name, "gfid", s.GFID, "child", n.h.Names[i])
			n.decision, n.removes = changelog.Decision{Seen: s, From: i}, false
			return true
		}
	}
	return true
}

// holdersOf returns the children that have g under the name.
func (n *nameHealing) holdersOf(g fop.GFID) (s set) {
	for i := range n.dir.copies.m.Replied.Each {
		if n.seen[i].GFID == g {
			s |= only(i)
		}
	}
	return s
}

// isUsed reports whether the directory under the name is used, as child i has it.
func (n *nameHealing) isUsed(ctx context.Context, i int) (bool, error) {
	g := n.seen[i].GFID
	c := n.copiesOf(ctx, g)
	if !c.m.Replied.Has(i) {
		return false, errDown
	}
	for j := range (n.dir.voters & c.missing).Each {
		if c.blamedBy(j, only(i), changelog.Entry) {
			names, err := n.h.begins(ctx, i, n.dir.held.req(i), g)
			return len(names) > 0, err
		}
	}
	return false, nil
}
