package directory

import (
	"cmp"
	"context"
	"math"
	"slices"
	"syscall"

	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// Mkdir creates a directory whose name has this hash. It also returns the hash that the bricks have checked, which
// is another one if the parent had to be distributed.
func (t *Tree) Mkdir(ctx context.Context, q *fop.MkdirReq, hashed int, hash fop.NameHash) (r *fop.EntryReply,
	checked fop.NameHash, err error) {
	// An offline subvolume gets no range, so that all names can be created.
	up := make([]bool, len(t.vol.Subs))
	for i := range up {
		up[i] = t.vol.IsUp(i)
	}
	space := t.spaceToPlace(ctx, q, hashed)
	q = fop.With(q, q.Req)
	q.SpaceElsewhere = t.vol.HasSpace(space)
	up = t.vol.WithRoom(&q.Req, space, up)
	lay := t.place(ctx, q, hashed, space, t.vol.WithInodes(space, up))
	switch {
	case t.makesSole && lay.Home() == hashed, !t.TryToDistribute(ctx, q.Parent):
		r, err = t.mkdirSole(ctx, q, hashed, hash)
		return r, hash, err
	case hash.Sole:
		if hash, err = t.expectAgain(ctx, q, hashed); err != nil {
			return nil, hash, err
		}
	}
	r, err = t.mkdirDistributed(ctx, q, hashed, hash, lay)
	return r, hash, err
}

// expectAgain returns the hash for a new name whose parent has just been distributed, or EREMCHG if more has changed.
func (t *Tree) expectAgain(ctx context.Context, q *fop.MkdirReq, hashed int) (fop.NameHash, error) {
	sum := t.vol.Munger.Hash(q.Name)
	lay, err := t.LayoutOf(ctx, &q.Req, q.Parent)
	if err != nil || lay.Search(sum) != hashed || !t.HashedDecides(lay, hashed) {
		return fop.NameHash{}, cmp.Or[error](err, syscall.EREMCHG)
	}
	return lay[hashed].Expect(sum), nil
}

// mkdirSole creates a sole directory. In a distributed parent it locks the name, as the renames there expect.
func (t *Tree) mkdirSole(ctx context.Context, q *fop.MkdirReq, hashed int, hash fop.NameHash) (*fop.EntryReply, error) {
	only := CopyRequest(q, layout.Entry{Commit: t.NewCommit(), Stop: math.MaxUint32}, true)
	only.Hash, only.Xattrs = hash, append(only.Xattrs, fop.SoleMark(true))
	if !hash.Sole {
		lock, err := t.vol.LockName(ctx, &q.Req, hashed, q.Parent, q.Name)
		if err != nil {
			return nil, err
		}
		ctx, only.Guards = context.WithoutCancel(ctx), lock.Guards()
		defer lock.Unlock(ctx)
	}
	r, err := t.vol.Subs[hashed].Mkdir(ctx, only)
	if err == nil {
		t.vol.Inodes.Set(q.GFID, t.soleInode(hashed, fop.Link{Parent: q.Parent, Name: q.Name}))
		t.vol.ShowOnly(&r.Iatt, hashed)
	}
	return r, err
}

// mkdirDistributed creates the hashed copy, which decides between competing clients, and then the others.
func (t *Tree) mkdirDistributed(ctx context.Context, q *fop.MkdirReq, hashed int, hash fop.NameHash,
	lay layout.Layout) (*fop.EntryReply, error) {
	ups := t.vol.Ups.Load()
	lock, err := t.vol.LockName(ctx, &q.Req, hashed, q.Parent, q.Name)
	if err != nil {
		return nil, err
	}
	ctx = context.WithoutCancel(ctx)
	defer lock.Unlock(ctx)
	first := CopyRequest(q, lay[hashed], true)
	first.Hash, first.Guards = hash, lock.Guards()
	r, err := t.vol.Subs[hashed].Mkdir(ctx, first)
	if err != nil {
		return nil, err
	}
	// Otherwise a power loss could take the hashed copy, and hide synced files in the others.
	if err := t.vol.MakeDurable(ctx, &q.Req, hashed, q.Parent, q.GFID); err != nil {
		return nil, err
	}
	// The directory now exists, even if other copies cannot be created.
	if t.vol.Arriving.Any() { // a copy that appears later would not recall the delegation
		r.Iatt.Flags &^= fop.IattReadDelegated
	}
	others := slices.Values(t.vol.WithCopies(hashed))
	got := xlator.EachOf(len(t.vol.Subs), others, func(i int) (*fop.EntryReply, error) {
		r, err := t.vol.Subs[i].Mkdir(ctx, CopyRequest(q, lay[i], false))
		if fop.IsGone(err) && t.MakeAllCopies(ctx, &q.Req, q.Parent) == nil { // it missed the parent's mkdir
			r, err = t.vol.Subs[i].Mkdir(ctx, CopyRequest(q, lay[i], false))
		}
		return r, err
	})
	mayBeThere := false // a mkdir that failed may have created a copy with a range
	for i := range others {
		if got[i].Err != nil || got[i].Reply.Iatt.Flags&fop.IattReadDelegated == 0 { // a delegation needs all copies
			r.Iatt.Flags &^= fop.IattReadDelegated
		}
		switch err := got[i].Err; {
		case err == nil:
			continue
		case fop.IsDown(err):
			mayBeThere = mayBeThere || lay[i].InUse()
		default:
			t.vol.Log.Warn("cannot create a new directory on one subvolume",
				"subvol", t.vol.Names[i], "op_errno", fop.Errno(err))
			// If the mkdir took effect anyway, two copies would end up with the same range.
			_, err = t.vol.Subs[i].Rmdir(ctx, &fop.RmdirReq{Req: subvols.OwnRequest(&q.Req), Parent: q.Parent,
				Name: q.Name,
				GFID: q.GFID})
			switch e := fop.Errno(err); {
			case e == syscall.ENOTEMPTY: // it exists, and another client already uses it
				continue
			case e != 0 && e != syscall.ENOTDIR && !fop.IsGone(err):
				mayBeThere = mayBeThere || lay[i].InUse()
			}
		}
		lay[i] = layout.Entry{Commit: layout.NoCommit}
	}
	if !mayBeThere { // otherwise a later lookup fills the hole
		t.fillHoles(ctx, q, lay, hashed)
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

// CopyRequest returns the request that creates one copy of a directory with the range e, as the primary if mds is set.
func CopyRequest(q *fop.MkdirReq, e layout.Entry, mds bool) *fop.MkdirReq {
	c := *q
	c.Xattrs = append(slices.Clone(q.Xattrs), fop.Xattr{Name: layout.Xattr, Value: e.Bytes()})
	if mds {
		c.Xattrs = append(c.Xattrs, fop.Xattr{Name: layout.MDSXattr, Value: make([]byte, 4)})
	}
	return &c
}

// fillHoles gives the ranges of copies that could not be created to their neighbours, or to the hashed copy.
func (t *Tree) fillHoles(ctx context.Context, q *fop.MkdirReq, lay layout.Layout, hashed int) {
	if lay.Whole() {
		return
	}
	filled, ok := lay.Fill(nil, lay.Commit())
	if !ok { // the only range was to be on a subvolume that has refused its copy
		filled = slices.Clone(lay)
		filled[hashed] = layout.Narrow(len(lay), hashed, t.NewCommit())[hashed]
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

// NewLayout divides the hash space for a directory. If able is not nil, only those subvolumes get a range.
func (t *Tree) NewLayout(ctx context.Context, q *fop.Req, g, parent fop.GFID, name string, commit uint32,
	able []bool) layout.Layout {
	var stats []*fop.StatfsReply
	if t.weighted && !t.vol.Single() {
		stats = t.vol.Space(ctx, q)
	}
	return layout.New(t.shares(stats, able), t.rotation(g, parent, name), t.spread, commit)
}

// shares weights the subvolumes by their sizes in stats, or equally if that is nil.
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

// rotation returns the hash that chooses which subvolume gets a directory's first range.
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
