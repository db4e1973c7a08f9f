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

// With one subvolume there is nothing to distribute. But the volume may have had more, and no rebalance clears what
// these have left. Programs would take a linkto file for its file, emptied, and a backup would replace the last good
// copy. A file that was about to migrate would refuse them for ever. So both are cleared when they are seen.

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

// mayBeLeftOver reports whether attributes may be those of a linkto file, or of a file that was about to migrate.
func mayBeLeftOver(a *fop.Iatt) bool { return a.Type == fop.TypeReg && a.Mode&syscall.S_ISVTX != 0 }

// clearLeftOver ends the migration of what q looks up. If that is a linkto file, its name is removed: the error is
// ENOENT then, or ESTALE if q has no name.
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

// clearArrival takes away the marks that a file has kept from its arrival. Bricks would refuse a symlink with them for
// ever, and the sticky bit for a regular file. A mount that may only read would fail here. So a regular file keeps
// layout.ArrivedXattr if it has no other mark: bricks do not mind that.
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

// onSingle does a fop on what q looks up, with one subvolume. A file may refuse it before its mode shows the mark.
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
			} else if mayBeLeftOver(a) { // its mode may have been a mark: a client that needs it looks it up
				*a = fop.Iatt{GFID: a.GFID, Type: a.Type}
			}
		}
		if len(r.Entries) > 0 || r.EOF { // an empty reply would end the listing
			return r, nil
		}
	}
}
