package healing

import (
	"context"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// Page is how many bytes of a directory are listed at once.
const Page = 128 << 10

// Pending calls yield for the inodes in a child's index, stopping at the first error. Directories with missed names
// come first, since small files are healed along with them, then inodes with pending counters, then dirty ones. An
// inode may appear twice, or be healed already.
func (h *Bricks) Pending(ctx context.Context, child int, yield func(fop.GFID) error) error {
	if err := h.Blaming(ctx, child, yield); err != nil {
		return err
	}
	return h.Dirty(ctx, child, yield)
}

// Blaming is like Pending, but lists only the inodes of which the child knows that another has missed a change.
func (h *Bricks) Blaming(ctx context.Context, child int, yield func(fop.GFID) error) error {
	for _, list := range [...]fop.GFID{fop.IndexEntries, fop.IndexPending} {
		if err := h.Indexed(ctx, child, list, func(e *fop.Dirent) error { return yield(e.Iatt.GFID) }); err != nil {
			return err
		}
	}
	return nil
}

// Dirty is like Pending, but lists only the inodes with a change that is in progress or was interrupted.
func (h *Bricks) Dirty(ctx context.Context, child int, yield func(fop.GFID) error) error {
	return h.Indexed(ctx, child, fop.IndexDirty, func(e *fop.Dirent) error { return yield(e.Iatt.GFID) })
}

// Indexed calls f with each entry of one of the lists of a brick's index.
func (h *Bricks) Indexed(ctx context.Context, i int, list fop.GFID, f func(*fop.Dirent) error) error {
	return h.List(ctx, i, fop.Req{Caller: Caller()}, list, func(es []fop.Dirent) error {
		for k := range es {
			if err := f(&es[k]); err != nil {
				return err
			}
		}
		return nil
	})
}

// List calls f with all entries of a directory on child i, a page at a time, and with the xattrs in want.
func (h *Bricks) List(ctx context.Context, i int, req fop.Req, g fop.GFID, f func([]fop.Dirent) error,
	want ...string) error {

	o, err := h.children[i].Opendir(ctx, &fop.OpendirReq{Req: req, GFID: g})
	if err != nil {
		return err
	}
	defer o.Dir.Close()
	return xlator.ListAll(ctx, o.Dir, fop.ReaddirpReq{Req: req, Size: Page, Want: want}, f)
}
