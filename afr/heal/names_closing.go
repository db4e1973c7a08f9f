package heal

import (
	"context"
	"io"
	"slices"
	"time"

	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/xlators/fop"
)

// A brick takes part in a rename only if it is good for both directories. While a program moves files from one to
// another, as in a maildir, the directory that is healed first would be blamed again for the sake of the other. So a
// closing round takes along the other directories that are nearly healed, and locks them all before it heals any. Each
// is healed and unmarked by its own round, under the same locks as if it were alone.

const (
	// mostCompanions is how many directories of an index are considered for that.
	mostCompanions = 16
	// mostClosing is how many names may be left for a closing round to begin.
	mostClosing = 4 * manyNames
	// longestClosing is when it gives up, for example because one of the names stands for a large tree.
	longestClosing = 5 * time.Second
)

// close runs a closing round.
func (d *dirHealing) close(ctx context.Context) error {
	group := []*dirHealing{d}
	for _, g := range d.h.firstListed(ctx) {
		if g == d.gfid {
			continue
		}
		healers := d.h.healersLock(g)
		if healers.Take(ctx, fop.LockTry) != nil {
			continue
		}
		defer healers.Release(ctx)
		if d.h.isNearlyHealed(d.h.look(ctx, healers, g)) {
			other := (&job{h: d.h, gfid: g, source: -1, turn: d.job.turn}).directory()
			other.haste, other.inOrder = closing, d.inOrder
			group = append(group, other)
		}
	}

	// A frozen client in one directory must not block the others.
	defer d.releaseInOrder(ctx)
	if len(group) == 1 || !d.lockAll(ctx, group, closingWait) {
		if group = group[:1]; !d.lockAll(ctx, group, busyFor) {
			d.busy("the directory could not be locked")
			return ctx.Err()
		}
	}
	closed := time.Now()
	for _, e := range group {
		if time.Since(closed) > longestClosing {
			break
		}
		e.held, e.closed = d.inOrder[lockID{e.gfid, true}], closed
		delete(d.inOrder, lockID{e.gfid, true})
		e.readMarks(ctx)
		if err := e.round(ctx); err != nil {
			return err
		}
		closed = e.closed
	}
	return nil
}

// lockAll adds both locks of some directories to d.inOrder, or none. Without their inode locks, conclude would have to
// let clients in.
func (d *dirHealing) lockAll(ctx context.Context, group []*dirHealing, limit time.Duration) bool {
	var ids []lockID
	for _, e := range group {
		ids = append(ids, lockID{e.gfid, false}, lockID{e.gfid, true})
	}
	slices.SortFunc(ids, lockID.compare)
	soon, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	err := d.takeInOrder(soon, ids)
	if err != nil {
		d.releaseInOrder(ctx)
	}
	return err == nil
}

// firstListed returns the first few directories in which some brick has recorded missed names.
func (h *Healer) firstListed(ctx context.Context) (dirs []fop.GFID) {
	for i := range h.children {
		_ = h.Indexed(ctx, i, fop.IndexEntries, func(e *fop.Dirent) error { // the others heal by themselves
			if len(dirs) == mostCompanions {
				return io.EOF
			}
			if !slices.Contains(dirs, e.Iatt.GFID) {
				dirs = append(dirs, e.Iatt.GFID)
			}
			return nil
		})
	}
	slices.SortFunc(dirs, fop.GFID.Compare)
	return dirs
}

// isNearlyHealed reports whether all bricks have a directory, and nothing is wrong with it but a few missed names.
func (h *Healer) isNearlyHealed(c *copies) bool {
	m := &c.m
	if m.Replied != h.all() || m.Unread != 0 || c.broken != "" || !c.oneType() || c.typ() != fop.TypeDir ||
		m.Mixed() || m.Unadopted() || m.Marked(changes.Data) || m.Marked(changes.Metadata) {
		return false
	}
	for i := range h.children {
		for k := range h.children {
			if m.Pending[i][k][changes.Entry] > manyNames {
				return false
			}
		}
	}
	return true
}
