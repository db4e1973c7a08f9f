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
// Clients usually take A's vote in step 2 (afr/own_name.go), but cannot always. So the healer looks, too. A copy of a
// directory is used if it has names, and blames a voter that lacks the directory. A voter is a good copy of the parent
// (changelog.NameVote).

// keepUsedDirectory overrules the vote if it would remove a directory that is used on a voter, or on a quorum. Its
// removal was never acknowledged then. mustWait: a child that is away, or fails, has to tell.
//
// One stale copy may look the same after a removal that was acknowledged. Waiting for each of these would stop the
// parent in a rolling reboot. So the name waits only if that copy may have been changed after the removal.
func (n *nameHealing) keepUsedDirectory(ctx context.Context) (mustWait bool) {
	if !n.dir.direction.Differ && !n.removes || n.h.Quorum.Divides() { // without a quorum: namesToKeep
		return false
	}
	for i := range n.dir.copies.m.Replied.Each {
		s := n.seen[i]
		if s.Type != fop.TypeDir || s.GFID == n.decision.GFID || n.removedByQuorum(ctx, s.GFID) {
			continue
		}
		used, err := n.usedOn(ctx, s.GFID)
		if used != 0 {
			used &= n.countingCopies(ctx, i)
		}
		switch {
		case err != nil:
			n.dir.postpone("a brick cannot list a directory that is due for removal")
			return true
		case (used & n.dir.voters).Has(i) || n.h.Quorum.Met(used):
			n.h.Log.Warn("healing: keeping a directory whose removal was interrupted, because it has new entries",
				"parent", n.dir.gfid, "name", n.name, "gfid", s.GFID, "child", n.h.Names[i])
			n.decision, n.removes = changelog.Decision{Seen: s, From: i}, false
			return false
		case used.Has(i) && n.h.Quorum.Met(used|n.dir.away()) && n.mayBeChangedSinceRemoval(ctx, i):
			n.dir.postpone("a directory gained entries after it was removed on one brick, and another brick is offline")
			return true
		}
	}
	return false
}

// countingCopies returns the children whose use of the holder's directory may keep this name. Usually they have it
// under the name, in a dirty parent.
//
// Exception: it has no right name, this one is free, and it is newer than the parent. Then all copies count. Example:
// one brick has missed a rename, and the rmdir of the new name was cut short (TestDenseFaults, seed 5001607). Weaker
// signs would bring removed trees back (TestRenamedTreeAfterLossOfPower).
func (n *nameHealing) countingCopies(ctx context.Context, holder int) (s set) {
	g := n.seen[holder].GFID
	if n.removes && !n.isNeeded(ctx, g, 0, 0) && n.isNewerThanParent(ctx, holder) {
		return n.h.all()
	}
	for i := range n.dir.copies.m.Replied.Each {
		if n.dir.direction.Differ && n.seen[i].GFID == g {
			s |= only(i)
		}
	}
	return s
}

// usedOn returns the children whose copy of directory g is used.
func (n *nameHealing) usedOn(ctx context.Context, g fop.GFID) (used set, err error) {
	c := n.copiesOf(ctx, g)
	for i := range c.m.Replied.Each {
		blames := false
		for j := range (n.dir.voters & c.missing).Each {
			blames = blames || c.blamedBy(j, only(i), changelog.Entry)
		}
		if !blames {
			continue
		}
		names, err := n.h.begins(ctx, i, n.dir.held.req(i), g)
		if err != nil {
			return 0, err
		}
		if len(names) > 0 {
			used |= only(i)
		}
	}
	return used, nil
}

// mayBeChangedSinceRemoval reports whether child i's directory under the name may have got its names after the voters
// removed it. The parent's times may be of a later change. So two more signs count where the parent is dirty:
//
//   - The copy may have outlasted a cut removal.
//   - The voters have no tombstone. They would, if they had emptied the directory without child i.
func (n *nameHealing) mayBeChangedSinceRemoval(ctx context.Context, i int) bool {
	g := n.seen[i].GFID
	return n.isNewerThanParent(ctx, i) ||
		n.dir.direction.Differ && (n.copiesOf(ctx, g).wasDirty(i) || n.askTombstones(ctx, g).on == 0)
}

// wasDirty reports whether child i's copy of a directory is dirty, as a cut removal leaves it, or was so when it was
// healed. It then blames those that lack it for any names (marksAfter). A missed mkdir would count attributes, too.
func (c *copies) wasDirty(i int) bool {
	for j := range c.missing.Each {
		if blame := c.m.Pending[i][j]; blame[changelog.Data] > blame[changelog.Metadata] {
			return true
		}
	}
	return c.unfinished(only(i), changelog.Entry)
}

// isNewerThanParent reports whether child i's directory under the name was changed later than the parent on each voter.
// Without this question, a copy that has merely missed the removal would pass for one that was changed after it. The
// removal has changed the parent on the voters. The times are those of the clients.
func (n *nameHealing) isNewerThanParent(ctx context.Context, i int) bool {
	changed := n.copiesOf(ctx, n.seen[i].GFID).iatt[i].Ctime
	for j := range n.dir.voters.Each {
		if !n.dir.first.iatt[j].Ctime.Before(changed) {
			return false
		}
	}
	return true
}
