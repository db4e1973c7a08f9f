package afr

import (
	"context"
	"slices"

	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/members"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// withGoodXattrs fixes stale xattrs in a listing. The listed brick has all the names, but may have missed changes to
// their inodes. dht classifies files by an xattr, and would list such a file twice or not at all.
func (d *dir) withGoodXattrs(ctx context.Context, q *fop.ReaddirpReq, r *fop.ReaddirpReply) *fop.ReaddirpReply {
	files := []int{}
	for k := range r.Entries {
		if r.Entries[k].Iatt.Type == fop.TypeReg {
			files = append(files, k)
		}
	}
	if len(q.Want) == 0 || len(files) == 0 {
		return r
	}
	up := d.r.group.View().Up
	if blamed, err := d.r.group.Blamed(ctx, up); err == nil && !blamed.Has(d.child) {
		return r
	}
	look := make([]any, len(files))
	for n, k := range files {
		look[n] = &fop.LookupReq{
			Req:  fop.Req{Caller: members.Internal},
			GFID: r.Entries[k].Iatt.GFID,
			Want: slices.Concat(q.Want, d.r.group.Marks),
		}
	}

	answers := members.Ask(up, func(i int) ([]xlator.Result[any], error) {
		return xlator.Batch(ctx, d.r.group.Children[i], look), nil
	})
	for n, k := range files {
		m := d.r.group.Matrix()
		var told [quorum.MaxBricks]*fop.LookupReply
		for i, batch := range answers.Each {
			if a, ok := batch.Reply[n].Reply.(*fop.LookupReply); ok && batch.Reply[n].Err == nil {
				told[i] = a
				d.r.group.EnterMarks(&m, i, a.Xattrs)
			}
		}
		good := m.Readable(changes.Metadata)
		if good == 0 || good.Has(d.child) {
			continue
		}
		e := &r.Entries[k]
		e.Xattrs = slices.DeleteFunc(slices.Clone(told[good.Lowest()].Xattrs),
			func(x fop.Xattr) bool { return !slices.Contains(q.Want, x.Name) })
	}
	return r
}
