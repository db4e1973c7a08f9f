package dht

import (
	"bytes"
	"context"
	"slices"
	"strings"
	"syscall"

	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// hiddenPrefix begins names of dht's own, which programs do not see. They are there while a rename is under way, or was
// cut short: of a linkto file before it takes another's place, and of data that waits for its name, or for its removal.
const hiddenPrefix = fop.HiddenPrefix

func hidden(name string) bool { return strings.HasPrefix(name, hiddenPrefix) }

func hiddenName(g fop.GFID) string { return hiddenPrefix + g.String() }

// linkto reports whether a reply is of a linkto file, and to which subvolume it leads: -1 if there is no such
// subvolume.
func (d *distribute) linkto(r *fop.LookupReply) (target int, is bool) {
	if r.Iatt.Type != fop.TypeReg || r.Iatt.Mode&07777 != syscall.S_ISVTX {
		return -1, false
	}
	return d.linktoTarget(r.Xattrs)
}

func (d *distribute) linktoTarget(xs []fop.Xattr) (target int, is bool) {
	v, ok := fop.XattrOf(xs, layout.LinktoXattr)
	if !ok {
		return -1, false
	}
	return d.subvolumeCalled(v), true
}

// subvolumeCalled returns which subvolume an xattr names; -1: none.
func (d *distribute) subvolumeCalled(v []byte) int {
	return slices.Index(d.names, string(bytes.TrimRight(v, "\x00")))
}

func (d *distribute) linktoXattr(target int) fop.Xattr {
	return fop.Xattr{Name: layout.LinktoXattr, Value: []byte(d.names[target] + "\x00")}
}

// arrivedXattr marks an inode that has come from a subvolume, and may still be there.
func (d *distribute) arrivedXattr(from int) fop.Xattr {
	return fop.Xattr{Name: layout.ArrivedXattr, Value: []byte(d.names[from] + "\x00")}
}

// isMoving reports whether a rename may have made a name's linkto file before the data had the name (layout.Moving).
func isMoving(xs []fop.Xattr, parent fop.GFID, name string) bool {
	_, ok := fop.XattrOf(xs, layout.Moving(parent, name))
	return ok
}

// makeLinkto makes the linkto file for a name on sub, leading to target. If q has a Hash, that is the name's. moving:
// the data does not have the name yet; call endMoving when it has.
func (d *distribute) makeLinkto(ctx context.Context, q *fop.Req, sub, target int, parent fop.GFID, name string,
	a *fop.Iatt, moving bool) error {
	own := ownRequest(q)
	own.Caller.UID, own.Caller.GID, own.Hash = a.UID, a.GID, q.Hash
	if !own.Hash.Known {
		own.Hash = d.hashOf(name)
	}
	// One replica may make the file anew where the others link an earlier one, and their times would differ. So linkto
	// files have one time. Exception: a rename, which a lookup may finish unnoticed, has to leave its time here.
	if !moving {
		own.Caller.Time = fop.Unnoticed
	}
	xs := d.linktoXattrs(target, parent, name, moving)
	r, err := d.subs[sub].Mknod(ctx, &fop.MknodReq{Req: own, Parent: parent, Name: name, GFID: a.GFID,
		Type: fop.TypeReg,
		Mode: syscall.S_ISVTX, Xattrs: xs})
	if err != nil || r.Iatt.Nlink < 2 {
		return err
	}
	// The linkto file of another name of the same file got this name, too. It has its own xattrs.
	if err := d.pointLinkto(ctx, q, sub, a.GFID, xs); err != nil {
		return &named{err}
	}
	return nil
}

// named is an error after which the name is there all the same. Example: the linkto file has become the file, by a
// migration.
type named struct{ why error }

func (n *named) Error() string { return n.why.Error() }
func (n *named) Unwrap() error { return n.why }

// linktoXattrs are the xattrs of a name's linkto file.
func (d *distribute) linktoXattrs(target int, parent fop.GFID, name string, moving bool) []fop.Xattr {
	xs := []fop.Xattr{d.linktoXattr(target)}
	if moving {
		xs = append(xs, fop.Xattr{Name: layout.Moving(parent, name), Value: []byte{1}})
	}
	return xs
}

// pointLinkto gives the linkto file of g, which is there, the xattrs xs.
func (d *distribute) pointLinkto(ctx context.Context, q *fop.Req, sub int, g fop.GFID, xs []fop.Xattr) error {
	_, err := d.subs[sub].Setxattr(ctx, &fop.SetxattrReq{Req: ownRequest(q), GFID: g, Xattrs: xs, Internal: true})
	return err
}

// endMoving says on the linkto file of g that the data has the name. If it cannot, lookups go on looking at the data.
func (d *distribute) endMoving(ctx context.Context, q *fop.Req, sub int, g, parent fop.GFID, name string) {
	_, err := d.subs[sub].Removexattr(ctx, &fop.RemovexattrReq{Req: ownRequest(q), GFID: g,
		Names: []string{layout.Moving(parent, name)}, Internal: true})
	if err != nil && !fop.IsGone(err) {
		d.log.Info("a linkto file is still marked as migrating", "subvol", d.names[sub], "gfid", g, "op_errno",
			fop.Errno(err))
	}
}

// replaceWithLinkto puts a linkto file to target in the place of whatever has the name on sub, in one step; moving as
// for makeLinkto. A disk may refuse that after the deed, so it is tried twice. After an error it may have happened.
func (d *distribute) replaceWithLinkto(ctx context.Context, q *fop.Req, sub, target int, parent fop.GFID, name string,
	a *fop.Iatt, moving bool) error {
	replace := func() error {
		temp := hiddenName(a.GFID)
		err := d.makeLinkto(ctx, q, sub, target, parent, temp, a, false)
		if err == nil && moving ||
			fop.Errno(err) == syscall.EEXIST { // or left by a client that died, perhaps not finished
			err = d.pointLinkto(ctx, q, sub, a.GFID, d.linktoXattrs(target, parent, name, moving))
		}
		if err != nil {
			return err
		}
		own := ownRequest(q)
		own.Hash = d.hashOf(name)
		r, err := d.subs[sub].Rename(ctx, &fop.RenameReq{Req: own, OldParent: parent, OldName: temp, NewParent: parent,
			NewName: name})
		if err != nil || !r.Replaced.Known() { // a rename between two names of one inode leaves both
			d.dropLinkto(ctx, q, sub, parent, temp, a.GFID)
		}
		return err
	}
	err := replace()
	if err != nil && !fop.IsDown(err) {
		err = replace()
	}
	return err
}

// dropLinkto removes a linkto file that leads nowhere. The brick checks that it still is one. After an error it may be
// there still.
func (d *distribute) dropLinkto(ctx context.Context, q *fop.Req, sub int, parent fop.GFID, name string,
	g fop.GFID) error {
	_, err := d.subs[sub].Unlink(context.WithoutCancel(ctx),
		&fop.UnlinkReq{Req: ownRequest(q), Parent: parent, Name: name, GFID: g, OnlyLinkto: true})
	if err == nil || fop.IsGone(err) || fop.Errno(err) == syscall.EBUSY {
		return nil
	}
	d.log.Info("cannot remove a stale linkto file", "subvol", d.names[sub], "gfid", g, "op_errno", fop.Errno(err))
	return err
}

// dropLinktoAfter is dropLinkto for a name that subvolume data has just removed. The linkto file stays until that is
// durable. Else the data could get the name back, and no lookup would find it.
func (d *distribute) dropLinktoAfter(ctx context.Context, q *fop.Req, sub, data int, parent fop.GFID, name string,
	g fop.GFID) error {
	if err := d.makeDurable(ctx, q, data, parent); err != nil {
		return err
	}
	return d.dropLinkto(ctx, q, sub, parent, name, g)
}

// dropOldLinktos removes the linkto files of a name that is about to go from subvolumes where it belonged before the
// directory's layout changed. One of them may say that a rename gives the file that name, and would bring it back (seed
// 521 of the rebalanced simulation). Once the directory is arranged, lookups do not see them.
//
// EREMCHG: the layout has changed again, and the name belongs on one of them now. Without its linkto file it would be
// missing there (seed 408 of rebalanced replica sets).
func (d *distribute) dropOldLinktos(ctx context.Context, q *fop.Req, parent fop.GFID, name string, g fop.GFID,
	hashed, data int) error {
	lay, err := d.layoutOf(ctx, q, parent)
	if err != nil || d.arranged(lay) {
		return nil
	}
	own := ownRequest(q)
	own.Hash = d.hashOf(name)
	for _, a := range xlator.EachOf(len(d.subs), d.except(hashed, data), func(i int) (*fop.RemoveReply, error) {
		return d.subs[i].Unlink(ctx, &fop.UnlinkReq{Req: own, Parent: parent, Name: name, GFID: g, OnlyLinkto: true})
	}) {
		if fop.IsMoved(a.Err) {
			return syscall.EREMCHG
		}
	}
	return nil
}

// takeBackLinkto drops the linkto file on sub of a name that target failed to make, with the error why. If target has
// the name all the same, the linkto file stays: the failure came after the deed. It may also have become the file, by a
// migration. gone: the name is not there any more, or is another file's.
//
// Another file's stale linkto file on target is no sign of the deed (rebalanced replica 3, seed 15581). But if it was
// in the way (EEXIST), no lookup would come by to remove it. So this one stays then, and leads there (seed 21732).
func (d *distribute) takeBackLinkto(ctx context.Context, q *fop.Req, sub, target int, parent fop.GFID, name string,
	a *fop.Iatt, why error) (gone bool, err error) {
	ctx = context.WithoutCancel(ctx)
	look := &fop.LookupReq{Req: fop.Req{Caller: q.Caller}, Parent: parent, Name: name, Want: lookupWant}
	has, err := d.subs[target].Lookup(ctx, look)
	if err == nil {
		if _, link := d.linkto(has); !link || has.Iatt.GFID == a.GFID || fop.Errno(why) == syscall.EEXIST {
			return false, nil
		}
	} else if !fop.IsGone(err) {
		return false, err
	}
	if err := d.ensureAbsent(ctx, q, target, parent, name, a.GFID, a.Nlink > 0); err != nil {
		// A program would take EIO for a failing disk, where a brick was lost (rebalanced arbiter, seed 2000001424).
		if fop.Errno(err) == syscall.EIO && fop.IsDown(why) {
			err = why
		}
		return false, err
	}
	err = d.dropLinkto(ctx, q, sub, parent, name, a.GFID)
	d.endMoving(ctx, q, sub, a.GFID, parent, name)
	now, there := d.subs[sub].Lookup(ctx, look)
	return fop.IsGone(there) || there == nil && now.Iatt.GFID != a.GFID, err
}

// ensureAbsent removes what may be left of a name that a subvolume does not show. Some brick of a replica set may have
// it, of a change that failed, and the set may show it later. notLast: a name that is the file's last stays; then EIO,
// and healing has to say whether the file is there. EREMCHG: the caller's lock was lost meanwhile (seed 83246).
func (d *distribute) ensureAbsent(ctx context.Context, q *fop.Req, sub int, parent fop.GFID, name string, g fop.GFID,
	notLast bool) error {
	_, err := d.subs[sub].Unlink(ctx, &fop.UnlinkReq{Req: ownRequest(q), Parent: parent, Name: name, GFID: g,
		NotLast: notLast})
	switch {
	case err == nil || fop.IsGone(err):
		return nil
	case fop.IsDown(err), fop.IsMoved(err):
		return err
	}
	return syscall.EIO
}

// followLinkto answers a lookup whose hashed subvolume has a linkto file.
func (d *distribute) followLinkto(ctx context.Context, q *fop.LookupReq, op operation, hashed, target int,
	link *fop.LookupReply) (*fop.LookupReply, error) {
	if target < 0 || target == hashed {
		return d.findEverywhere(ctx, q, op, hashed, nil)
	}
	r, err := d.lookupAt(ctx, target, q)
	if isMoving(link.Xattrs, q.Parent, q.Name) && fop.IsGone(err) {
		if op.isRepeating(q, link) {
			return nil, syscall.ENOENT
		}
		if r, err = d.finishRename(ctx, q, op, hashed, target, link.Iatt.GFID); err == nil && r == nil {
			r, err = d.lookupAt(ctx, target, q)
		}
	}
	if fop.IsGone(err) {
		return d.findEverywhere(ctx, q, op, hashed, nil)
	} else if err != nil {
		return nil, err
	}
	if _, again := d.linkto(r); again || r.Iatt.IsDir() || r.Iatt.GFID != link.Iatt.GFID {
		return d.findEverywhere(ctx, q, op, hashed, nil)
	}
	d.endLeftMoving(ctx, q, op, hashed, target, link)
	r.Parent = link.Parent
	d.rememberFile(target, r)
	return r, nil
}

// endLeftMoving is endMoving for a linkto file whose data has the name, if the caller has locked that name.
//
// The mark of a rename that was cut short is on the inode, which the file's other names keep. It would outlive the
// name's removal, and the next linkto file of that name would bring it back (rebalanced replica 3, seed 34419).
//
// The data may have the name on one replica only, and lose it by healing. Without the mark the name would lead nowhere
// then. So the replicas of subvolume data agree first (seed 1000001836).
func (d *distribute) endLeftMoving(ctx context.Context, q *fop.LookupReq, op operation, hashed, data int,
	link *fop.LookupReply) {
	if !op.hasLocked(q) || !isMoving(link.Xattrs, q.Parent, q.Name) {
		return
	}
	own := unnoticed()
	if d.decideNamesOn(ctx, &own, data, q.Parent, "") != nil {
		return
	}
	r, err := d.subs[data].Lookup(ctx, &fop.LookupReq{Req: own, Parent: q.Parent, Name: q.Name})
	if err == nil && r.Iatt.GFID == link.Iatt.GFID {
		d.endMovingAfter(ctx, q, hashed, data, link.Iatt.GFID)
	}
}

// endMovingAfter is endMoving for a rename that another client has begun. The mark stays until subvolume data has the
// name durably: else a loss of power could leave a linkto file that leads nowhere.
func (d *distribute) endMovingAfter(ctx context.Context, q *fop.LookupReq, sub, data int, g fop.GFID) {
	if d.makeDurable(ctx, &q.Req, data, q.Parent) == nil {
		d.endMoving(ctx, &q.Req, sub, g, q.Parent, q.Name)
	}
}

// finishRename gives file g on target the name that a rename meant it to have, which was cut short. It returns what the
// file is; nil if there is nothing to finish. A file that migrates has marks in its mode, which programs would see. So
// the caller gets EREMCHG then, and waits for the migration (rebalanced replica 3, seed 14824).
func (d *distribute) finishRename(ctx context.Context, q *fop.LookupReq, op operation, hashed, target int,
	g fop.GFID) (*fop.LookupReply, error) {
	if !op.hasLocked(q) {
		lock, err := d.lockName(ctx, &q.Req, hashed, q.Parent, q.Name)
		if err != nil {
			return nil, err
		}
		defer lock.unlock(ctx)
		link, err := d.subs[hashed].Lookup(ctx, q) // the rename may have ended while the lock was waited for
		if fop.IsGone(err) {
			return nil, nil
		} else if err != nil {
			return nil, err
		}
		if now, is := d.linkto(link); !is || now != target || link.Iatt.GFID != g {
			return nil, nil
		}
	}
	ctx = context.WithoutCancel(ctx)
	r, err := d.lookupAt(ctx, target, &fop.LookupReq{Req: q.Req, GFID: g, Want: q.Want})
	if fop.IsGone(err) {
		return nil, nil // the linkto file leads nowhere
	} else if err != nil {
		return nil, err
	}
	// With a new ctime, a file that the rename was to replace would pass for another client's (client/fuse/replay.go).
	own := unnoticed()
	own.Still = q.Still
	if err := d.nameData(ctx, fop.With(q, own), target, g); err != nil {
		if op.hasLocked(q) { // the caller is about to change the name
			return nil, err
		}
		// Until it can have the name, lookups find the file by its GFID.
		d.log.Warn("a rename could not be finished", "subvol", d.names[target], "gfid", g, "op_errno", fop.Errno(err))
		return r, nil
	}
	d.endMovingAfter(ctx, q, hashed, target, g)
	// The data may have waited under a hidden name.
	d.subs[target].Unlink(ctx, &fop.UnlinkReq{Req: own, Parent: q.Parent, Name: waitingName(g, q.Name), GFID: g,
		NotLast: true})
	return r, nil
}

// nameData gives file g on subvolume target the name of q. A linkto file may have it, which a migration has left there:
// that goes. Else the data would stay without a name, and be lost (seed 888 of the rebalanced simulation).
func (d *distribute) nameData(ctx context.Context, q *fop.LookupReq, target int, g fop.GFID) error {
	name := &fop.LinkReq{Req: ownRequest(&q.Req), GFID: g, Parent: q.Parent, Name: q.Name}
	for try := 0; ; try++ {
		_, err := d.subs[target].Link(ctx, name)
		if err == nil || try == copyTries {
			return err
		}
		switch fop.Errno(err) {
		case syscall.ESTALE: // it lacks a copy of the directory
			err = d.makeAllCopies(ctx, &q.Req, q.Parent)
		case syscall.EEXIST:
			var r *fop.LookupReply
			r, err = d.subs[target].Lookup(ctx, q)
			if err == nil && r.Iatt.GFID == g {
				return nil
			} else if err != nil {
				break
			}
			if _, link := d.linkto(r); !link {
				return syscall.EEXIST
			}
			err = d.dropLinkto(ctx, &q.Req, target, q.Parent, q.Name, r.Iatt.GFID)
		}
		if err != nil && !fop.IsGone(err) {
			return err
		}
	}
}

// clearDangling deals with a linkto file on subvolume i for a name that no subvolume has a file under. If a rename made
// it, and was cut short, that is finished, and the file returned. Else the linkto file goes. linktos are all subvolumes
// that have one.
func (d *distribute) clearDangling(ctx context.Context, q *fop.LookupReq, op operation, i int, linktos []int,
	link *fop.LookupReply) (*fop.LookupReply, error) {
	g, own := link.Iatt.GFID, unnoticed()
	if target, _ := d.linkto(link); target >= 0 && target != i {
		if isMoving(link.Xattrs, q.Parent, q.Name) {
			if r, err := d.finishRename(ctx, q, op.with(q), i, target, g); err != nil || r != nil {
				return r, err
			}
		}
		if !slices.Contains(linktos, target) {
			err := d.ensureAbsent(ctx, &own, target, q.Parent, q.Name, g, true)
			if fop.Errno(err) == syscall.EIO {
				// Some replica has the file, by its last name. They agree now on whether it is there (seed 8020).
				if _, e := d.subs[target].State(ctx, &fop.StateReq{Req: own, GFID: q.Parent,
					Ask: fop.TellDecideNames}); e == nil {
					return nil, syscall.EREMCHG
				}
			}
			if err != nil {
				return nil, err
			}
			// The replicas may have agreed that a file has the name after all. The linkto file's GFID does not tell
			// which: it may be a stand-in (rebalanced replica 3, seed 67967).
			if r, err := d.subs[target].Lookup(ctx, q); err == nil {
				if _, link := d.linkto(r); !link {
					return nil, syscall.EREMCHG
				}
			}
		}
		if d.makeDurable(ctx, &own, target, q.Parent) != nil { // it stays, as in dropLinktoAfter
			return nil, nil
		}
	}
	d.dropLinkto(ctx, &own, i, q.Parent, q.Name, g)
	return nil, nil
}

// leadToFile makes the hashed subvolume lead to a file that was found on another one. If it cannot, the next lookup
// asks all subvolumes again.
func (d *distribute) leadToFile(ctx context.Context, q *fop.LookupReq, op operation, hashed, file int,
	got lookups) (*fop.LookupReply, error) {
	r := got[file].Reply
	d.rememberFile(file, r)
	if hashed < 0 || hashed == file || fop.IsDown(got[hashed].Err) {
		return r, nil
	}
	var err error
	if h := got[hashed].Reply; h == nil {
		own := unnoticed()
		err = d.makeLinkto(ctx, &own, hashed, file, q.Parent, q.Name, &r.Iatt, false)
	} else if target, _ := d.linkto(h); target != file || h.Iatt.GFID != r.Iatt.GFID {
		err = d.redirectLinkto(ctx, q, op, hashed, file, h, r)
	} else {
		d.endLeftMoving(ctx, q, op, hashed, file, h)
	}
	if err != nil {
		d.log.Info("cannot create a linkto file", "subvol", d.names[hashed], "gfid", r.Iatt.GFID, "op_errno",
			fop.Errno(err))
	}
	if fop.IsMoved(err) {
		d.settleOldInode(ctx, &q.Req, hashed, file, r.Iatt.GFID)
	}
	return r, nil
}

// settleOldInode ends the migration of file g, if subvolume from still has the old inode, marked as going to to.
//
// Bricks refuse a linkto file beside that inode. If it has only a hidden name, no lookup comes by to end its migration,
// and the file could never go back (rebalanced replica 3, seed 42660). After an error the next lookup tries again.
func (d *distribute) settleOldInode(ctx context.Context, q *fop.Req, from, to int, g fop.GFID) {
	old, err := d.subs[from].Lookup(ctx, &fop.LookupReq{Req: unnoticed(), GFID: g, Want: lookupWant})
	if err != nil || !isMigrating(&old.Iatt, old.Xattrs) {
		return
	}
	if target, _ := d.linktoTarget(old.Xattrs); target == to {
		d.awaitMigration(ctx, q, &migrating{from, g})
	}
}

// redirectLinkto makes the linkto file was, of a name's hashed subvolume, lead to the file r. EAGAIN: another client is
// changing the name, or has done so since it was looked up. The linkto file may be right then, and without it a file
// that a program has just renamed would be lost (rebalanced replica 3, seed 201635).
func (d *distribute) redirectLinkto(ctx context.Context, q *fop.LookupReq, op operation, hashed, file int, was,
	r *fop.LookupReply) error {
	if !op.hasLocked(q) {
		lock, err := d.lockNameToHeal(ctx, &q.Req, hashed, q.Parent, q.Name)
		if err != nil {
			return err
		}
		defer lock.unlock(ctx)
		for _, then := range []struct {
			sub  int
			said *fop.LookupReply
		}{{hashed, was}, {file, r}} {
			now, err := d.subs[then.sub].Lookup(ctx, q)
			if fop.IsGone(err) || err == nil && now.Iatt.GFID != then.said.Iatt.GFID {
				return syscall.EAGAIN
			} else if err != nil {
				return err
			}
		}
	}
	own := unnoticed()
	return d.replaceWithLinkto(context.WithoutCancel(ctx), &own, hashed, file, q.Parent, q.Name, &r.Iatt, false)
}
