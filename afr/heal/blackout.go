package heal

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/healing"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/internal/assert"
	"github.com/gofs/gofs/xlators/fop"
)

// In a blackout most bricks of a set lose power, and each rolls back to a different moment. The copies then differ by
// many changes, yet none is blamed. Voting on each name would mix these moments, and could leave a directory with two
// names or a file with none. Only a single brick has a tree that really existed. So we elect one, which blames the
// others for all dirty entries and metadata, even where they are ahead of it. Data stays dirty, and is compared as
// after a client crash.
//
// An unblamed brick has everything that was synced; see cluster/lease/synced.go.
//
// If no brick can be elected, a file that was being renamed keeps one of its names (TestBlackoutWithoutElection), but
// listings and lookups may disagree until healing has finished. If two files claim one name, one of them goes if a
// brick that has the other there lacks it and is not blamed for it: it was deleted, or never synced. No brick is
// elected for single directories, since it may have lost a synced name and be blamed only for the file
// (TestSyncedFileIsNotDisplaced).

// elect chooses the source after a blackout. A child is fit if it stores data and is not blamed, except by a child
// that a quorum blames.
//
//  1. If an intact child is fit, there is no election, since it has lost nothing.
//  2. Otherwise the fit child with the latest ctimes is elected. Intact children still take precedence where their
//     copy is good, except for a lone arbiter, which would keep the names of files whose data is gone.
//  3. If only an offline child can be fit, the error is ErrAlone. If the others served now, they would blame it.
//  4. If none is fit, names without a good intact copy are left to the healer's vote.
func (h *Healer) elect(ctx context.Context, t *testimony, dirty []fop.GFID) error {
	pending, err := h.somePending(ctx, t.present)
	if err != nil {
		return err
	}
	var mu sync.Mutex // guards fit and behind
	fit := h.stores()
	var behind [quorum.MaxBricks]int // by child: the number of inodes that are newer elsewhere
	err = h.eachInode(ctx, t, slices.Concat(dirty, pending), func(_ *lock, c *copies) error {
		mu.Lock()
		defer mu.Unlock()
		for k := range changes.Class(changes.Classes) {
			fit &^= c.m.Blamed(k) &^ c.m.BlamedInDoubt(k)
		}
		for i := range c.older().Each {
			behind[i]++
		}
		return nil
	})
	if err != nil || fit&t.intact != 0 {
		return err
	}
	if fit != 0 && fit&t.present == 0 {
		return ErrAlone
	}
	if t.intact&h.stores() == 0 {
		t.intact = 0
	}
	if fit &= t.present; fit == 0 {
		h.Log.Warn("most bricks lost power and all had pending heals; directory entries are decided by majority")
		return nil
	}
	best := fit.Lowest()
	for i := range fit.Each {
		if behind[i] < behind[best] {
			best = i
		}
	}
	h.Log.Info("most bricks lost power; healing the others from a single source", "source", h.Names[best], "inodes",
		len(dirty))
	t.elected = quorum.Of(best)
	return nil
}

// older returns the copies whose last change is earlier than that of another one.
func (c *copies) older() (s set) {
	for i := range c.m.Replied.Each {
		for k := range c.m.Replied.Each {
			if c.iatt[i].Ctime.Before(c.iatt[k].Ctime) {
				s |= quorum.Of(i)
			}
		}
	}
	return s
}

// In a dispersed set the elected brick cannot restore a file by itself. If it has lost an unlink, or a rename over a
// file, that more than R others have kept, its name leads to too few fragments. That removal then has to stand, or an
// application that replaces one synced file by another would be left with neither
// (TestDispersedBlackoutAfterRemoval).

// overruled is what the elected brick of a dispersed set adds to a directory's data counter, instead of 1. It tells a
// brick that may have removed a file from one that was stale. It lies between changelog.Diverged and changelog.Lost.
const overruled = 1 << 24

// overruled returns the children whose copy of the directory lost an election, and has not been healed since.
//
// The elected brick's mark outlives the loser's disk, and a new disk lacks files without having removed them
// (TestDisksDieAfterDispersedBlackout). But its directories blame themselves until they are healed. So does one that a
// loser had removed, and has got back from the healer, which therefore puts the mark on that copy itself (makeInode).
func (d *dirHealing) overruled() (s set) {
	m := &d.copies.m
	for j := range m.Replied.Each {
		markedBy := d.voters
		if m.Pending[j][j][changes.Data] != 0 {
			markedBy = only(j)
		}
		for i := range markedBy.Each {
			if m.Pending[i][j][changes.Data] >= overruled {
				s |= only(j)
			}
		}
	}
	return s
}

// mayBeAhead returns the children of a dispersed set that may have kept changes of the directory which a voter lost.
func (d *dirHealing) mayBeAhead() set {
	if d.direction.Differ && !d.h.hasWholeCopies() { // nobody was elected
		return d.overruled() | d.voters
	}
	return d.overruled()
}

