package dht

import (
	"context"
	"syscall"

	"github.com/gofs/gofs/dht/directory"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
)

// Mkdir creates a directory, on one subvolume or on all.
func (d *distribute) Mkdir(ctx context.Context, q *fop.MkdirReq) (*fop.EntryReply, error) {
	if fop.IsReserved(q.Name) {
		return nil, syscall.EPERM
	}
	if d.vol.Single() {
		lay := d.tree.NewLayout(ctx, &q.Req, q.GFID, q.Parent, q.Name, d.tree.NewCommit(), nil)
		r, err := d.vol.Subs[0].Mkdir(ctx, d.tree.WithSoleMark(directory.CopyRequest(q, lay[0], true)))
		if err == nil {
			d.vol.Inodes.Set(q.GFID, &subvols.Inode{Parent: q.Parent, Name: q.Name})
			subvols.ShowDir(&r.Iatt)
		}
		return d.entryReply(r, 0, err)
	}
	n := newName{d: d, q: &q.Req, parent: q.Parent, name: q.Name, gfid: q.GFID}
	if err := n.checkFree(ctx); err != nil {
		return nil, err
	}
	for {
		r, checked, err := d.tree.Mkdir(ctx, q, n.hashed, n.hash)
		if err == nil {
			d.streaks.add(q.Parent, len(d.vol.Subs)-1)
			return d.entryReply(r, onlyIf(checked, n.hashed), nil)
		}
		if n.findsFull(ctx, err) { // fresh numbers place it elsewhere
			d.vol.AskSpace(ctx, &q.Req)
		} else if err := n.prepareAgain(ctx, err); err != nil {
			return nil, err
		}
	}
}
