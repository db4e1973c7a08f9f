package dht

import (
	"context"
	"syscall"

	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
)

// Between sole directories of one subvolume, a rename or rmdir is a single request without locks, as it is on a volume
// with one subvolume. The bricks refuse it if a directory has been distributed since, and the general procedure then
// takes over. Package directory explains sole directories.

// several stands for the subvolume of a directory's only copy, if it has more than one.
const several = -1

// onlyIf returns the subvolume of the only copy of a directory, after sub has served a request with the hash h in it.
func onlyIf(h fop.NameHash, sub int) int {
	if h.Sole {
		return sub
	}
	return several
}

// soleSubvolume returns the subvolume on which both directories are sole as far as this client knows, or -1.
func (d *distribute) soleSubvolume(ctx context.Context, q *fop.Req, a, b fop.GFID) int {
	sub := -1
	for k, dir := range [...]fop.GFID{a, b} {
		lay, err := d.tree.LayoutOf(ctx, q, dir)
		if err != nil || k > 0 && lay.Sole() != sub {
			return -1
		}
		sub = lay.Sole()
	}
	return sub
}

// confirmedSole looks a directory up, and returns the subvolume with its sole copy, or -1.
func (d *distribute) confirmedSole(ctx context.Context, q *fop.Req, dir fop.GFID) int {
	if c := d.tree.Cached(dir); c != nil && !c.Marked {
		return -1
	}
	d.tree.Outdate(dir)
	return d.soleSubvolume(ctx, q, dir, dir)
}

// wasDistributed reports whether a request with fop.IfSole has to be made again in the general way. Otherwise it
// returns the request's error.
func (d *distribute) wasDistributed(err error, dirs ...fop.GFID) (bool, error) {
	if !fop.IsMoved(err) {
		return false, err
	}
	for _, g := range dirs {
		d.tree.Outdate(g)
	}
	if fop.IsHalfDone(err) {
		return false, syscall.ENOTCONN
	}
	return true, nil
}

// renameIfSole renames within one subvolume's sole directories, and returns that subvolume. If the parents are not
// that, it does nothing and returns several.
func (d *distribute) renameIfSole(ctx context.Context, q *fop.RenameReq) (_ *fop.RenameReply, only int, _ error) {
	sub := d.soleSubvolume(ctx, &q.Req, q.OldParent, q.NewParent)
	if sub < 0 || subvols.Hidden(q.OldName) {
		return nil, several, nil
	}
	q = fop.With(q, q.Req)
	q.Hash = fop.IfSole()
	r, err := d.renameOn(ctx, sub, q)
	if again, err := d.wasDistributed(err, q.OldParent, q.NewParent); again {
		return nil, several, nil
	} else if err != nil {
		return nil, sub, err
	}
	if r.Iatt.IsDir() {
		d.tree.NoteRenamed(r.Iatt.GFID, fop.Link{Parent: q.NewParent, Name: q.NewName})
		d.vol.ShowOnly(&r.Iatt, sub)
	}
	return r, sub, nil
}

// rmdirIfSole is like renameIfSole, for the removal of a directory from a sole one.
func (d *distribute) rmdirIfSole(ctx context.Context, q *fop.RmdirReq) (_ *fop.RemoveReply, only int, _ error) {
	sub := d.soleSubvolume(ctx, &q.Req, q.Parent, q.Parent)
	if sub < 0 {
		return nil, several, nil
	}
	q = fop.With(q, q.Req)
	q.Hash = fop.IfSole()
	r, err := d.vol.Subs[sub].Rmdir(ctx, q)
	if again, err := d.wasDistributed(err, q.Parent); again {
		return nil, several, nil
	} else if err != nil {
		return nil, sub, err
	}
	d.vol.Inodes.Drop(r.Iatt.GFID)
	return r, sub, nil
}
