package heal

import (
	"context"
	"errors"
	"slices"
	"sync"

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
//  1. If a witness is fit, there is no election, since it has lost nothing.
//  2. Otherwise the fit child with the latest ctimes is elected. Witnesses still take precedence where their copy is
//     good, except for a lone arbiter, which would keep the names of files whose data is gone.
//  3. If only an offline child can be fit, the error is ErrAlone. If the others served now, they would blame it.
//  4. If none is fit, names without a good witness are left to the healer's vote.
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
	if err != nil || fit&t.witnesses != 0 {
		return err
	}
	if fit != 0 && fit&t.present == 0 {
		for k := range t.forgetful.Each {
			h.tell(ctx, k, fop.ExtendQuarantine)
		}
		h.longTries.Store(0) // this one has not failed
		return ErrAlone
	}
	if t.witnesses&h.stores() == 0 {
		t.witnesses = 0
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
