package dht

import (
	"context"

	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/xlators/fop"
)

// A buffered change needs a grant of space from the sets that it will land on. The layer above asks for those when it
// buffers the change, and names them when it sends it (fop.Caller.GrantedOn).

// CountSets implements xlator.Volume.
func (d *distribute) CountSets() int { return len(d.vol.Subs) }

// Grant implements xlator.Volume.
func (d *distribute) Grant(ctx context.Context, q *fop.GrantReq) (*fop.Space, error) {
	return d.vol.Subs[q.Set].Grant(ctx, q)
}

// Place implements xlator.Volume.
func (d *distribute) Place(dir fop.GFID, name string) (hashed, data fop.Sets, known bool) {
	if d.vol.Single() {
		return fop.AllSets, fop.AllSets, true
	}
	c := d.tree.Cached(dir)
	if c == nil || !c.IsDir() || c.Outdated {
		return hashed, data, false
	}
	if name == "" {
		hashed, known = withRanges(c.Layout)
		if home := c.Layout.Sole(); home >= 0 && d.tree.Sheds(dir, home) {
			return hashed, fop.AllSets, known
		}
		return hashed, hashed, known
	}
	i := c.Layout.Search(d.vol.Munger.Hash(name))
	if i < 0 {
		return hashed, data, false
	}
	return fop.OneSet(i), fop.OneSet(d.vol.Place(i, d.vol.LastSpace())), true
}

// withRanges returns the sets that have a hash range in a layout.
func withRanges(lay layout.Layout) (sets fop.Sets, some bool) {
	return fop.SetsWhere(len(lay), func(i int) bool { return lay[i].InUse() })
}
