package locate

import (
	"context"
	"slices"
	"syscall"

	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// DropOldLinktos removes the linkto files of a name that is about to go from subvolumes where it belonged before the
// directory's layout changed. One of them may say that a rename gives the file that name, and would bring it back (seed
// 521 of the rebalanced simulation). Once the directory is arranged, lookups do not see them.
//
// EREMCHG: the layout has changed again, and the name belongs on one of them now. Without its linkto file it would be
// missing there (seed 408 of rebalanced replica sets).
func (f *Finder) DropOldLinktos(ctx context.Context, q *fop.Req, parent fop.GFID, name string, g fop.GFID,
	hashed, data int) error {
	lay, err := f.tree.LayoutOf(ctx, q, parent)
	if err != nil || f.tree.Arranged(lay) {
		return nil
	}
	own := subvols.OwnRequest(q)
	own.Hash = f.vol.HashOf(name)
	for _, a := range xlator.EachOf(len(f.vol.Subs), f.vol.Except(hashed, data), func(i int) (*fop.RemoveReply, error) {
		return f.vol.Subs[i].Unlink(ctx, &fop.UnlinkReq{Req: own, Parent: parent, Name: name, GFID: g,
			OnlyLinkto: true})
	}) {
		if fop.IsMoved(a.Err) {
			return syscall.EREMCHG
		}
	}
	return nil
}

// TakeBackLinkto drops the linkto file on sub of a name that target failed to make, with the error why. If target has
// the name all the same, the linkto file stays: the failure came after the deed. It may also have become the file, by a
// migration. gone: the name is not there any more, or is another file's.
//
// Another file's stale linkto file on target is no sign of the deed (rebalanced replica 3, seed 15581). But if it was
// in the way (EEXIST), no lookup would come by to remove it. So this one stays then, and leads there (seed 21732).
func (f *Finder) TakeBackLinkto(ctx context.Context, q *fop.Req, sub, target int, parent fop.GFID, name string,
	a *fop.Iatt, why error) (gone bool, err error) {
	ctx = context.WithoutCancel(ctx)
	look := &fop.LookupReq{Req: fop.Req{Caller: q.Caller}, Parent: parent, Name: name, Want: subvols.LookupWant}
	has, err := f.vol.Subs[target].Lookup(ctx, look)
	if err == nil {
		if _, link := f.vol.Linkto(has); !link || has.Iatt.GFID == a.GFID || fop.Errno(why) == syscall.EEXIST {
			return false, nil
		}
	} else if !fop.IsGone(err) {
		return false, err
	}
	if err := f.vol.EnsureAbsent(ctx, q, target, parent, name, a.GFID, a.Nlink > 0); err != nil {
		// A program would take EIO for a failing disk, where a brick was lost (rebalanced arbiter, seed 2000001424).
		if fop.Errno(err) == syscall.EIO && fop.IsDown(why) {
			err = why
		}
		return false, err
	}
	err = f.vol.DropLinkto(ctx, q, sub, parent, name, a.GFID)
	f.vol.EndMoving(ctx, q, sub, a.GFID, parent, name)
	now, there := f.vol.Subs[sub].Lookup(ctx, look)
	return fop.IsGone(there) || there == nil && now.Iatt.GFID != a.GFID, err
}

// followLinkto answers a lookup whose hashed subvolume has a linkto file.
func (f *Finder) followLinkto(ctx context.Context, q *fop.LookupReq, op subvols.Operation, hashed, target int,
	link *fop.LookupReply) (*fop.LookupReply, error) {
	if target < 0 || target == hashed {
		return f.findEverywhere(ctx, q, op, hashed, nil)
	}
	r, err := f.LookupAt(ctx, target, q)
	if subvols.IsMoving(link.Xattrs, q.Parent, q.Name) && fop.IsGone(err) {
		if op.IsRepeating(q, link) {
			return nil, syscall.ENOENT
		}
		if r, err = f.finishRename(ctx, q, op, hashed, target, link.Iatt.GFID); err == nil && r == nil {
			r, err = f.LookupAt(ctx, target, q)
		}
	}
	if fop.IsGone(err) {
		return f.findEverywhere(ctx, q, op, hashed, nil)
	} else if err != nil {
		return nil, err
	}
	if _, again := f.vol.Linkto(r); again || r.Iatt.IsDir() || r.Iatt.GFID != link.Iatt.GFID {
		return f.findEverywhere(ctx, q, op, hashed, nil)
	}
	f.endLeftMoving(ctx, q, op, hashed, target, link)
	r.Parent = link.Parent
	f.RememberFile(target, r)
	return r, nil
}

// endLeftMoving is EndMoving for a linkto file whose data has the name, if the caller has locked that name.
//
// The mark of a rename that was cut short is on the inode, which the file's other names keep. It would outlive the
// name's removal, and the next linkto file of that name would bring it back (rebalanced replica 3, seed 34419).
//
// The data may have the name on one replica only, and lose it by healing. Without the mark the name would lead nowhere
// then. So the replicas of subvolume data agree first (seed 1000001836).
func (f *Finder) endLeftMoving(ctx context.Context, q *fop.LookupReq, op subvols.Operation, hashed, data int,
	link *fop.LookupReply) {
	if !op.HasLocked(q) || !subvols.IsMoving(link.Xattrs, q.Parent, q.Name) {
		return
	}
	own := subvols.Unnoticed()
	if f.vol.DecideNamesOn(ctx, &own, data, q.Parent, "") != nil {
		return
	}
	r, err := f.vol.Subs[data].Lookup(ctx, &fop.LookupReq{Req: own, Parent: q.Parent, Name: q.Name})
	if err == nil && r.Iatt.GFID == link.Iatt.GFID {
		f.endMovingAfter(ctx, q, hashed, data, link.Iatt.GFID)
	}
}

// endMovingAfter is EndMoving for a rename that another client has begun. The mark stays until subvolume data has the
// name durably: else a loss of power could leave a linkto file that leads nowhere.
func (f *Finder) endMovingAfter(ctx context.Context, q *fop.LookupReq, sub, data int, g fop.GFID) {
	if f.vol.MakeDurable(ctx, &q.Req, data, q.Parent) == nil {
		f.vol.EndMoving(ctx, &q.Req, sub, g, q.Parent, q.Name)
	}
}

// finishRename gives file g on target the name that a rename meant it to have, which was cut short. It returns what the
// file is; nil if there is nothing to finish. A file that migrates has marks in its mode, which programs would see. So
// the caller gets EREMCHG then, and waits for the migration (rebalanced replica 3, seed 14824).
func (f *Finder) finishRename(ctx context.Context, q *fop.LookupReq, op subvols.Operation, hashed, target int,
	g fop.GFID) (*fop.LookupReply, error) {
	if !op.HasLocked(q) {
		lock, err := f.vol.LockName(ctx, &q.Req, hashed, q.Parent, q.Name)
		if err != nil {
			return nil, err
		}
		defer lock.Unlock(ctx)
		link, err := f.vol.Subs[hashed].Lookup(ctx, q) // the rename may have ended while the lock was waited for
		if fop.IsGone(err) {
			return nil, nil
		} else if err != nil {
			return nil, err
		}
		if now, is := f.vol.Linkto(link); !is || now != target || link.Iatt.GFID != g {
			return nil, nil
		}
	}
	ctx = context.WithoutCancel(ctx)
	r, err := f.LookupAt(ctx, target, &fop.LookupReq{Req: q.Req, GFID: g, Want: q.Want})
	if fop.IsGone(err) {
		return nil, nil // the linkto file leads nowhere
	} else if err != nil {
		return nil, err
	}
	// With a new ctime, a file that the rename was to replace would pass for another client's (client/fuse/replay.go).
	own := subvols.Unnoticed()
	own.Still = q.Still
	if err := f.NameData(ctx, fop.With(q, own), target, g); err != nil {
		if op.HasLocked(q) { // the caller is about to change the name
			return nil, err
		}
		// Until it can have the name, lookups find the file by its GFID.
		f.vol.Log.Warn("a rename could not be finished", "subvol", f.vol.Names[target], "gfid", g, "op_errno",
			fop.Errno(err))
		return r, nil
	}
	f.endMovingAfter(ctx, q, hashed, target, g)
	// The data may have waited under a hidden name.
	f.vol.Subs[target].Unlink(ctx, &fop.UnlinkReq{Req: own, Parent: q.Parent, Name: WaitingName(g, q.Name), GFID: g,
		NotLast: true})
	return r, nil
}

// NameData gives file g on subvolume target the name of q. A linkto file may have it, which a migration has left there:
// that goes. Else the data would stay without a name, and be lost (seed 888 of the rebalanced simulation).
func (f *Finder) NameData(ctx context.Context, q *fop.LookupReq, target int, g fop.GFID) error {
	name := &fop.LinkReq{Req: subvols.OwnRequest(&q.Req), GFID: g, Parent: q.Parent, Name: q.Name}
	for try := 0; ; try++ {
		_, err := f.vol.Subs[target].Link(ctx, name)
		if err == nil || try == subvols.CopyTries {
			return err
		}
		switch fop.Errno(err) {
		case syscall.ESTALE: // it lacks a copy of the directory
			err = f.tree.MakeAllCopies(ctx, &q.Req, q.Parent)
		case syscall.EEXIST:
			var r *fop.LookupReply
			r, err = f.vol.Subs[target].Lookup(ctx, q)
			if err == nil && r.Iatt.GFID == g {
				return nil
			} else if err != nil {
				break
			}
			if _, link := f.vol.Linkto(r); !link {
				return syscall.EEXIST
			}
			err = f.vol.DropLinkto(ctx, &q.Req, target, q.Parent, q.Name, r.Iatt.GFID)
		}
		if err != nil && !fop.IsGone(err) {
			return err
		}
	}
}

// clearDangling deals with a linkto file on subvolume i for a name that no subvolume has a file under. If a rename made
// it, and was cut short, that is finished, and the file returned. Else the linkto file goes. linktos are all subvolumes
// that have one.
func (f *Finder) clearDangling(ctx context.Context, q *fop.LookupReq, op subvols.Operation, i int, linktos []int,
	link *fop.LookupReply) (*fop.LookupReply, error) {
	g, own := link.Iatt.GFID, subvols.Unnoticed()
	if target, _ := f.vol.Linkto(link); target >= 0 && target != i {
		if subvols.IsMoving(link.Xattrs, q.Parent, q.Name) {
			if r, err := f.finishRename(ctx, q, op.With(q), i, target, g); err != nil || r != nil {
				return r, err
			}
		}
		if !slices.Contains(linktos, target) {
			err := f.vol.EnsureAbsent(ctx, &own, target, q.Parent, q.Name, g, true)
			if fop.Errno(err) == syscall.EIO {
				// Some replica has the file, by its last name. They agree now on whether it is there (seed 8020).
				if r, e := f.vol.Subs[target].Decide(ctx, &fop.DecideReq{Req: own, GFID: q.Parent,
					What: fop.DecideNames}); e == nil && r.Yes {
					return nil, syscall.EREMCHG
				}
			}
			if err != nil {
				return nil, err
			}
			// The replicas may have agreed that a file has the name after all. The linkto file's GFID does not tell
			// which: it may be a stand-in (rebalanced replica 3, seed 67967).
			if r, err := f.vol.Subs[target].Lookup(ctx, q); err == nil {
				if _, link := f.vol.Linkto(r); !link {
					return nil, syscall.EREMCHG
				}
			}
		}
		if f.vol.MakeDurable(ctx, &own, target, q.Parent) != nil { // it stays, as in DropLinktoAfter
			return nil, nil
		}
	}
	f.vol.DropLinkto(ctx, &own, i, q.Parent, q.Name, g)
	return nil, nil
}

// leadToFile makes the hashed subvolume lead to a file that was found on another one. If it cannot, the next lookup
// asks all subvolumes again.
func (f *Finder) leadToFile(ctx context.Context, q *fop.LookupReq, op subvols.Operation, hashed, file int,
	got subvols.Lookups) (*fop.LookupReply, error) {
	r := got[file].Reply
	f.RememberFile(file, r)
	if hashed < 0 || hashed == file || fop.IsDown(got[hashed].Err) {
		return r, nil
	}
	var err error
	if h := got[hashed].Reply; h == nil {
		own := subvols.Unnoticed()
		err = f.vol.MakeLinkto(ctx, &own, hashed, file, q.Parent, q.Name, &r.Iatt, false)
	} else if target, _ := f.vol.Linkto(h); target != file || h.Iatt.GFID != r.Iatt.GFID {
		err = f.RedirectLinkto(ctx, q, op, hashed, file, h, r)
	} else {
		f.endLeftMoving(ctx, q, op, hashed, file, h)
	}
	if err != nil {
		f.vol.Log.Info("cannot create a linkto file", "subvol", f.vol.Names[hashed], "gfid", r.Iatt.GFID, "op_errno",
			fop.Errno(err))
	}
	if fop.IsMoved(err) {
		f.settleOldInode(ctx, &q.Req, hashed, file, r.Iatt.GFID)
	}
	return r, nil
}

// settleOldInode ends the migration of file g, if subvolume from still has the old inode, marked as going to to.
//
// Bricks refuse a linkto file beside that inode. If it has only a hidden name, no lookup comes by to end its migration,
// and the file could never go back (rebalanced replica 3, seed 42660). After an error the next lookup tries again.
func (f *Finder) settleOldInode(ctx context.Context, q *fop.Req, from, to int, g fop.GFID) {
	old, err := f.vol.Subs[from].Lookup(ctx, &fop.LookupReq{Req: subvols.Unnoticed(), GFID: g,
		Want: subvols.LookupWant})
	if err != nil || !IsMigrating(&old.Iatt, old.Xattrs) {
		return
	}
	if target, _ := f.vol.LinktoTarget(old.Xattrs); target == to {
		f.migrations.AwaitMigration(ctx, q, &Migrating{from, g})
	}
}

// RedirectLinkto makes the linkto file was, of a name's hashed subvolume, lead to the file r. EAGAIN: another client is
// changing the name, or has done so since it was looked up. The linkto file may be right then, and without it a file
// that a program has just renamed would be lost (rebalanced replica 3, seed 201635).
func (f *Finder) RedirectLinkto(ctx context.Context, q *fop.LookupReq, op subvols.Operation, hashed, file int, was,
	r *fop.LookupReply) error {
	if !op.HasLocked(q) {
		lock, err := f.vol.LockNameToHeal(ctx, &q.Req, hashed, q.Parent, q.Name)
		if err != nil {
			return err
		}
		defer lock.Unlock(ctx)
		for _, then := range []struct {
			sub  int
			said *fop.LookupReply
		}{{hashed, was}, {file, r}} {
			now, err := f.vol.Subs[then.sub].Lookup(ctx, q)
			if fop.IsGone(err) || err == nil && now.Iatt.GFID != then.said.Iatt.GFID {
				return syscall.EAGAIN
			} else if err != nil {
				return err
			}
		}
	}
	own := subvols.Unnoticed()
	return f.vol.ReplaceWithLinkto(context.WithoutCancel(ctx), &own, hashed, file, q.Parent, q.Name, &r.Iatt, false)
}
