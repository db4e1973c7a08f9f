package dht

import (
	"cmp"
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

// Rename renames a file (move) or a directory (renameDir).
func (d *distribute) Rename(ctx context.Context, q *fop.RenameReq) (*fop.RenameReply, error) {
	if d.vol.Single() {
		r, err := onSingle(ctx, d, fop.LookupReq{Req: q.Req, Parent: q.OldParent, Name: q.OldName},
			func(i int) (*fop.RenameReply, error) { return d.vol.Subs[i].Rename(ctx, q) })
		if err != nil {
			return nil, err
		}
		if r.Iatt.IsDir() {
			d.vol.Inodes.Set(r.Iatt.GFID, &subvols.Inode{Parent: q.NewParent, Name: q.NewName})
			subvols.ShowDir(&r.Iatt)
		}
		d.showParent(&r.PreOldDir, &r.PostOldDir, &r.PreNewDir, &r.PostNewDir)
		return r, nil
	}
	if subvols.Hidden(q.OldName) || subvols.Hidden(q.NewName) || q.NewName == missingNames {
		return nil, syscall.EPERM
	}
	// The rename's own lookup may note the absence, too (rebalanced replica 3, seed 4719).
	defer d.finder.Absent.Forget(fop.Link{Parent: q.NewParent, Name: q.NewName}, -1)
	var before earlierTry
	for try := range subvols.RaceTries {
		r, err := subvols.WhileBusy(func() (*fop.RenameReply, error) { return d.renameSettled(ctx, q, &before) })
		if fop.Errno(err) == syscall.ENOENT && !before.begun.IsZero() {
			r, err = d.wasRenamed(ctx, q, before.begun)
		}
		switch e := fop.Errno(err); {
		case e == 0:
			d.showParent(&r.PreOldDir, &r.PostOldDir, &r.PreNewDir, &r.PostNewDir)
			return r, nil
		case e == syscall.ESTALE && try < subvols.CopyTries: // a subvolume lacks a copy of one of the directories
			for _, g := range []fop.GFID{q.OldParent, q.NewParent} {
				if err := d.tree.MakeAllCopies(ctx, &q.Req, g); err != nil {
					return nil, err
				}
			}
		case e != syscall.EEXIST || q.Flags == fop.RenameNoReplace:
			return nil, err
		}
	}
	return nil, syscall.ENOTCONN // some brick keeps a linkto file in the way
}

// renameSettled is renameOnce until nothing moves any more. EAGAIN: a copy of the directory was not in its place (seed
// 100809), or another client was at work on a name.
func (d *distribute) renameSettled(ctx context.Context, q *fop.RenameReq, before *earlierTry) (*fop.RenameReply,
	error) {
	return locate.UntilSettled(ctx, d.finder, &q.Req, []fop.GFID{q.OldParent, q.NewParent},
		func(try int) (*fop.RenameReply, error) {
			d.finder.ClearLastingMarks(ctx, try, before.files...)
			return d.renameOnce(ctx, q, before)
		})
}

// wasRenamed answers for a file whose old name is gone after an earlier try, which was cut short. If it has the new
// name, it was renamed. Else another client has renamed or removed it since, and programs are not told which
// (rebalanced replica 3, seed 63113).
func (d *distribute) wasRenamed(ctx context.Context, q *fop.RenameReq, g fop.GFID) (*fop.RenameReply, error) {
	r, err := d.finder.Find(ctx, &fop.LookupReq{Req: q.Req, Parent: q.NewParent, Name: q.NewName}, subvols.Operation{})
	if fop.IsGone(err) || err == nil && r.Iatt.GFID != g {
		return nil, syscall.EIO
	} else if err != nil {
		return nil, err
	}
	if r.Iatt.IsDir() {
		subvols.ShowDir(&r.Iatt)
	}
	return &fop.RenameReply{Iatt: r.Iatt, PostNewDir: r.Parent}, nil
}

// An earlierTry is what is known of earlier tries of a rename.
type earlierTry struct {
	begun   fop.GFID   // a file that has been renamed, or may have been
	decided bool       // it surely got the new name
	files   []fop.GFID // what had the names
}

// renameOnce is one try.
func (d *distribute) renameOnce(ctx context.Context, q *fop.RenameReq, before *earlierTry) (*fop.RenameReply, error) {
	if !before.begun.IsZero() { // replicas may differ about both names
		own := subvols.OwnRequest(&q.Req)
		for _, g := range slices.Compact([]fop.GFID{q.OldParent, q.NewParent}) {
			if err := d.vol.DecideNames(ctx, &own, g, ""); err != nil {
				return nil, err
			}
		}
	}
	oldHashed, err := d.tree.HashedOf(ctx, &q.Req, q.OldParent, q.OldName)
	if err != nil {
		return nil, err
	}
	newHashed, err := d.tree.HashedOf(ctx, &q.Req, q.NewParent, q.NewName)
	if err != nil {
		return nil, err
	}
	locks, err := d.lockBoth(ctx, q, oldHashed, newHashed)
	if err != nil {
		return nil, err
	}
	defer func() {
		for _, l := range locks {
			l.Unlock(ctx)
		}
	}()
	op := subvols.Operation{Locked: []fop.Link{{Parent: q.OldParent, Name: q.OldName},
		{Parent: q.NewParent, Name: q.NewName}}}
	src, err := d.finder.Find(ctx, &fop.LookupReq{Req: q.Req, Parent: q.OldParent, Name: q.OldName}, op)
	if err != nil {
		return nil, err
	}
	// Another file may have got the old name since an earlier try. Renamed too, it would replace the first one
	// (distributed replica 3, seed 762).
	if !before.begun.IsZero() && before.begun != src.Iatt.GFID {
		return nil, syscall.ENOENT // wasRenamed answers
	}
	if !before.decided { // else the lookup finishes what the earlier try has begun
		op.Renaming = src.Iatt.GFID
	}
	dst, err := d.finder.Find(ctx, &fop.LookupReq{Req: q.Req, Parent: q.NewParent, Name: q.NewName}, op)
	if err != nil && fop.Errno(err) != syscall.ENOENT {
		return nil, err
	}
	if err := renameAllowed(q, src, dst); err != nil && !before.decided {
		return nil, err
	}
	before.files = []fop.GFID{src.Iatt.GFID}
	if dst != nil {
		before.files = append(before.files, dst.Iatt.GFID)
	}
	ctx = context.WithoutCancel(ctx)
	if q.Flags == fop.RenameExchange {
		return d.exchange(ctx, q, oldHashed, newHashed, src, dst)
	}
	if src.Iatt.IsDir() {
		r, err := d.renameDir(ctx, q, op, locks, newHashed, src, dst)
		if fop.IsHalfDone(err) {
			before.begun = src.Iatt.GFID
		}
		return r, err
	}
	m := &move{d: d, q: q, locks: locks, src: src, dst: dst, oldHashed: oldHashed, newHashed: newHashed,
		resumed: before.begun == src.Iatt.GFID, decided: before.decided}
	r, err := m.run(ctx)
	if err != nil && m.begun {
		before.begun, before.decided = src.Iatt.GFID, m.decided
	}
	return r, err
}

// lockBoth locks both names in the order of (subvolume, directory, name).
func (d *distribute) lockBoth(ctx context.Context, q *fop.RenameReq, oldHashed,
	newHashed int) ([]*subvols.NameLock, error) {
	type place struct {
		sub    int
		parent fop.GFID
		name   string
	}
	places := []place{{oldHashed, q.OldParent, q.OldName}, {newHashed, q.NewParent, q.NewName}}
	slices.SortFunc(places, func(a, b place) int {
		return cmp.Or(cmp.Compare(d.vol.Names[a.sub], d.vol.Names[b.sub]), a.parent.Compare(b.parent),
			cmp.Compare(a.name, b.name))
	})
	owner := d.vol.NewOwner()
	var locks []*subvols.NameLock
	for _, p := range slices.Compact(places) {
		l, err := d.vol.LockNameAs(ctx, &q.Req, owner, p.sub, p.parent, p.name)
		if err != nil {
			for _, l := range locks {
				l.Unlock(ctx)
			}
			return nil, err
		}
		locks = append(locks, l)
	}
	return locks, nil
}

func renameAllowed(q *fop.RenameReq, src, dst *fop.LookupReply) error {
	switch {
	case q.Flags == fop.RenameExchange && dst == nil:
		return syscall.ENOENT
	case q.Flags == fop.RenameExchange, dst == nil:
		return nil
	case q.Flags == fop.RenameNoReplace:
		return syscall.EEXIST
	case src.Iatt.IsDir() && !dst.Iatt.IsDir():
		return syscall.ENOTDIR
	case !src.Iatt.IsDir() && dst.Iatt.IsDir():
		return syscall.EISDIR
	}
	return nil
}

// exchange swaps the names of two files whose data is on one subvolume. Anything else could not be done in one step
// (EINVAL).
//
// Crash point: after the swap, linkto files have the other file's GFID. A lookup notices that, and makes them anew.
func (d *distribute) exchange(ctx context.Context, q *fop.RenameReq, oldHashed, newHashed int, src,
	dst *fop.LookupReply) (*fop.RenameReply, error) {
	if src.Iatt.IsDir() || dst.Iatt.IsDir() {
		return nil, syscall.EINVAL
	}
	data, err := d.finder.DataOf(ctx, &q.Req, src.Iatt.GFID)
	if err != nil {
		return nil, err
	}
	if other, err := d.finder.DataOf(ctx, &q.Req, dst.Iatt.GFID); err != nil {
		return nil, err
	} else if other != data {
		return nil, syscall.EINVAL
	}
	r, err := d.vol.Subs[data].Rename(ctx, q)
	if err != nil {
		return nil, err
	}
	for _, l := range []struct {
		hashed int
		parent fop.GFID
		name   string
		now    *fop.Iatt
	}{{oldHashed, q.OldParent, q.OldName, &dst.Iatt}, {newHashed, q.NewParent, q.NewName, &src.Iatt}} {
		if l.hashed == data {
			continue
		}
		if err := d.vol.ReplaceWithLinkto(ctx, &q.Req, l.hashed, data, l.parent, l.name, l.now, false); err != nil {
			d.vol.Log.Info("cannot create a linkto file", "subvol", d.vol.Names[l.hashed], "gfid", l.now.GFID,
				"op_errno",
				fop.Errno(err))
		}
	}
	return r, nil
}

// staysMissing reports whether subvolume i has nothing to rename, after a copy could not be made there because of err.
func (d *distribute) staysMissing(ctx context.Context, q *fop.Req, i int, err error, dirs ...*fop.LookupReply) bool {
	if !directory.Forbidden(err) {
		return false
	}
	return !slices.ContainsFunc(dirs, func(dir *fop.LookupReply) bool {
		if dir == nil {
			return false
		}
		_, err := d.vol.Subs[i].Lookup(ctx, &fop.LookupReq{Req: subvols.OwnRequest(q), GFID: dir.Iatt.GFID})
		return !fop.IsGone(err)
	})
}

// renameDir renames the copy on the new name's hashed subvolume, which decides, and then the others. If one of these
// cannot be renamed, all are renamed back, and the copies of a directory that was replaced are made again.
func (d *distribute) renameDir(ctx context.Context, q *fop.RenameReq, op subvols.Operation, locks []*subvols.NameLock,
	newHashed int,
	src, dst *fop.LookupReply) (*fop.RenameReply, error) {
	if dst != nil {
		if err := d.checkEmpty(ctx, &q.Req, dst.Iatt.GFID); err != nil {
			return nil, err
		}
		if err := d.checkAlike(dst.Iatt.GFID); err != nil {
			return nil, err
		}
	}
	if !d.vol.AllUp() {
		return nil, syscall.ENOTCONN
	}
	others := slices.Values(d.vol.WithCopies(newHashed))
	if dst != nil { // else files that were moved out of it could be back, and no name lead to them
		if err := d.vol.MakeDurableOn(ctx, &q.Req, slices.Collect(others), dst.Iatt.GFID); err != nil {
			return nil, err
		}
	}
	qq := *q
	qq.Flags = 0
	first := qq
	first.Hash, first.Still = d.vol.HashOf(q.NewName), subvols.HeldOf(locks).CheckHeld
	r, err := d.vol.Subs[newHashed].Rename(ctx, &first)
	if fop.Errno(err) == syscall.ENOENT { // it lacks the copy, and the lookup has not been able to make it
		if err = d.tree.Unhealed(src.Iatt.GFID); fop.IsDown(err) {
			return nil, syscall.EAGAIN // the bricks that it lacked may be back (distributed replica 3, seed 17001161)
		}
		return nil, err
	} else if err != nil {
		return nil, err
	}
	// Else the old name's hashed copy could have the new name, and the new name's the old one. Neither would be found.
	if err := d.vol.MakeDurable(ctx, &q.Req, newHashed, q.OldParent, q.NewParent); err != nil {
		return nil, err
	}
	got := xlator.EachOf(len(d.vol.Subs), others, func(i int) (*fop.RenameReply, error) {
		return nil, d.renameCopy(ctx, &qq, op, i, &src.Iatt, dst == nil)
	})
	done := []int{newHashed}
	var failed error
	for i := range others {
		if err := got[i].Err; err == nil {
			done = append(done, i)
		} else if !d.staysMissing(ctx, &q.Req, i, err, src, dst) {
			failed = err
		}
	}
	if failed != nil {
		d.renameBack(ctx, q, dst, done)
		return nil, failed
	}
	// Later renames rely on this one: else copies could end up below each other. It has happened in any case.
	if err := d.vol.MakeDurableOn(ctx, &q.Req, done[1:], q.OldParent, q.NewParent); err != nil {
		d.vol.Log.Info("a directory rename could not be synced to disk on all subvolumes",
			"gfid", src.Iatt.GFID, "op_errno",
			fop.Errno(err))
	}
	if subvols.HeldOf(locks).CheckHeld(ctx) != nil && d.mayBeMovedBack(ctx, q, src.Iatt.GFID) {
		return nil, syscall.ENOTCONN
	}
	if dst != nil {
		r.Replaced = dst.Iatt
		r.Replaced.Nlink = 0
		d.vol.Inodes.Drop(dst.Iatt.GFID)
	}
	if c := d.vol.Inodes.Get(src.Iatt.GFID); c != nil {
		moved := *c
		moved.Parent, moved.Name = q.NewParent, q.NewName
		d.vol.Inodes.Set(src.Iatt.GFID, &moved)
	}
	// The copy that has answered may have seen none of the last changes of names. Mounts would keep its old mtime,
	// and a link count that lacks subdirectories.
	r.Iatt.Atime, r.Iatt.Mtime, r.Iatt.Nlink = src.Iatt.Atime, src.Iatt.Mtime, src.Iatt.Nlink
	subvols.ShowDir(&r.Iatt)
	return r, nil
}

// renameBack takes back the rename q of a directory on the subvolumes in done. dst is the directory that it has
// replaced there, or nil.
//
// Crash point: between the two steps no subvolume may have dst, as the one that failed may have done the rename. That
// empty directory is lost then. So all that can wait for a subvolume comes before (rebalanced arbiter, seed 100013544).
// An exchange would take one step, but could leave the renamed directory with hidden names only.
func (d *distribute) renameBack(ctx context.Context, q *fop.RenameReq, dst *fop.LookupReply, done []int) {
	var lay layout.Layout
	if dst != nil {
		lay = d.prepareRemake(ctx, &q.Req, dst.Iatt.GFID, done)
	}
	back := &fop.RenameReq{Req: subvols.OwnRequest(&q.Req), OldParent: q.NewParent, OldName: q.NewName,
		NewParent: q.OldParent, NewName: q.OldName}
	for i, a := range xlator.EachOf(len(d.vol.Subs), slices.Values(done), func(i int) (*fop.RenameReply, error) {
		return d.vol.Subs[i].Rename(ctx, back)
	}) {
		if a.Err != nil {
			d.vol.Log.Error("a directory has two names: its rename failed and could not be rolled back", "subvol",
				d.vol.Names[i], "op_errno", fop.Errno(a.Err))
		}
	}
	if dst != nil {
		d.remakeCopies(ctx, &q.Req, fop.Link{Parent: q.NewParent, Name: q.NewName}, &dst.Iatt, done, lay)
	}
}

// mayBeMovedBack reports whether some subvolume has directory g under the old name of q, or cannot say.
//
// With a lost lock, a lookup may have moved the first copy back before the others were renamed. The rename must not be
// acknowledged then. Nor is it repeated: a program on another client may have renamed the directory back.
func (d *distribute) mayBeMovedBack(ctx context.Context, q *fop.RenameReq, g fop.GFID) bool {
	old := &fop.LookupReq{Req: fop.Req{Caller: q.Caller}, Parent: q.OldParent, Name: q.OldName}
	return slices.ContainsFunc(d.finder.LookupOn(ctx, old), func(a xlator.Result[*fop.LookupReply]) bool {
		return !fop.IsGone(a.Err) && (a.Err != nil || a.Reply.Iatt.GFID == g)
	})
}

// renameCopy renames the copy of directory a on subvolume i, after the hashed one.
//
// free: programs see nothing under the new name. The subvolume may have a copy of another directory there all the same,
// whose rename was cut short. It may have names, or the right mode, and is not replaced (distributed, seed 17014301).
func (d *distribute) renameCopy(ctx context.Context, q *fop.RenameReq, op subvols.Operation, i int, a *fop.Iatt,
	free bool) error {
	to := &fop.LookupReq{Req: q.Req, Parent: q.NewParent, Name: q.NewName, Want: subvols.LookupWant}
	if free {
		if _, err := d.vol.Subs[i].Lookup(ctx, to); err == nil {
			return d.tree.MakeCopy(ctx, to, op, i, a)
		} else if !fop.IsGone(err) {
			return err
		}
	}
	_, err := d.vol.Subs[i].Rename(ctx, q)
	if fop.IsGone(err) { // the copy is missing, or has another name since a rename that was cut short
		return d.tree.MakeCopy(ctx, to, op, i, a)
	}
	return err
}
