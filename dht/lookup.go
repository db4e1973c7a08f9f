package dht

import (
	"context"
	"slices"
	"syscall"

	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
)

// Lookup asks the name's hashed subvolume, and follows a linkto file there. It asks all subvolumes about a directory,
// and about a name that could be anywhere.
func (d *distribute) Lookup(ctx context.Context, q *fop.LookupReq) (*fop.LookupReply, error) {
	if err := d.vol.Reports.Wait(ctx); err != nil {
		return nil, err
	}
	if q.Name == "" && q.GFID == fop.RootGFID {
		if err := d.tree.HealRoot(ctx, &q.Req); err != nil {
			d.vol.Log.Warn("cannot complete the layout of the root directory; will retry", "op_errno", fop.Errno(err))
		}
	}
	if d.vol.Single() {
		return d.lookupSingle(ctx, q)
	}
	if subvols.Hidden(q.Name) {
		return nil, syscall.ENOENT
	}
	if q.Name == missingNames && d.partialListings {
		return nil, syscall.ENOTCONN
	}
	r, err := d.finder.Find(ctx, q, subvols.Operation{})
	if fop.IsFull(err) { // a repair needed the space, not the application
		return nil, syscall.EIO
	} else if err != nil {
		return nil, err
	} else if q.Name == "" && r.Iatt.IsDir() {
		d.tree.FinishRename(ctx, r)
	}
	r.Xattrs = slices.DeleteFunc(r.Xattrs, func(x fop.Xattr) bool { return !slices.Contains(q.Want, x.Name) })
	r.Parent.Flags &^= fop.IattReadDelegated // only one copy has granted the delegation
	return r, nil
}
