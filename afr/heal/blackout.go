package heal

import (
	"context"
	"errors"
	"slices"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/xlators/fop"
)

// In a blackout most bricks of a set lose power, and each goes back to another moment. Copies then differ by many
// changes, and none is blamed. A vote on each name would mix these moments: a directory could get two names, and a file
// none. One brick alone has a tree that was there once, as a local disk has. So one brick is elected, and blames the
// others for all names and attributes that were being changed. They are healed as bricks that have missed changes, also
// if they have more. Content stays dirty, and is compared as after a client's death.
//
// What was synced is on that brick, unless it is blamed: see lease.Table.SyncBlame.

// electWitnesses returns the children in present whose copies count after a blackout. A child is fit for that if it
// stores data, and no other one blames it. spared are those that have kept their power. The first rule counts that
// applies:
//
//  1. If one in spared is fit, spared count: they have forgotten nothing.
//  2. The fit child counts that has forgotten least, by the times of the dirty inodes. Example: only the arbiter was
//     spared, and would keep names of files that have no data any more.
//  3. None is fit: spared count, if there are any. Else each name is left to the healer's vote.
func (h *Healer) electWitnesses(ctx context.Context, present, spared set, dirty []fop.GFID) (set, error) {
	pending, err := h.somePending(ctx, present)
	if err != nil {
		return 0, err
	}
	fit := present & h.stores()
	var behind [changelog.MaxReplicas]int // by child: of how many inodes another one has a later change
	for _, g := range slices.Concat(dirty, pending) {
		l := h.newLock(g)
		l.held = present
		c := h.look(ctx, l, g)
		if c.m.Replied|c.missing != present {
			return 0, errDown
		}
		fit &^= c.m.Blamed(changelog.Data, changelog.Metadata, changelog.Entry)
		for i := range c.older().Each {
			behind[i]++
		}
	}
	if fit&spared != 0 {
		return spared, nil
	}
	if fit == 0 {
		h.Log.Warn("most bricks have lost power, and each had missed something before: no one of them is right")
		return spared, nil
	}
	best := fit.Lowest()
	for i := range fit.Each {
		if behind[i] < behind[best] {
			best = i
		}
	}
	h.Log.Info("most bricks have lost power; the others are healed from one", "source", h.Names[best], "inodes",
		len(dirty))
	return changelog.Of(best), nil
}

// older returns the copies whose last change is earlier than that of another one.
func (c *copies) older() (s set) {
	for i := range c.m.Replied.Each {
		for k := range c.m.Replied.Each {
			if c.iatt[i].Ctime.Before(c.iatt[k].Ctime) {
				s |= changelog.Of(i)
			}
		}
	}
	return s
}

// pendingSample is how many inodes of each child are looked at for which it blames others. All could be millions, and
// no client is served meanwhile. A witness that is stale in others is blamed there, and blames no child for them.
const pendingSample = 1000

// somePending returns inodes for which these children blame others, pendingSample of each at most.
func (h *Healer) somePending(ctx context.Context, children set) (pending []fop.GFID, err error) {
	enough := errors.New("enough")
	for k := range children.Each {
		most := len(pending) + pendingSample
		err := h.indexed(ctx, k, fop.IndexPending, func(e *fop.Dirent) error {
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
