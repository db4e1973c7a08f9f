package dht

import (
	"context"
	"slices"
	"syscall"

	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/dht/locate"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// With one subvolume there is nothing to distribute, but the volume may once have had more, and no rebalance cleans up
// after them. A leftover linkto file would look like an empty file, which a backup could copy over its last good
// version. A frozen file would refuse applications for ever. So both are repaired on access.

// lookupSingle is Lookup with one subvolume.
func (d *distribute) lookupSingle(ctx context.Context, q *fop.LookupReq) (*fop.LookupReply, error) {
	r, err := d.vol.Subs[0].Lookup(ctx, q)
	if fop.IsMoved(err) || err == nil && mayBeLeftOver(&r.Iatt) {
		if err := d.clearLeftOver(ctx, q); err != nil {
			return nil, err
		}
		r, err = d.vol.Subs[0].Lookup(ctx, q)
	}
	if err == nil && r.Iatt.IsDir() {
		subvols.ShowDir(&r.Iatt)
		if q.Name != "" && d.vol.Inodes.Get(r.Iatt.GFID) == nil {
			d.vol.Inodes.Set(r.Iatt.GFID, &subvols.Inode{Parent: q.Parent, Name: q.Name})
		}
	}
	return r, err
}

// mayBeLeftOver reports whether the attributes could be those of a linkto file or a frozen file.
func mayBeLeftOver(a *fop.Iatt) bool { return a.Type == fop.TypeReg && a.Mode&syscall.S_ISVTX != 0 }

// clearLeftOver recovers any migration of the inode that q refers to. For a linkto file it removes the name and returns
// ENOENT, or returns ESTALE if q has no name.
func (d *distribute) clearLeftOver(ctx context.Context, q *fop.LookupReq) error {
	own := &fop.LookupReq{Req: subvols.OwnRequest(&q.Req), GFID: q.GFID, Parent: q.Parent, Name: q.Name,
		Want: subvols.LookupWant}
	r, err := locate.UntilSettled(ctx, d.finder, &own.Req, nil, func(int) (*fop.LookupReply, error) {
		return d.finder.LookupAt(ctx, 0, own)
	})
	if err != nil {
		return err
	}
	if _, link := d.vol.Linkto(r); !link {
		return d.clearArrival(ctx, r)
	}
	if q.Name == "" {
		return syscall.ESTALE
	}
	d.vol.DropLinkto(ctx, &q.Req, 0, q.Parent, q.Name, r.Iatt.GFID) // if it stays, the next lookup tries again
	return syscall.ENOENT
}

// clearArrival removes the xattrs left from a file's arrival, which make bricks refuse all access to a symlink, and the
// sticky bit on a regular file. layout.ArrivedXattr alone is harmless on a regular file. It is left in place, because
// removing it would fail on a read-only mount.
func (d *distribute) clearArrival(ctx context.Context, r *fop.LookupReply) error {
	_, leads := fop.XattrOf(r.Xattrs, layout.LinktoXattr)
	_, arrived := fop.XattrOf(r.Xattrs, layout.ArrivedXattr)
	if !leads && (!arrived || r.Iatt.Type == fop.TypeReg) {
		return nil
	}
	_, err := d.vol.Subs[0].Removexattr(ctx, &fop.RemovexattrReq{Req: subvols.Unnoticed(), GFID: r.Iatt.GFID,
		Names: []string{layout.LinktoXattr, layout.ArrivedXattr}, Internal: true})
	return err
}

// onSingle runs a fop on the only subvolume, and repairs the inode that q refers to if the fop is refused. A file can
// be frozen before its mode shows it.
func onSingle[R any](ctx context.Context, d *distribute, q fop.LookupReq, do func(i int) (R, error)) (R, error) {
	r, err := do(0)
	if !fop.IsMoved(err) {
		return r, err
	}
	refused := q // q itself stays off the heap
	if err := d.clearLeftOver(ctx, &refused); err != nil {
		return r, err
	}
	return do(0)
}

// singleDir lists the only copy.
type singleDir struct {
	xlator.Dir
	d    *distribute
	gfid fop.GFID
}

func (x *singleDir) Readdirp(ctx context.Context, q *fop.ReaddirpReq) (*fop.ReaddirpReply, error) {
	for rest := *q; ; {
		r, err := x.Dir.Readdirp(ctx, &rest)
		if err != nil || len(r.Entries) == 0 {
			return r, err
		}
		rest.Off = r.Entries[len(r.Entries)-1].Off
		r.Entries = slices.DeleteFunc(r.Entries, func(e fop.Dirent) bool {
			return mayBeLeftOver(&e.Iatt) &&
				fop.IsGone(x.d.clearLeftOver(ctx, &fop.LookupReq{Req: q.Req, Parent: x.gfid, Name: e.Name}))
		})
		for i := range r.Entries {
			if a := &r.Entries[i].Iatt; a.IsDir() && a.Nlink != 0 {
				subvols.ShowDir(a)
			} else if mayBeLeftOver(a) { // the mode may be the mover's, so make the client look it up
				*a = fop.Iatt{GFID: a.GFID, Type: a.Type}
			}
		}
		if len(r.Entries) > 0 || r.EOF { // an empty reply would end the listing
			return r, nil
		}
	}
}