// followRemoval overrules a vote for a dispersed file that a blackout has left on too few bricks. The name becomes what
// it is on a brick that lacks the file without being blamed for it: such a brick has removed the file, or else the file
// was never synced. followRemoval returns true if the name has to wait.
func (n *nameHealing) followRemoval(ctx context.Context) (mustWait bool) {
	others := n.dir.mayBeAhead()
	if n.decision.Type != fop.TypeReg || others&n.wrong() == 0 {
		return false
	}
	c, need := n.copiesOf(ctx, n.decision.GFID), n.h.Format.Needed()
	others &= n.dir.copies.m.Replied & c.missing &^ c.m.Blamed(changes.Data)
	if c.m.Replied.Len() >= need {
		return n.awaitsRename(ctx, n.dir.mayBeAhead()&n.wrong())
	} else if c.m.ChangesLost() {
		return false
	}
	from := n.successor(ctx, others, c)
	if from < 0 {
		return false
	}
	assert.Reached("unreadable-name-has-successor")
	removes := n.seen[from].GFID.IsZero()
	if (c.m.Replied | n.h.unheard(c)).Len() < need {
		n.decision, n.removes = changelog.Decision{Seen: n.seen[from], From: from}, removes
		return !removes && !n.followRename(ctx)
	} else if !removes { // for a deleted file, we do not hold the directory up
		n.dir.postpone("an offline brick has to tell whether a file was replaced before a power failure")
		return true
	}
	return false
}

// followRename repeats on the voters the rename by which the chosen file has replaced theirs, and reports whether they
// are ready. If they merely got the name, the file would keep its temporary one too, and a program that used that again
// would write to the file in place.
func (n *nameHealing) followRename(ctx context.Context) bool {
	g, here := n.decision.GFID, fop.Link{Parent: n.dir.gfid, Name: n.name}
	if n.decision.Type != fop.TypeReg {
		return true
	}
	for i := range (n.dir.voters & n.wrong()).Each {
		from, to, renamed := n.renameBetween(ctx, g, i, n.decision.From)
		if !renamed || to != here || n.seen[i].GFID.IsZero() {
			continue
		}
		if done, err := n.renameWith(ctx, 0, i, from, to, g); !done {
			if n.dir.busy("a file has to be moved, but a client is modifying its directory"); err != nil {
				n.dir.lose(i, "name "+n.name, err)
			}
			return false
		}
	}
	return true
}

// awaitsRename postpones the name of a file that one of others has renamed over a file which cannot be restored. Giving
// the name back to that child would destroy the evidence for followRename.
func (n *nameHealing) awaitsRename(ctx context.Context, others set) bool {
	g, voter := n.decision.GFID, n.decision.From
	for i := range others.Each {
		from, to, renamed := n.renameBetween(ctx, g, voter, i)
		if !renamed || from != (fop.Link{Parent: n.dir.gfid, Name: n.name}) {
			continue
		}
		r, err := n.h.children[voter].Lookup(ctx,
			&fop.LookupReq{Req: fop.Req{Caller: healing.Caller()}, Parent: to.Parent, Name: to.Name})
		if err != nil || r.Iatt.Type != fop.TypeReg {
			continue
		}
		if old := n.copiesOf(ctx, r.Iatt.GFID); old.m.Replied.Len() < n.h.Format.Needed() && !old.m.ChangesLost() {
			n.dir.noteFirst(to)
			n.dir.postpone("a file may have replaced another before a power failure")
			return true
		}
	}
	return false
}

// renameBetween returns the rename of file g that child ahead has and child behind lacks, if that is how they differ.
func (n *nameHealing) renameBetween(ctx context.Context, g fop.GFID, behind, ahead int) (from, to fop.Link, ok bool) {
	if c := n.copiesOf(ctx, g); c.iatt[ahead].Ctime.Before(c.iatt[behind].Ctime) {
		return from, to, false
	}
	before, after := n.linksOn(ctx, behind, g), n.linksOn(ctx, ahead, g)
	lost := slices.DeleteFunc(slices.Clone(before), func(l fop.Link) bool { return slices.Contains(after, l) })
	gained := slices.DeleteFunc(after, func(l fop.Link) bool { return slices.Contains(before, l) })
	if len(lost) != 1 || len(gained) != 1 {
		return from, to, false
	}
	return lost[0], gained[0], true
}

// successor returns which of others to follow in place of the chosen file, whose copies are old, or -1. The best is one
// with a readable inode under the name, and the next one without the name.
func (n *nameHealing) successor(ctx context.Context, others set, old *copies) int {
	var without, unreadable set
	for i := range others.Each {
		if n.seen[i].GFID.IsZero() {
			without |= only(i)
			continue
		}
		switch c, voter := n.copiesOf(ctx, n.seen[i].GFID), n.decision.From; {
		case c.m.Replied.Has(voter) && n.iatt[i].Ctime.Before(c.iatt[voter].Ctime):
			// Child i is behind: it has not seen this inode move away, as an editor's backup does.
		case c.typ() != fop.TypeReg || (c.m.Replied|n.h.unheard(c)).Len() >= n.h.Format.Needed():
			return i
		default:
			unreadable |= only(i)
		}
	}
	if without == 0 && unreadable != 0 && n.h.Format.IsBeyondRepair(ctx, n.h.file(n.decision.GFID, old)) {
		return unreadable.Lowest() // one that was never synced at least becomes an empty file
	}
	return without.Lowest()
}

// pendingSample limits how many pending inodes are examined per child, since there may be millions and clients are
// waiting. Blame outside the sample still counts for its own inode (hasGoodCopy).
const pendingSample = 1000

// somePending returns inodes for which these children blame others, pendingSample of each at most.
func (h *Healer) somePending(ctx context.Context, children set) (pending []fop.GFID, err error) {
	enough := errors.New("enough")
	for k := range children.Each {
		most := len(pending) + pendingSample
		err := h.Indexed(ctx, k, fop.IndexPending, func(e *fop.Dirent) error {
			if pending = append(pending, e.Iatt.GFID); len(pending) == most {
				return enough
			}
			return nil
		})
		if err != nil && err != enough {
			return nil, err
		}
	}
	return pending, nil
}
