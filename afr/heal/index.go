package heal

import (
	"context"
	"slices"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/healing"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// begins returns the first page of a directory's entries on child i.
func (h *Healer) begins(ctx context.Context, i int, req fop.Req, g fop.GFID) ([]fop.Dirent, error) {
	o, err := h.children[i].Opendir(ctx, &fop.OpendirReq{Req: req, GFID: g})
	if err != nil {
		return nil, err
	}
	defer o.Dir.Close()
	r, err := o.Dir.Readdirp(ctx, &fop.ReaddirpReq{Req: req, Size: healing.Page})
	if err != nil {
		return nil, err
	}
	return r.Entries, nil
}

// touchIndex adds zero to an inode's marks, so that the bricks drop it from their index if it is clean or gone.
func (h *Healer) touchIndex(ctx context.Context, g fop.GFID, on set) {
	zero := changes.Counters{}.Bytes()
	q := &fop.XattropReq{Req: fop.Req{Caller: healing.Caller()}, GFID: g, Op: fop.XattropAdd32}
	for _, k := range append(slices.Clip(h.Keys), changelog.DirtyKey) {
		q.Deltas = append(q.Deltas, fop.Xattr{Name: k, Value: zero})
	}
	xlator.Wind(ctx, h.childrenIn(on), xlator.Xlator.Xattrop, q) // it only tidies up
}
