package posix

import (
	"cmp"
	"context"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/xlators/fop"
)

// A move is one rename under way.
type move struct {
	from, to         *inode // the parents
	oldName, newName string
	in               *inode // the inode that is renamed
	target           *inode // the inode that had newName before; nil: none
	flags            uint32
	t                fop.Time
}

// targetGFID is zero if the new name is free.
func (m *move) targetGFID() (g fop.GFID) {
	if m.target != nil {
		g = m.target.gfid
	}
	return g
}

// Rename implements xlator.Entries.
func (b *brick) Rename(_ context.Context, q *fop.RenameReq) (*fop.RenameReply, error) {
	b.drawIfFull(q.Caller, fop.Space{Inodes: 1})
	for {
		if r, err := b.rename(q); err != errNewTarget {
			return r, err
		}
	}
}

// errNewTarget: the new name was created during a rename. Creations do not hold the stripe of their name.
const errNewTarget = brickErr("the new name has appeared")

func (b *brick) rename(q *fop.RenameReq) (*fop.RenameReply, error) {
	if q.Flags&^(fop.RenameNoReplace|fop.RenameExchange) != 0 || q.Flags == fop.RenameNoReplace|fop.RenameExchange {
		return nil, syscall.EINVAL
	}
	from, preOld, err := b.toRemove(q.OldParent, q.OldName, q.Caller)
	if err != nil {
		return nil, err
	}
	defer b.put(from)
	to, preNew, err := b.toRemove(q.NewParent, q.NewName, q.Caller)
	if err != nil {
		return nil, err
	}
	defer b.put(to)
	m := &move{from: from, to: to, oldName: q.OldName, newName: q.NewName, flags: q.Flags, t: now(q.Caller)}
	unlock := b.names.lock(b.names.ofName(from.gfid, q.OldName), b.names.ofName(to.gfid, q.NewName))
	defer unlock()
	done, err := b.resolveMove(m)
	if m.in != nil {
		defer b.put(m.in)
	}
	if m.target != nil {
		defer b.put(m.target)
	}
	if err == nil {
		err = q.CheckConditions(m.in.typ, m.targetGFID())
	}
	if err != nil {
		return nil, err
	}
	r := &fop.RenameReply{PreOldDir: preOld, PreNewDir: preNew}
	if done {
		r.PostOldDir, r.PostNewDir = preOld, preNew
		r.Iatt, err = b.attrs(m.in)
		return r, err
	}
	if r.Replaced, err = b.move(m); err != nil {
		return nil, err
	}
	r.Iatt = b.after(m.in, timeC, m.t)
	r.PostOldDir = b.after(from, timeC|timeM, m.t)
	r.PostNewDir = r.PostOldDir
	if to != from {
		r.PostNewDir = b.after(to, timeC|timeM, m.t)
	}
	return r, nil
}

// resolveMove pins the inodes that the names refer to. done: both names refer to one inode, so there is nothing to
// rename.
func (b *brick) resolveMove(m *move) (done bool, err error) {
	var st unix.Statx_t
	if m.in, err = b.childLocked(m.from, m.oldName, &st); err != nil {
		return false, staleDir(m.from, err)
	}
	m.target, err = b.childLocked(m.to, m.newName, &st)
	switch {
	case err == nil && m.flags == fop.RenameNoReplace:
		return false, syscall.EEXIST
	case err == nil:
		return m.target == m.in, nil
	case fop.Errno(err) != syscall.ENOENT || m.flags == fop.RenameExchange:
		return false, staleDir(m.to, err)
	}
	return false, nil
}

