package heal

import (
	"context"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/internal/assert"
	"github.com/gofs/gofs/xlators/fop"
)

// Creations are not journalled, and neither is anything that GlusterFS did. In a dirty directory, a good copy may
// therefore lack an inode that the other bricks have gone on to use (TestUsedAfterInterruptedCreation):
//
//  1. A mkdir is interrupted after reaching bricks B and C, but not A.
//  2. B and C are a quorum, so an application can create files in the new directory. Its copies then blame A.
//  3. B misses an unrelated change of the parent, and C goes offline. A now has the only good copy of the parent.

// keepUsed overrules a vote that would delete such an inode. It returns true if the name has to wait for a brick.
func (n *nameHealing) keepUsed(ctx context.Context) (mustWait bool) {
	if !n.dir.direction.Differ || n.h.Quorum.Divides() { // for sets without a quorum, see namesToKeep
		return false
	}
	for i := range n.dir.copies.m.Replied.Each {
		s, voter := n.seen[i], n.dir.voters.Has(i)
		if s.GFID.IsZero() || s.GFID == n.decision.GFID || voter && s.Type != fop.TypeDir {
			continue
		}
		switch used, err := n.usedOn(ctx, s); {
		case err != nil:
			n.dir.postpone("a brick cannot list a directory that is due for removal")
			return true
		case !used.Has(i), !voter && n.wasChangedByVoters(ctx):
		case s.Type == fop.TypeDir && (voter || n.h.Quorum.Met(used)):
			n.h.Log.Warn("healing: keeping a directory that some bricks lack, because it has new entries",
				"parent", n.dir.gfid, "name", n.name, "gfid", s.GFID, "child", n.h.Names[i])
			n.decision, n.removes = changelog.Decision{Seen: s, From: i}, false
			return false
		case n.dir.unreachable() != 0:
			n.dir.postpone("an offline brick has to tell whether an entry was deleted, or never fully created")
			return true
		}
	}
	return false
}

// usedOn returns the children that have the inode under this name, with content that a voter without it has missed.
func (n *nameHealing) usedOn(ctx context.Context, s changelog.Seen) (used set, err error) {
	c, class := n.copiesOf(ctx, s.GFID), changes.Data
	if s.Type == fop.TypeDir {
		class = changes.Entry
	}
	for i := range c.m.Replied.Each {
		missed := false
		for j := range (n.dir.voters & c.missing).Each {
			missed = missed || c.blamedBy(j, only(i), class) && n.seen[i].GFID == s.GFID
		}
		if missed && s.Type == fop.TypeDir {
			names, err := n.h.begins(ctx, i, n.dir.held.Req(i), s.GFID)
			if err != nil {
				return 0, err
			}
			missed = len(names) > 0
		}
		if missed {
			used |= only(i)
		}
	}
	return used, nil
}

// wasChangedByVoters reports whether a voter's index says that it has changed this very name without some brick.
func (n *nameHealing) wasChangedByVoters(ctx context.Context) bool {
	n.dir.indexing <- struct{}{}
	defer func() { <-n.dir.indexing }()
	if n.dir.indexed == nil {
		n.dir.indexed = map[string]bool{}
		for i := range n.dir.voters.Each {
			_ = n.h.Indexed(ctx, i, fop.IndexNames(n.dir.gfid), func(e *fop.Dirent) error { // without it, we wait
				n.dir.indexed[e.Name] = true
				return nil
			})
		}
	}
	return n.dir.indexed[n.name]
}

// keepLastName overrules a vote that would delete an inode from a good copy of the directory, although a quorum has
// the inode and it has no other valid name. Its deletion cannot have been acknowledged, so this is what an unrecorded
// rename has left behind. If another inode has won the name, and neither displaces the other, they are reported as a
// conflict.
func (n *nameHealing) keepLastName(ctx context.Context) {
	if !n.dir.direction.Differ || n.decision.Conflict || n.h.Quorum.Divides() {
		return
	}
	for i := range n.wrong().Each {
		s := n.seen[i]
		if s.GFID.IsZero() || s.GFID == n.decision.GFID || !n.dir.voters.Has(i) && !n.isUnexplained(ctx, s) {
			continue
		}
		c, removes := n.copiesOf(ctx, s.GFID), n.removes
		n.removes = true // so that this name does not count as valid
		last := n.h.Quorum.Met(c.m.Replied&^c.unlinked()) && n.livesOn(ctx, s.GFID) == 0 && !n.contentLost(ctx, s)
		if n.removes = removes; !last {
			continue
		}
		switch rival := (changelog.Decision{Seen: s, From: i}); {
		case removes, n.isEmptyDirectory(ctx, n.decision):
			n.decision, n.removes = rival, false
		case n.isEmptyDirectory(ctx, rival), n.displaces(ctx, n.decision.Seen, s):
		case n.displaces(ctx, s, n.decision.Seen):
			n.decision = rival
		default:
			n.decision = changelog.Decision{Conflict: true}
			return
		}
	}
}

// displaces reports whether file s may take the name from file other. It may if a voter has it there, and lacks other
// altogether without being blamed for it. That voter has then deleted other, or else other was never synced.
//
// After a blackout without an election, any file that was being replaced could otherwise end in split-brain
// (TestReplacedInBlackoutWithoutElection).
func (n *nameHealing) displaces(ctx context.Context, s, other changelog.Seen) bool {
	if s.Adopted || s.Type == fop.TypeDir || other.Type == fop.TypeDir ||
		(n.copiesOf(ctx, s.GFID).m.Replied&n.h.stores()).Len() < n.h.Format.Needed() {
		return false
	}
	c := n.copiesOf(ctx, other.GFID)
	for i := range (n.dir.voters & c.missing).Each {
		if n.seen[i].GFID == s.GFID && c.broken == "" && !c.blamesAny(only(i)) {
			assert.Reached("file-displaces-one-that-its-brick-lacks")
			return true
		}
	}
	return false
}

// isUnexplained reports whether a quorum has a directory under this name, and no voter recalls taking it away.
func (n *nameHealing) isUnexplained(ctx context.Context, s changelog.Seen) bool {
	var holders set
	for i := range n.wrong().Each {
		if n.seen[i].GFID == s.GFID {
			holders |= only(i)
		}
	}
	return n.removes && s.Type == fop.TypeDir && n.h.Quorum.Met(holders) && !n.wasChangedByVoters(ctx)
}

func (n *nameHealing) isEmptyDirectory(ctx context.Context, d changelog.Decision) bool {
	if d.Type != fop.TypeDir {
		return false
	}
	names, err := n.h.begins(ctx, d.From, n.dir.held.Req(d.From), d.GFID)
	return err == nil && len(names) == 0
}
