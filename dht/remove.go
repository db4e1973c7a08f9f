package dht

import (
	"context"
	"slices"
	"syscall"

	"github.com/gofs/gofs/dht/directory"
	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/dht/locate"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// Unlink removes the data's name first, and then that of the linkto file. A name with a linkto file is locked: a lookup
// between the two would take it for one that a rename left half made.
func (d *distribute) Unlink(ctx context.Context, q *fop.UnlinkReq) (*fop.RemoveReply, error) {
	if d.vol.Single() {
		return d.removeReply(onSingle(ctx, d, fop.LookupReq{Req: q.Req, Parent: q.Parent, Name: q.Name},
			func(i int) (*fop.RemoveReply, error) { return d.vol.Subs[i].Unlink(ctx, q) }))
	}
	u := &unlinking{d: d, q: *q, begunOn: -1}
	return u.run(ctx)
}

// run tries until the name is gone, or cannot be removed.
func (u *unlinking) run(ctx context.Context) (*fop.RemoveReply, error) {
	d, q := u.d, &u.q
	for range subvols.RaceTries {
		r, err := locate.UntilSettled(ctx, d.finder, &q.Req, []fop.GFID{q.Parent},
			func(try int) (*fop.RemoveReply, error) {
				d.finder.ClearLastingMarks(ctx, try, u.files...)
				return u.once(ctx)
			})
		switch {
		case fop.IsHalfDone(err), fop.Errno(err) == syscall.EAGAIN:
		case u.begunOn >= 0 && fop.IsGone(err) && u.absent:
			return &fop.RemoveReply{Iatt: fop.Iatt{GFID: u.q.GFID}}, nil
		case u.begunOn >= 0 && fop.IsGone(err):
			// A replica may have the name still, and healing bring it back. A mover can then take the file away
			// before it is removed here. So the name is looked for once more (rebalanced replica 3, seed 3289).
			if err := d.vol.EnsureAbsent(ctx, &q.Req, u.begunOn, q.Parent, q.Name, u.q.GFID, false); err != nil {
				return nil, err
			}
			u.absent = true
		default:
			return r, err
		}
	}
	return nil, syscall.EAGAIN
}

// An unlinking is the removal of a file's name, which may take several tries.
type unlinking struct {
	d *distribute
	q fop.UnlinkReq
	// begunOn is the subvolume where some replicas may have removed the name; -1: there is none. From then on q names
	// the file: another one may get the name meanwhile.
	begunOn int
	absent  bool       // no replica of begunOn can bring the name back any more
	files   []fop.GFID // what had the name when it was last tried
}

// once is one try. EAGAIN: the name was not the file's on that subvolume when its turn came.
func (u *unlinking) once(ctx context.Context) (*fop.RemoveReply, error) {
	d, q := u.d, &u.q
	hashed, err := d.tree.HashedOf(ctx, &q.Req, q.Parent, q.Name)
	if err != nil {
		return nil, err
	}
	cached, g, err := d.fileToUnlink(ctx, q, subvols.Operation{})
	if err != nil {
		return nil, err
	}
	var still func(context.Context) error
	if hashed != cached {
		lock, err := d.vol.LockName(ctx, &q.Req, hashed, q.Parent, q.Name)
		if err != nil {
			return nil, err
		}
		defer lock.Unlock(ctx)
		still = lock.CheckHeld
		if cached, g, err = d.fileToUnlink(ctx, q, subvols.Operation{Locked: []fop.Link{{Parent: q.Parent,
			Name: q.Name}}}); err != nil {
			return nil, err
		}
	}
	if err := d.finder.DropOldLinktos(ctx, &q.Req, q.Parent, q.Name, g, hashed, cached); err != nil {
		return nil, err
	}
	d.keepOpen(ctx, cached, g)
	u.files = []fop.GFID{g}
	qq := *q
	qq.GFID, qq.Still = g, still
	if hashed == cached { // the name is not locked, and may belong on another subvolume by now (seed 3086)
		qq.Hash = d.vol.HashOf(q.Name)
	}
	r, err := d.vol.Subs[cached].Unlink(ctx, &qq)
	switch {
	case fop.IsHalfDone(err):
		q.GFID, u.begunOn, u.absent = g, cached, false
		return nil, err
	case fop.IsGone(err): // another file has the name now, or the file has migrated
		return nil, syscall.EAGAIN
	case err == nil && hashed != cached:
		err = d.vol.DropLinktoAfter(ctx, &q.Req, hashed, cached, q.Parent, q.Name, g)
	}
	return d.removeReply(r, err)
}

// fileToUnlink finds the file that has the name, and the subvolume with its data.
func (d *distribute) fileToUnlink(ctx context.Context, q *fop.UnlinkReq, op subvols.Operation) (cached int, g fop.GFID,
	err error) {
	r, err := d.finder.Find(ctx, &fop.LookupReq{Req: q.Req, Parent: q.Parent, Name: q.Name}, op)
	switch {
	case err != nil:
		return 0, g, err
	case r.Iatt.IsDir():
		return 0, g, syscall.EISDIR
	case !q.GFID.IsZero() && q.GFID != r.Iatt.GFID:
		return 0, g, syscall.ESTALE
	}
	if cached, err = d.finder.DataOf(ctx, &q.Req, r.Iatt.GFID); err == nil {
		err = d.finder.CheckOnlyCopy(ctx, cached, r)
	}
	return cached, r.Iatt.GFID, err
}

// removeReply finishes the reply of a subvolume that removed a name.
func (d *distribute) removeReply(r *fop.RemoveReply, err error) (*fop.RemoveReply, error) {
	if err == nil {
		d.showParent(&r.PreDir, &r.PostDir)
	}
	return r, err
}

// Rmdir removes a directory that is empty on all subvolumes. The hashed copy goes last. If some copy cannot be removed,
// the others are made again.
func (d *distribute) Rmdir(ctx context.Context, q *fop.RmdirReq) (*fop.RemoveReply, error) {
	if d.vol.Single() {
		return d.removeReply(d.vol.Subs[0].Rmdir(ctx, q))
	}
	return subvols.WhileBusy(func() (*fop.RemoveReply, error) {
		return locate.UntilSettled(ctx, d.finder, &q.Req, []fop.GFID{q.Parent}, func(int) (*fop.RemoveReply, error) {
			return d.rmdirOnce(ctx, q)
		})
	})
}

// rmdirOnce is one try. EREMCHG: something migrates, or the name belongs elsewhere now. EAGAIN: see checkAlike.
func (d *distribute) rmdirOnce(ctx context.Context, q *fop.RmdirReq) (*fop.RemoveReply, error) {
	hashed, err := d.tree.HashedOf(ctx, &q.Req, q.Parent, q.Name)
	if err != nil {
		return nil, err
	}
	lock, err := d.vol.LockName(ctx, &q.Req, hashed, q.Parent, q.Name)
	if err != nil {
		return nil, err
	}
	defer lock.Unlock(ctx)
	there, err := d.finder.Find(ctx, &fop.LookupReq{Req: q.Req, Parent: q.Parent, Name: q.Name},
		subvols.Operation{Locked: []fop.Link{{Parent: q.Parent, Name: q.Name}}})
	if err != nil {
		return nil, err
	}
	g := there.Iatt.GFID
	if !there.Iatt.IsDir() {
		return nil, syscall.ENOTDIR
	}
	if !q.GFID.IsZero() && q.GFID != g {
		return nil, syscall.ESTALE
	}
	if err := d.checkEmpty(ctx, &q.Req, g); err != nil {
		return nil, err
	}
	if err := d.checkAlike(g); err != nil {
		return nil, err
	}
	if !d.vol.AllUp() { // the subvolume that is away would have the only copy, and that may have missed changes
		return nil, syscall.ENOTCONN
	}

	// Another client that has got the lock meanwhile would make the copies again that have gone. The directory would be
	// back (rebalanced replica 3, seed 76039).
	ctx = context.WithoutCancel(ctx)
	qq := *q
	qq.GFID, qq.Still = g, lock.CheckHeld
	others := d.vol.Except(hashed)
	got := xlator.EachOf(len(d.vol.Subs), others, func(i int) (*fop.RemoveReply, error) {
		return d.vol.Subs[i].Rmdir(ctx, &qq)
	})
	var removed []int
	var failed error
	for i := range others {
		if err := got[i].Err; err == nil {
			removed = append(removed, i)
		} else if !fop.IsGone(err) {
			failed = err
		}
	}
	if failed == nil { // else a copy could come back with files that were moved out of it, and no name lead to them
		failed = d.vol.MakeDurableOn(ctx, &q.Req, removed, q.Parent)
	}
	if failed == nil {
		var r *fop.RemoveReply
		// Healing may have taken back a mkdir that was cut short. No copy is left then, and none must be made again
		// (distributed replica 3, seed 11002793).
		if r, failed = d.vol.Subs[hashed].Rmdir(ctx, &qq); fop.IsGone(failed) {
			r, failed = &fop.RemoveReply{Iatt: there.Iatt}, nil
			r.Iatt.Nlink = 0
		}
		if failed == nil {
			d.vol.Inodes.Drop(g)
			d.streaks.add(q.Parent, len(d.vol.Subs)-1)
			return d.removeReply(r, nil)
		}
	}
	if len(removed) > 0 {
		lay := d.prepareRemake(ctx, &q.Req, there.Iatt.GFID, removed)
		d.remakeCopies(ctx, &q.Req, fop.Link{Parent: q.Parent, Name: q.Name}, &there.Iatt, removed, lay)
	}
	return nil, failed
}

// checkAlike returns an error if the copies of a directory that is to go may differ, and could not be evened out. If
// one copy cannot be removed, the others are made again as that one is. It must not be one that has missed a change
// (seed 285 of the distributed simulation, 79 of distributed replica sets). EAGAIN: another client was at work on it.
func (d *distribute) checkAlike(g fop.GFID) error {
	c := d.vol.Inodes.Get(g)
	switch {
	case c == nil, directory.Forbidden(c.Why):
		return nil
	case c.Differ != nil:
		return c.Differ
	}
	return c.Why
}

// prepareRemake comes before remakeCopies, and returns the layout for it. The new copies of directory g on subs will
// lack ACLs and other xattrs, and would be taken for the newest. So the other copies note that first.
func (d *distribute) prepareRemake(ctx context.Context, q *fop.Req, g fop.GFID, subs []int) layout.Layout {
	d.tree.NoteMissed(ctx, q, g, slices.Collect(d.vol.Except(subs...)),
		slices.Concat(directory.AttrsChanged, directory.XattrsChanged))
	return d.layoutBeforeRemoval(ctx, q, g)
}

// remakeCopies makes copies of a directory again after they were removed in vain. A disk may refuse that once: it is
// tried again, since without its hashed copy the directory would be gone for programs (seed 100181 of the distributed
// simulation).
func (d *distribute) remakeCopies(ctx context.Context, q *fop.Req, at fop.Link, a *fop.Iatt, subs []int,
	lay layout.Layout) {
	own := subvols.OwnRequest(q)
	own.Caller.UID, own.Caller.GID = a.UID, a.GID
	defer d.tree.EvenOut(ctx, q, a.GFID)
	for i, r := range xlator.EachOf(len(d.vol.Subs), slices.Values(subs), func(i int) (*fop.EntryReply, error) {
		mk := &fop.MkdirReq{Req: own, Parent: at.Parent, Name: at.Name, GFID: a.GFID, Mode: a.Mode}
		if i < len(lay) {
			mk.Xattrs = []fop.Xattr{{Name: layout.Xattr, Value: lay[i].Bytes()}}
		}
		r, err := d.vol.Subs[i].Mkdir(ctx, mk)
		for try := 0; err != nil && !fop.IsDown(err) && try < subvols.CopyTries; try++ {
			// The refusal came after the deed.
			if r, err = d.vol.Subs[i].Mkdir(ctx, mk); fop.Errno(err) == syscall.EEXIST {
				err = nil
			}
		}
		return r, err
	}) {
		if r.Err != nil {
			d.vol.Log.Error("cannot recreate a directory on one subvolume", "subvol", d.vol.Names[i], "gfid", a.GFID,
				"op_errno", fop.Errno(r.Err))
		}
	}
}

// layoutBeforeRemoval returns the layout that a directory had when some of its copies were removed; nil: it is not
// known, and a lookup fills the holes. An old range would overlap a newer one, and hide that one's files. So the known
// layout counts only if the copies that are left agree with it (rebalanced replica 3, seed 6833).
func (d *distribute) layoutBeforeRemoval(ctx context.Context, q *fop.Req, dir fop.GFID) layout.Layout {
	known, _ := d.tree.LayoutOf(ctx, q, dir)
	got := d.finder.LookupOn(ctx, &fop.LookupReq{Req: subvols.OwnRequest(q), GFID: dir, Want: subvols.LookupWant})
	now := d.tree.Merge(got, -1).Layout
	for i := range known {
		if got[i].Err == nil && now[i] != known[i] {
			d.tree.Outdate(dir)
			return nil
		}
	}
	return known
}

// checkEmpty returns ENOTEMPTY if a subvolume has a name in the directory that is there for programs, and removes
// leftovers. These go only when all subvolumes have said that there is nothing else: some may belong to a name that is
// still there.
func (d *distribute) checkEmpty(ctx context.Context, q *fop.Req, g fop.GFID) error {
	var all []subvols.Leftover
	for _, a := range xlator.Each(len(d.vol.Subs),
		func(i int) ([]subvols.Leftover, error) { return d.leftovers(ctx, q, g, i) }) {
		if a.Err != nil && !fop.IsGone(a.Err) {
			return a.Err
		}
		all = append(all, a.Reply...)
	}
	for i := range all {
		var err error
		e := &all[i]
		// Data under a hidden name may have a dead mover's xattrs, and bricks would not remove it as a linkto file.
		if own := subvols.OwnRequest(q); !subvols.Hidden(e.Name) ||
			d.vol.IsSurelyLinkto(ctx, &own, e.Sub, g, &e.Dirent) {
			err = d.vol.DropLinkto(ctx, q, e.Sub, g, e.Name, e.Iatt.GFID)
		} else if e.Iatt.IsDir() {
			_, err = d.vol.Subs[e.Sub].Rmdir(ctx, &fop.RmdirReq{Req: subvols.OwnRequest(q), Parent: g, Name: e.Name,
				GFID: e.Iatt.GFID})
		} else {
			_, err = d.vol.Subs[e.Sub].Unlink(ctx, &fop.UnlinkReq{Req: subvols.OwnRequest(q), Parent: g, Name: e.Name,
				GFID: e.Iatt.GFID})
		}
		if err != nil && !fop.IsGone(err) { // perhaps only one replica had it (distributed replica 3, seed 17006705)
			return err
		}
	}
	return nil
}

// leftovers lists what is in the directory on subvolume i. ENOTEMPTY: something is there for programs.
func (d *distribute) leftovers(ctx context.Context, q *fop.Req, g fop.GFID,
	i int) (left []subvols.Leftover, err error) {
	o, err := d.vol.Subs[i].Opendir(ctx, &fop.OpendirReq{Req: fop.Req{Caller: q.Caller}, GFID: g})
	if err != nil {
		return nil, err
	}
	defer o.Dir.Close()
	all := fop.ReaddirpReq{Req: fop.Req{Caller: q.Caller}, Size: 64 << 10, Plus: true,
		Want: []string{layout.LinktoXattr, layout.MigratingXattr}}
	err = xlator.ListAll(ctx, o.Dir, all, func(es []fop.Dirent) error {
		for k := range es {
			e := &es[k]
			if !subvols.Hidden(e.Name) {
				if !subvols.IsLinkto(e) {
					return syscall.ENOTEMPTY
				}
				if there, err := d.leadsToFile(ctx, q, g, e); err != nil {
					return err
				} else if there {
					return syscall.ENOTEMPTY
				}
			}
			left = append(left, subvols.Leftover{Sub: i, Dirent: *e})
		}
		return nil
	})
	return left, err
}

// leadsToFile reports whether the file of a linkto file is there. It heals nothing, and locks no name.
func (d *distribute) leadsToFile(ctx context.Context, q *fop.Req, parent fop.GFID, e *fop.Dirent) (bool, error) {
	byName := &fop.LookupReq{Req: fop.Req{Caller: q.Caller}, Parent: parent, Name: e.Name,
		Want: append(slices.Clone(subvols.LookupWant), layout.Moving(parent, e.Name))}
	got := d.finder.LookupOn(ctx, byName)
	moving := slices.ContainsFunc(got, func(a xlator.Result[*fop.LookupReply]) bool {
		return a.Err == nil && subvols.IsMoving(a.Reply.Xattrs, parent, e.Name)
	})
	for i, a := range got {
		lacksName := fop.IsGone(a.Err)
		if a.Err == nil { // a stale linkto file may have the name (rebalanced arbiter, seed 100025361)
			_, lacksName = d.vol.Linkto(a.Reply)
		}
		if lacksName && moving { // the data may not have the name yet
			a.Reply, a.Err = d.vol.Subs[i].Lookup(ctx,
				&fop.LookupReq{Req: byName.Req, GFID: e.Iatt.GFID, Want: subvols.LookupWant})
		}
		if fop.IsGone(a.Err) {
			continue
		} else if a.Err != nil {
			return false, a.Err
		}
		if _, link := d.vol.Linkto(a.Reply); !link {
			return true, nil
		}
	}
	return false, nil
}
