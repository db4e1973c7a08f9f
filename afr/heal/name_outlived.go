package heal

import (
	"context"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/xlators/fop"
)

// A copy of a file can outlive the others, which take their blame of it along. Then it looks good, and healing would
// spread its old content. Example (TestUndecidedNameOnACopyThatIsAway):
//
//  1. A file has two names. Brick B has missed the second.
//  2. The unlink of the second name is cut short: A does it, and C does not.
//  3. C is away. A and B write the file, and remove its first name. Their copies go.
//
// The second name is undecided, and C's copy would give it content that is not the last. So such a copy blames itself.
// The vote then finds the content lost, and finishes the unlink (changelog.NameVote).

// blameOutlivedUnderName is blameOutlived for what the children have under the name. It comes before the vote, which
// would keep the name for a copy that looks good. false: the name has to wait.
func (n *nameHealing) blameOutlivedUnderName(ctx context.Context) bool {
	for i := range n.dir.copies.m.Replied.Each {
		if n.iatt[i].Type == fop.TypeReg && n.iatt[i].Nlink > 1 && !n.blameOutlived(ctx, i, n.seen[i]) {
			return false
		}
	}
	return true
}

// blameOutlived has the copy of a file on child i blame itself, if it may have outlived the others. That has to be done
// before its stale name goes, which is the only sign. false: the name has to wait.
func (n *nameHealing) blameOutlived(ctx context.Context, i int, s changelog.Seen) bool {
	if !n.mayHaveOutlived(ctx, i, s.GFID) {
		return true
	}
	free, ok := n.lockInode(ctx, s)
	defer free()
	if !ok {
		n.dir.busy("a client is modifying the inode of an entry")
		return false
	}
	n.lookAgain(s.GFID)
	if !n.mayHaveOutlived(ctx, i, s.GFID) {
		return true
	}
	if n.h.unheard(n.copiesOf(ctx, s.GFID)) != 0 { // blame by a guess could spoil the last good copy
		n.dir.postpone("the brick that knows whether a file was removed is offline")
		return false
	}
	defer n.lookAgain(s.GFID)
	deltas := n.h.blameDeltas(n.h.blameOfNew(i, fop.TypeReg), only(i))
	if n.dir.held.addMarks(ctx, s.GFID, only(i), deltas) != nil {
		n.dir.postpone("a heal marker could not be stored")
		return false
	}
	return true
}

// mayHaveOutlived reports whether child i has the only known copy of a file, and that looks good. Of its names one was
// removed on the others, and all that are left may be undecided.
func (n *nameHealing) mayHaveOutlived(ctx context.Context, i int, g fop.GFID) bool {
	c := n.copiesOf(ctx, g)
	if c.m.Replied != only(i) || n.h.Quorum.Met(only(i)) || c.missing == 0 || !n.h.stores().Has(i) ||
		c.typ() != fop.TypeReg || c.iatt[i].Nlink < 2 || c.m.Blamed(changelog.Data).Has(i) {
		return false
	}
	var removed, undecided bool
	for _, l := range n.linksOn(ctx, i, g) {
		switch {
		case Parked(l.Name):
		case !n.isRight(ctx, l, g, 0, true):
			removed = true
		case n.mayBeUndecided(ctx, i, l):
			undecided = true
		default:
			return false
		}
	}
	return removed && undecided
}

// mayBeUndecided reports whether a name on child i is in a dirty directory, of which another child may have a good
// copy. Any other name stays, and blame would make the last copy of its file unreadable. Example: two bricks were added
// to one, and have not got the directory yet (TestLastCopyUnderAnUnhealedName).
func (n *nameHealing) mayBeUndecided(ctx context.Context, i int, l fop.Link) bool {
	c := n.copiesOf(ctx, l.Parent)
	return c.unfinished(only(i), changelog.Entry) && n.h.all()&^only(i)&^c.missing&^c.m.Blamed(changelog.Entry) != 0
}
