package heal

import (
	"context"
	"slices"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// page is the size of the pieces in which directories are listed.
const page = 128 << 10

// Pending calls yield with the inodes that a child's index lists, in this order: directories of which it knows which
// names were missed, since small files are healed with their names; inodes for which it blames others; dirty inodes. An
// inode may be listed more than once, or have been healed meanwhile. An error of yield ends it.
func (h *Healer) Pending(ctx context.Context, child int, yield func(fop.GFID) error) error {
	for _, list := range [...]fop.GFID{fop.IndexEntries, fop.IndexPending, fop.IndexDirty} {
		if err := h.indexed(ctx, child, list, func(e *fop.Dirent) error { return yield(e.Iatt.GFID) }); err != nil {
			return err
		}
	}
	return nil
}

// Dirty is like Pending, but lists only the inodes with a change that is in progress or was interrupted.
func (h *Healer) Dirty(ctx context.Context, child int, yield func(fop.GFID) error) error {
	return h.indexed(ctx, child, fop.IndexDirty, func(e *fop.Dirent) error { return yield(e.Iatt.GFID) })
}

// indexed calls f with each entry of one of the lists of a brick's index.
func (h *Healer) indexed(ctx context.Context, i int, list fop.GFID, f func(*fop.Dirent) error) error {
	return h.list(ctx, i, fop.Req{Caller: caller()}, list, func(es []fop.Dirent) error {
		for k := range es {
			if err := f(&es[k]); err != nil {
				return err
			}
		}
		return nil
	})
}

// list calls f with all entries of a directory on child i, a page at a time.
func (h *Healer) list(ctx context.Context, i int, req fop.Req, g fop.GFID, f func([]fop.Dirent) error) error {
	o, err := h.children[i].Opendir(ctx, &fop.OpendirReq{Req: req, GFID: g})
	if err != nil {
		return err
	}
	defer o.Dir.Close()
	return xlator.ListAll(ctx, o.Dir, fop.ReaddirpReq{Req: req, Size: page}, f)
}

// begins returns the first entries of a directory on child i, a page at most. None: it is empty.
func (h *Healer) begins(ctx context.Context, i int, req fop.Req, g fop.GFID) ([]fop.Dirent, error) {
	o, err := h.children[i].Opendir(ctx, &fop.OpendirReq{Req: req, GFID: g})
	if err != nil {
		return nil, err
	}
	defer o.Dir.Close()
	r, err := o.Dir.Readdirp(ctx, &fop.ReaddirpReq{Req: req, Size: page})
	if err != nil {
		return nil, err
	}
	return r.Entries, nil
}

// touchIndex adds zero to an inode's marks. So a brick notices that there are none, or no such inode, and drops it from
// its index.
func (h *Healer) touchIndex(ctx context.Context, g fop.GFID, on set) {
	zero := changelog.Counters{}.Bytes()
	q := &fop.XattropReq{Req: fop.Req{Caller: caller()}, GFID: g, Op: fop.XattropAdd32}
	for _, k := range append(slices.Clip(h.Keys), changelog.DirtyKey) {
		q.Deltas = append(q.Deltas, fop.Xattr{Name: k, Value: zero})
	}
	xlator.Wind(ctx, h.childrenIn(on), xlator.Xlator.Xattrop, q) // it only tidies up
}
