package heal

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
)

// In a blackout most bricks of a set lose power, and each rolls back to a different moment. The copies then differ by
// many changes, yet none is blamed. Voting on each name would mix these moments, and could leave a directory with two
// names or a file with none. Only a single brick has a tree that really existed. So we elect one, which blames the
// others for all dirty entries and metadata, even where they are ahead of it. Data stays dirty, and is compared as
// after a client crash.
//
// An unblamed brick has everything that was synced; see cluster/lease/synced.go.

// elect chooses the source after a blackout. A child is fit if it stores data and is not blamed.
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
		fit &^= c.m.Blamed(changes.Data, changes.Metadata, changes.Entry)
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

// followRemoval overrules a vote for a dispersed file that a blackout has left on too few bricks. The name becomes what
// it is on a brick that lacks the file without being blamed for it: such a brick has removed the file, or else the file
// was never synced. followRemoval returns true if the name has to wait for a brick.
//
// The source of a rename is healed by itself, so the new file can end up with both its names.
func (n *nameHealing) followRemoval(ctx context.Context) (mustWait bool) {
	others := n.dir.overruled()
	if n.dir.direction.Differ && !n.h.hasWholeCopies() { // nobody was elected
		others |= n.dir.voters
	}
	if n.decision.Type != fop.TypeReg || others&n.wrong() == 0 {
		return false
	}
	c, need := n.copiesOf(ctx, n.decision.GFID), n.h.Format.Needed()
	others &= n.dir.copies.m.Replied & c.missing &^ c.m.Blamed(changes.Data)
	if c.m.Replied.Len() >= need || c.m.ChangesLost() {
		return false
	}
	from := n.successor(ctx, others, c)
	if from < 0 {
		return false
	}
	removes := n.seen[from].GFID.IsZero()
	if (c.m.Replied | n.h.unheard(c)).Len() < need {
		n.decision, n.removes = changelog.Decision{Seen: n.seen[from], From: from}, removes
	} else if !removes { // for a deleted file, we do not hold the directory up
		n.dir.postpone("an offline brick has to tell whether a file was replaced before a power failure")
		return true
	}
	return false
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
