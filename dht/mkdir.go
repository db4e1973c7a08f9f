package dht

import (
	"context"
	"slices"
	"syscall"

	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// Mkdir makes a directory on its hashed subvolume, which decides between two clients, and then on the others.
func (d *distribute) Mkdir(ctx context.Context, q *fop.MkdirReq) (*fop.EntryReply, error) {
	if d.single() {
		lay := d.newLayout(ctx, &q.Req, q.GFID, q.Parent, q.Name, d.newCommit(), nil)
		r, err := d.subs[0].Mkdir(ctx, copyRequest(q, lay[0], true))
		if err == nil {
			d.inodes.set(q.GFID, &knownInode{parent: q.Parent, name: q.Name})
			showDir(&r.Iatt)
		}
		return d.entryReply(r, err)
	}
	n := newName{d: d, q: &q.Req, parent: q.Parent, name: q.Name, gfid: q.GFID}
	if err := n.checkFree(ctx); err != nil {
		return nil, err
	}
	for {
		r, err := d.mkdirOnce(ctx, q, n.hash)
		if err == nil {
			d.streaks.add(q.Parent, len(d.subs)-1)
			return r, nil
		}
		if err := n.prepareAgain(ctx, err); err != nil {
			return nil, err
		}
	}
}

func (d *distribute) mkdirOnce(ctx context.Context, q *fop.MkdirReq, hash fop.NameHash) (*fop.EntryReply, error) {
	hashed, err := d.hashedOf(ctx, &q.Req, q.Parent, q.Name)
	if err != nil {
		return nil, err
	}
	// Subvolumes that are away get no range: names could not be made there.
	up := make([]bool, len(d.subs))
	for i := range up {
		up[i] = d.isUp(i)
	}
	lay := d.newLayout(ctx, &q.Req, q.GFID, q.Parent, q.Name, d.newCommit(), up)
	ups := d.ups.Load()
	lock, err := d.lockName(ctx, &q.Req, hashed, q.Parent, q.Name)
	if err != nil {
		return nil, err
	}
	ctx = context.WithoutCancel(ctx)
	defer lock.unlock(ctx)
	first := copyRequest(q, lay[hashed], true)
	first.Hash, first.Still = hash, lock.checkHeld
	r, err := d.subs[hashed].Mkdir(ctx, first)
	if err != nil {
		return nil, err
	}
	// Else the hashed copy could be lost, and with it the way to synced files in the others.
	if err := d.makeDurable(ctx, &q.Req, hashed, q.Parent, q.GFID); err != nil {
		return nil, err
	}
	// The directory is there now. That another copy cannot be made is no error for the caller.
	if d.arriving.any() { // a copy that comes later would call no client back
		r.Iatt.Flags &^= fop.IattKept
	}
	others := slices.Values(d.withCopies(hashed))
	got := xlator.EachOf(len(d.subs), others, func(i int) (*fop.EntryReply, error) {
		r, err := d.subs[i].Mkdir(ctx, copyRequest(q, lay[i], false))
		if fop.IsGone(err) && d.makeAllCopies(ctx, &q.Req, q.Parent) == nil { // it was away when the parent was made
			r, err = d.subs[i].Mkdir(ctx, copyRequest(q, lay[i], false))
		}
		return r, err
	})
	mayBeThere := false // a copy with a range may have been made all the same
	for i := range others {
		if got[i].Err != nil || got[i].Reply.Iatt.Flags&fop.IattKept == 0 { // the bricks of all copies have to say so
			r.Iatt.Flags &^= fop.IattKept
		}
		switch err := got[i].Err; {
		case err == nil:
			continue
		case fop.IsDown(err):
			mayBeThere = mayBeThere || lay[i].InUse()
		default:
			d.log.Warn("cannot create a new directory on one subvolume",
				"subvol", d.names[i], "op_errno", fop.Errno(err))
			// The refusal may have come after the deed. Then two copies would have the range (seed 160243).
			_, err = d.subs[i].Rmdir(ctx, &fop.RmdirReq{Req: ownRequest(&q.Req), Parent: q.Parent, Name: q.Name,
				GFID: q.GFID})
			switch e := fop.Errno(err); {
			case e == syscall.ENOTEMPTY: // it was made, and another client uses it
				continue
			case e != 0 && e != syscall.ENOTDIR && !fop.IsGone(err):
				mayBeThere = mayBeThere || lay[i].InUse()
			}
		}
		lay[i] = layout.Entry{Commit: layout.NoCommit}
	}
	if !mayBeThere { // else the range stays a hole until a lookup heals the directory
		d.fillHoles(ctx, q, lay)
	}
	d.inodes.set(q.GFID, &knownInode{layout: lay, ups: ups, mds: hashed, parent: q.Parent, name: q.Name})
	showDir(&r.Iatt)
	return d.entryReply(r, nil)
}

// newCommit is the commit hash for the layout of a new directory.
func (d *distribute) newCommit() uint32 {
	if d.optimize {
		return d.commit.Load()
	}
	return layout.NoCommit
}

// copyRequest is the request for the copy of a new directory that gets the range e; mds: the copy whose attributes
// count.
func copyRequest(q *fop.MkdirReq, e layout.Entry, mds bool) *fop.MkdirReq {
	c := *q
	c.Xattrs = append(slices.Clone(q.Xattrs), fop.Xattr{Name: layout.Xattr, Value: e.Bytes()})
	if mds {
		c.Xattrs = append(c.Xattrs, fop.Xattr{Name: layout.MDSXattr, Value: make([]byte, 4)})
	}
	return &c
}

// fillHoles gives the ranges of copies that could not be made to copies beside them.
func (d *distribute) fillHoles(ctx context.Context, q *fop.MkdirReq, lay layout.Layout) {
	if lay.Whole() {
		return
	}
	filled, ok := lay.Fill(nil, lay.Commit())
	if !ok {
		return
	}
	for i := range filled {
		if filled[i] == lay[i] {
			continue
		}
		if _, err := d.subs[i].Setxattr(ctx, &fop.SetxattrReq{Req: ownRequest(&q.Req), GFID: q.GFID, Internal: true,
			Xattrs: []fop.Xattr{{Name: layout.Xattr, Value: filled[i].Bytes()}}}); err == nil {
			lay[i] = filled[i]
		}
	}
}
