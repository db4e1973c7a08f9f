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

// In a blackout most bricks of a set lose power, and each goes back to another moment. Copies then differ by many
// changes, and none is blamed. A vote on each name would mix these moments: a directory could get two names, and a file
// none. One brick alone has a tree that was there once, as a local disk has. So one brick is elected, and blames the
// others for all names and attributes that were being changed. They are healed as bricks that have missed changes, also
// if they have more. Content stays dirty, and is compared as after a client's death.
//
// What was synced is on that brick, unless it is blamed: see cluster/lease/synced.go.

// elect decides which children speak after a blackout. A child is fit if it stores data, and no other one blames it.
//
//  1. If a witness is fit, no child is elected: that one has forgotten nothing.
//  2. Else the fit child is elected that has forgotten least, by the times of the inodes. Witnesses still come first
//     where their copy is good. Exception: an arbiter alone would keep names of files that have no data any more.
//  3. If only one that is away may be fit: ErrAlone. Let in now, the others would blame it when it comes.
//  4. Else names for which no witness speaks are left to the healer's vote.
func (h *Healer) elect(ctx context.Context, t *testimony, dirty []fop.GFID) error {
	pending, err := h.somePending(ctx, t.present)
	if err != nil {
		return err
	}
	var mu sync.Mutex // guards fit and behind
	fit := h.stores()
	var behind [quorum.MaxBricks]int // by child: of how many inodes another one has a later change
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

// pendingSample is how many inodes of each child are looked at for which it blames others. All could be millions, and
// no client is served meanwhile. Blame that the sample misses still counts for its own inode (hasGoodCopy).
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
