package trash

import (
	"cmp"
	"context"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/gofs/gofs/xlators/fop"
)

// atOnce is how many entries are restored or removed at a time.
const atOnce = 32

// each calls do for the entries, atOnce at a time. It returns the first error that is fatal, and reports the others.
func (t *Trash) each(ctx context.Context, entries []*Entry, do func(*Entry) error) error {
	var group errgroup.Group
	group.SetLimit(atOnce)
	for _, e := range entries {
		group.Go(func() error {
			err := ctx.Err()
			if err == nil {
				err = do(e)
			}
			return t.unlessFatal(ctx, cmp.Or(e.Path, e.at.Name), err)
		})
	}
	return group.Wait()
}

// remove takes an entry out of the trash, unless it has gone already.
func (t *Trash) remove(ctx context.Context, at fop.Link, g fop.GFID) error {
	_, err := t.Volume.Unlink(ctx, &fop.UnlinkReq{Req: asRoot(), Parent: at.Parent, Name: at.Name, GFID: g})
	if fop.IsGone(err) {
		return nil
	}
	return err
}

// removeIfEmpty removes a mirror. Cans and bins stay. If a client is about to use it, that creates it again.
func (t *Trash) removeIfEmpty(ctx context.Context, m mirror) {
	if m.at.Name != "" {
		t.Volume.Rmdir(ctx, &fop.RmdirReq{Req: asRoot(), Parent: m.at.Parent, Name: m.at.Name, GFID: m.gfid})
	}
}

// Empty deletes the entries of a selection for good, and returns their total.
func (t *Trash) Empty(ctx context.Context, s Selection) (Total, error) {
	return t.sweep(ctx, s, func(*Entry) bool { return true })
}

// sweep deletes the entries of a selection for which doomed is true, and the mirrors that have nothing else.
func (t *Trash) sweep(ctx context.Context, s Selection, doomed func(*Entry) bool) (gone Total, _ error) {
	needed := map[fop.GFID]bool{} // the mirrors on the current path that will not be empty
	w := &walk{Trash: t, Selection: s}
	w.visit = func(entries []*Entry) error {
		entries = slices.DeleteFunc(entries, func(e *Entry) bool {
			if doomed(e) {
				gone.add(e)
				return false
			}
			needed[e.at.Parent] = true
			return true
		})
		return t.each(ctx, entries, func(e *Entry) error {
			err := t.remove(ctx, e.at, e.iatt.GFID)
			if err == nil {
				t.did(0, 1, e.Size)
			}
			return err
		})
	}
	w.leave = func(m mirror) {
		if needed[m.gfid] {
			needed[m.at.Parent] = true
		} else {
			t.removeIfEmpty(ctx, m)
		}
		delete(needed, m.gfid)
	}
	err := w.run(ctx)
	return gone, err
}

// Limits say what a purge leaves in the trash.
type Limits struct {
	Since time.Time // older entries expire; zero: none does
	Bytes uint64    // that the rest may take on the disks, for one copy; 0: no limit
	// Shortage, if not nil, returns the space that the volume still lacks after the expired entries have gone, given
	// what the others take.
	Shortage func(held fop.Space) (fop.Space, error)
	// InodeBytes is how much of a shortage an entry makes up for, beside its blocks.
	InodeBytes int64
}

// A Purged is the result of a purge.
type Purged struct {
	Expired Total
	Early   Total // went because of Limits.Bytes or Limits.Shortage
	Left    Total
}

// Purge deletes the entries that have expired, and then others until the rest is within the limits (planPurge). It also
// creates the root's can, and gives all cans the present time (see stamp). Its memory is bounded for each bin.
func (t *Trash) Purge(ctx context.Context, l Limits) (p Purged, err error) {
	if err := t.setClocks(ctx); err != nil {
		return p, err
	}
	var held, lacking fop.Space
	bins := map[fop.GFID]*histogram{}
	p.Expired, err = t.sweep(ctx, Selection{}, func(e *Entry) bool {
		if e.Deleted.Before(l.Since) {
			return true
		}
		if bins[e.bin] == nil {
			bins[e.bin] = newHistogram()
		}
		p.Left.add(e)
		bins[e.bin].add(e)
		held = held.Plus(spaceOf(e))
		return false
	})
	bytesOf := func(s fop.Space) int64 { return s.Bytes + l.InodeBytes*s.Inodes }
	if err == nil && l.Shortage != nil {
		lacking, err = l.Shortage(fop.Space{Bytes: bytesOf(held), Inodes: held.Inodes})
	}
	isEnough := func(gone fop.Space) bool {
		return bytesOf(gone) >= lacking.Bytes && gone.Inodes >= lacking.Inodes &&
			(l.Bytes == 0 || uint64(held.Bytes-gone.Bytes) <= l.Bytes)
	}
	if err != nil || p.Left.Entries == 0 || isEnough(fop.Space{}) {
		return p, err
	}
	weigh := bytesOf
	if lacking.Inodes > 0 {
		weigh = func(s fop.Space) int64 { return s.Inodes }
	}
	ends := planPurge(bins, weigh, isEnough)
	p.Early, err = t.sweep(ctx, Selection{}, func(e *Entry) bool { return e.Deleted.Before(ends[e.bin]) })
	p.Left.Entries -= min(p.Left.Entries, p.Early.Entries)
	p.Left.Bytes -= min(p.Left.Bytes, p.Early.Bytes)
	return p, err
}

func (t *Trash) setClocks(ctx context.Context) error {
	h := fop.Req{Caller: &fop.Caller{Time: fop.Unnoticed}}
	if _, err := EnsureCan(ctx, t.Volume, h, fop.RootGFID); err != nil && !fop.IsFull(err) {
		return err
	}
	cans, err := t.cans(ctx)
	for _, can := range cans {
		q := &fop.SetattrReq{Req: asRoot(), GFID: can.gfid, Valid: fop.SetMtime | fop.SetMode, Mode: 0o1777}
		q.Mtime = q.Caller.Time
		_, failed := t.Volume.Setattr(ctx, q)
		err = cmp.Or(err, t.unlessFatal(ctx, can.location, failed))
	}
	return err
}
