package directory

import (
	"context"

	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/xlators/fop"
)

// SubtreesOption keeps each subtree on one subvolume; see docs/design/placement.md.
const SubtreesOption = "subtree-placement"

// place returns the layout of a new directory whose name hashes to subvolume hashed. Only able subvolumes get a range.
func (t *Tree) place(ctx context.Context, q *fop.MkdirReq, hashed int, able []bool) layout.Layout {
	if !t.subtrees || !able[hashed] || !t.vol.Stays[hashed] {
		return t.NewLayout(ctx, &q.Req, q.GFID, q.Parent, q.Name, t.NewCommit(), able)
	}
	return layout.Narrow(len(t.vol.Subs), hashed, t.NewCommit())
}
