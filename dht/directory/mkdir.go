package directory

import (
	"context"
	"slices"
	"syscall"

	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

func (t *Tree) Mkdir(ctx context.Context, q *fop.MkdirReq, hashed int, hash fop.NameHash) (*fop.EntryReply, error) {
	// Subvolumes that are away get no range: names could not be made there.
	up := make([]bool, len(t.vol.Subs))
	for i := range up {
		up[i] = t.vol.IsUp(i)
	}
	lay := t.NewLayout(ctx, &q.Req, q.GFID, q.Parent, q.Name, t.NewCommit(), up)
	ups := t.vol.Ups.Load()
	lock, err := t.vol.LockName(ctx, &q.Req, hashed, q.Parent, q.Name)
	if err != nil {
		return nil, err
	}
	ctx = context.WithoutCancel(ctx)
	defer lock.Unlock(ctx)
	first := CopyRequest(q, lay[hashed], true)
	first.Hash, first.Still = hash, lock.CheckHeld
	r, err := t.vol.Subs[hashed].Mkdir(ctx, first)
	if err != nil {
		return nil, err
	}
	// Else the hashed copy could be lost, and with it the way to synced files in the others.
	if err := t.vol.MakeDurable(ctx, &q.Req, hashed, q.Parent, q.GFID); err != nil {
		return nil, err
	}
	// The directory is there now. That another copy cannot be made is no error for the caller.
	if t.vol.Arriving.Any() { // a copy that comes later would call no client back
		r.Iatt.Flags &^= fop.IattKept
	}
	others := slices.Values(t.vol.WithCopies(hashed))
	got := xlator.EachOf(len(t.vol.Subs), others, func(i int) (*fop.EntryReply, error) {
		r, err := t.vol.Subs[i].Mkdir(ctx, CopyRequest(q, lay[i], false))
		if fop.IsGone(err) && t.MakeAllCopies(ctx, &q.Req, q.Parent) == nil { // it was away when the parent was made
			r, err = t.vol.Subs[i].Mkdir(ctx, CopyRequest(q, lay[i], false))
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
			t.vol.Log.Warn("cannot create a new directory on one subvolume",
				"subvol", t.vol.Names[i], "op_errno", fop.Errno(err))
			// The refusal may have come after the deed. Then two copies would have the range (seed 160243).
			_, err = t.vol.Subs[i].Rmdir(ctx, &fop.RmdirReq{Req: subvols.OwnRequest(&q.Req), Parent: q.Parent,
				Name: q.Name,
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
		t.fillHoles(ctx, q, lay)
	}
	t.vol.Inodes.Set(q.GFID, &subvols.Inode{Layout: lay, Ups: ups, MDS: hashed, Parent: q.Parent, Name: q.Name})
	subvols.ShowDir(&r.Iatt)
	return r, nil
}

// NewCommit is the commit hash for the layout of a new directory.
func (t *Tree) NewCommit() uint32 {
	if t.Optimize {
		return t.Commit.Load()
	}
	return layout.NoCommit
}

// CopyRequest is the request for the copy of a new directory that gets the range e; mds: the copy whose attributes
// count.
func CopyRequest(q *fop.MkdirReq, e layout.Entry, mds bool) *fop.MkdirReq {
	c := *q
	c.Xattrs = append(slices.Clone(q.Xattrs), fop.Xattr{Name: layout.Xattr, Value: e.Bytes()})
	if mds {
		c.Xattrs = append(c.Xattrs, fop.Xattr{Name: layout.MDSXattr, Value: make([]byte, 4)})
	}
	return &c
}

// fillHoles gives the ranges of copies that could not be made to copies beside them.
func (t *Tree) fillHoles(ctx context.Context, q *fop.MkdirReq, lay layout.Layout) {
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
		if _, err := t.vol.Subs[i].Setxattr(ctx,
			&fop.SetxattrReq{Req: subvols.OwnRequest(&q.Req), GFID: q.GFID, Internal: true,
				Xattrs: []fop.Xattr{{Name: layout.Xattr, Value: filled[i].Bytes()}}}); err == nil {
			lay[i] = filled[i]
		}
	}
}

// NewLayout deals out ranges for a directory. able are the subvolumes that may get one; nil: all.
func (t *Tree) NewLayout(ctx context.Context, q *fop.Req, g, parent fop.GFID, name string, commit uint32,
	able []bool) layout.Layout {
	var stats []*fop.StatfsReply
	if t.weighted && !t.vol.Single() {
		stats = t.vol.Room(ctx, q)
	}
	return layout.New(t.shares(stats, able), t.rotation(g, parent, name), t.spread, commit)
}

// shares are what the subvolumes may get of a layout. stats are their sizes; nil: they count as equal.
func (t *Tree) shares(stats []*fop.StatfsReply, able []bool) []layout.Share {
	shares := make([]layout.Share, len(t.vol.Subs))
	for i := range shares {
		shares[i] = layout.Share{Name: t.vol.Names[i], Able: t.vol.Stays[i] && (able == nil || able[i])}
		if i < len(stats) && stats[i] != nil && stats[i].Frsize > 0 {
			perMiB := max((1<<20)/stats[i].Frsize, 1)
			shares[i].Chunks = uint32((stats[i].Blocks + perMiB - 1) / perMiB)
		}
	}
	return shares
}

// rotation is the hash by which a directory begins with another subvolume than its neighbours.
func (t *Tree) rotation(g, parent fop.GFID, name string) uint32 {
	if !t.byGFID {
		if g == fop.RootGFID {
			return t.vol.Munger.Hash("/")
		} else if p, ok := t.vol.Inodes.Path(parent, name); ok {
			return t.vol.Munger.Hash(p)
		}
	}
	return t.vol.Munger.Hash(g.String())
}