// move renames. Both names' stripes are held.
func (b *brick) move(m *move) (replaced fop.Iatt, err error) {
	if m.target == nil {
		unlock := b.gfids.lock(b.gfids.of(m.in.gfid))
		defer unlock()
	} else {
		unlock := b.gfids.lock(b.gfids.of(m.in.gfid), b.gfids.of(m.target.gfid))
		defer unlock()
		b.quota.track(m.target)
		defer b.quota.relinked(m.target)
	}
	b.quota.track(m.in)
	defer b.quota.relinked(m.in) // even within a directory, since the old name may not have been recorded
	if m.flags == fop.RenameExchange {
		return fop.Iatt{}, b.exchange(m)
	}
	undo := func() {}
	last := false
	if m.target != nil {
		if replaced, err = b.attrs(m.target); err != nil {
			return replaced, err
		}
		if m.target.typ != fop.TypeDir && m.in.typ != fop.TypeDir && replaced.Nlink == 1 {
			if err := b.park(m.target); err != nil {
				return replaced, err
			}
			last, undo = true, func() { b.unpark(m.target) }
		}
	}
	if err := b.recordNewName(m.in, m.to, m.newName); err != nil {
		undo()
		return replaced, err
	}
	flags := uint(m.flags)
	if m.target == nil { // an inode that was replaced unseen would keep its handle, and its space, for ever
		flags = unix.RENAME_NOREPLACE
	}
	if err := unix.Renameat2(m.from.fd, m.oldName, m.to.fd, m.newName, flags); err != nil {
		undo()
		b.forgetName(m.in, m.to, m.newName)
		if err == syscall.EEXIST && m.flags != fop.RenameNoReplace {
			if m.target == nil {
				return replaced, errNewTarget
			}
			err = syscall.ENOTEMPTY // XFS says it so
		}
		return replaced, staleDir(m.to, err)
	}
	b.finishMove(m.in, m.from, m.oldName)
	if m.target != nil {
		replaced = b.replaced(m, replaced, last)
	}
	return replaced, nil
}

// recordNewName records the name that in is about to get: of a non-directory in gfid2path, of a directory in a staged
// handle.
func (b *brick) recordNewName(in, p *inode, name string) error {
	if in.typ == fop.TypeDir {
		return b.stageHandle(in.gfid, p.gfid, name)
	}
	return b.addPath(in, p.gfid, name)
}

// forgetName undoes recordNewName.
func (b *brick) forgetName(in, p *inode, name string) {
	if in.typ == fop.TypeDir {
		_ = unix.Unlinkat(b.staging, in.gfid.String()+stagedSuffix, 0) // else the next start does
		return
	}
	b.delPath(in, p.gfid, name)
}

// finishMove takes the old name out of the records after the rename: of a non-directory in gfid2path, of a directory in
// its handle.
func (b *brick) finishMove(in, from *inode, oldName string) {
	if in.typ != fop.TypeDir {
		b.delPath(in, from.gfid, oldName)
		return
	}
	if err := b.placeHandle(in.gfid); err != nil {
		b.log.Error("the handle of a renamed directory is stale; it will be fixed at the next start", "gfid", in.gfid,
			"error", err)
	}
}

// replaced finishes the removal of the target and returns its attributes. last: that was its last name, and its handle
// is parked.
func (b *brick) replaced(m *move, a fop.Iatt, last bool) fop.Iatt {
	v := m.target
	if last {
		b.dropOverflow(v.gfid)
	}
	switch {
	case v.typ == fop.TypeDir:
		b.dirGone(v)
	case !last:
		b.delPath(v, m.to.gfid, m.newName)
		return b.after(v, timeC, m.t)
	case v.opens.Load() > 0:
		return b.after(v, timeC, m.t)
	default:
		b.discardParked(v)
		v.changed()
	}
	a.Nlink = 0
	a.Ctime = a.Ctime.Later(m.t)
	return a
}

// exchange swaps two names.
func (b *brick) exchange(m *move) error {
	err := cmp.Or(b.recordNewName(m.in, m.to, m.newName), b.recordNewName(m.target, m.from, m.oldName))
	if err == nil {
		err = unix.Renameat2(m.from.fd, m.oldName, m.to.fd, m.newName, unix.RENAME_EXCHANGE)
	}
	if err != nil {
		b.forgetName(m.in, m.to, m.newName)
		b.forgetName(m.target, m.from, m.oldName)
		return err
	}
	b.finishMove(m.in, m.from, m.oldName)
	b.finishMove(m.target, m.to, m.newName)
	b.after(m.target, timeC, m.t)
	return nil
}
