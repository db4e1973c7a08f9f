package shard

import (
	"context"

	"github.com/gofs/gofs/xlators/fop"
)

// An append takes effect with its commit, so that is the request for which the bricks keep a receipt. If a commit has
// reached only some replicas, the next holder of the lock gives all of them the size and the receipts of one (load).

// statWithReceipts is stat, and also returns the receipts of the same replica, with an empty value if it has none.
func (in *inode) statWithReceipts(ctx context.Context, q *fop.Req) (record, fop.Iatt, []fop.Xattr, error) {
	r, err := in.s.Child.Lookup(ctx,
		&fop.LookupReq{Req: internal(q), GFID: in.gfid, Want: []string{fop.ShardReceiptsXattr}})
	if fop.IsGone(err) { // it may be unlinked but open
		rec, base, err := in.stat(ctx, q)
		return rec, base, nil, err
	} else if err != nil {
		return record{}, fop.Iatt{}, nil, err
	}
	rec, err := in.s.recordOf(&r.Iatt)
	value, _ := fop.XattrOf(r.Xattrs, fop.ShardReceiptsXattr)
	return rec, r.Iatt, []fop.Xattr{{Name: fop.ShardReceiptsXattr, Value: value}}, err
}

// Getxattr reads receipts under the file's lock, because another holder might be about to replace them.
func (s *sharder) Getxattr(ctx context.Context, q *fop.GetxattrReq) (*fop.GetxattrReply, error) {
	if q.Name == fop.ShardReceiptsXattr && !q.Internal {
		in := s.get(q.GFID)
		defer in.put()
		c, err := in.begin(ctx, &q.Req, anywhere)
		if err != nil {
			return nil, err
		}
		defer c.finish()
	}
	return s.Child.Getxattr(ctx, q)
}
