package dht

import (
	"context"
	"syscall"

	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A symlink, FIFO, socket or device has no data, and cannot become a linkto file, which is a regular one. It migrates
// in other steps than a regular file (migrate.go):
//
//  1. Its names are locked, and it is marked on the old subvolume: clients wait.
//  2. On the new subvolume its names are held by stand-ins: linkto files with GFIDs of their own.
//  3. The new inode is made there, under a hidden name, with layout.ArrivedXattr.
//  4. It takes the first name from its stand-in: the decisive request.
//  5. It takes its other names. On the old subvolume stand-ins take them, or they go, and the old inode with the last.
//
// Crash points: as for regular files. The next client looks whether the new inode has a name that programs see.

// migrateNode does all steps. The names are known.
func (m *migration) migrateNode(ctx context.Context) error {
	if err := m.lockOutPrograms(ctx); err != nil {
		return err
	}
	if err := m.checkUnmarked(ctx); err != nil {
		return err
	}
	ctx = context.WithoutCancel(ctx)
	err := m.markNode(ctx)
	if err == nil {
		err = m.makeNewNode(ctx)
	}
	if err == nil {
		err = m.lockArrival(ctx)
	}
	if err == nil { // it fails if another client has ended the migration before the new inode was locked
		_, err = m.d.vol.Subs[m.from].Setxattr(ctx, m.markRequest())
	}
	if err == nil {
		err = m.completeNode(ctx)
	}
	if err == nil {
		err = m.makeMarksDurable(ctx)
	}
	if err == nil {
		err = m.held.Check(ctx)
	}
	if err != nil {
		if e := m.undoNode(ctx); e != nil {
			m.warnMarked(e)
		}
		return err
	}
	if err := m.takeName(ctx, m.links[0]); err != nil {
		return err // it may have happened: the next client finds out
	}
	m.d.vol.Inodes.Set(m.gfid, &subvols.Inode{Cached: m.to})
	if err := m.finishNode(ctx); err != nil {
		m.d.vol.Log.Info("the old copy of a migrated file is still marked as migrating", "gfid", m.gfid, "op_errno",
			fop.Errno(err))
	}
	return nil
}

// markNode marks the inode, and checks that it has still the names that were locked.
func (m *migration) markNode(ctx context.Context) error {
	if _, err := m.d.vol.Subs[m.from].Setxattr(ctx, m.markRequest()); err != nil {
		return err
	}
	r, err := m.d.vol.Subs[m.from].Lookup(ctx, &fop.LookupReq{Req: m.own, GFID: m.gfid})
	if err != nil {
		return err
	}
	m.file = r.Iatt
	if err := m.decideLinks(ctx, m.from); err != nil {
		return err
	}
	return m.checkNamesOnOld(ctx)
}

// makeNewNode makes the inode on the new subvolume, under a hidden name.
func (m *migration) makeNewNode(ctx context.Context) error {
	sub := m.d.vol.Subs[m.to]
	for _, l := range m.links {
		r, err := sub.Lookup(ctx, &fop.LookupReq{Req: m.own, Parent: l.Parent, Name: l.Name, Want: subvols.LookupWant})
		if err == nil {
			if _, link := m.d.vol.Linkto(r); !link {
				return syscall.EAGAIN // another file has the name there, and would be lost
			}
		} else if !fop.IsGone(err) {
			return err
		}
		if err := m.standIn(ctx, m.to, m.from, l); err != nil {
			return err
		}
	}
	l := m.links[0]
	// A linkto file may have further names, which the file had. One may be another file's by now, whose own linkto file
	// was not made. Without any, lookups would not find that file (seed 3374).
	noted, err := xlator.AskLinks(ctx, sub, m.own.Caller, m.gfid)
	if err != nil {
		return err
	}
	for _, l := range noted {
		if subvols.Hidden(l.Name) {
			err = m.d.vol.DropLinkto(ctx, &m.own, m.to, l.Parent, l.Name, m.gfid)
		} else {
			err = m.replaceOldLinkto(ctx, l)
		}
		if err != nil {
			return err
		}
	}
	xs := []fop.Xattr{m.d.vol.ArrivedXattr(m.from)}
	if m.file.Type == fop.TypeLink {
		var r *fop.ReadlinkReply
		if r, err = m.d.vol.Subs[m.from].Readlink(ctx, &fop.ReadlinkReq{Req: m.own, GFID: m.gfid}); err != nil {
			return err
		}
		_, err = sub.Symlink(ctx, &fop.SymlinkReq{Req: m.on(m.to), Parent: l.Parent, Name: subvols.HiddenName(m.gfid),
			GFID: m.gfid, Target: r.Target, Xattrs: xs})
	} else {
		_, err = sub.Mknod(ctx, &fop.MknodReq{Req: m.on(m.to), Parent: l.Parent, Name: subvols.HiddenName(m.gfid),
			GFID: m.gfid, Type: m.file.Type, Mode: m.file.Mode & 07777, Rdev: m.file.Rdev, Xattrs: xs})
	}
	if fop.Errno(err) == syscall.EEXIST { // another client has led a name there meanwhile
		return syscall.EAGAIN
	}
	return err
}

// completeNode gives the new inode the file's xattrs and attributes.
func (m *migration) completeNode(ctx context.Context) error {
	if err := m.copyAttributes(ctx); err != nil || m.file.Type == fop.TypeLink {
		return err
	}
	return m.setMode(ctx, m.to, m.file.Mode) // last: a change of the owner may take bits of the mode away
}

// replaceOldLinkto has a stand-in take a name on the new subvolume from a linkto file with the file's GFID. A replica
// that has missed a rename may tell a name that another file's data has by now. That file would be lost (rebalanced
// replica 3, seed 17002662). So the name is looked up, and once more when it is locked.
//
// EAGAIN: the name is not a linkto file's. The new subvolume has such an inode already, and it would lose the name.
func (m *migration) replaceOldLinkto(ctx context.Context, l fop.Link) error {
	r, err := m.d.vol.Subs[m.to].Lookup(ctx, &fop.LookupReq{Req: m.own, Parent: l.Parent, Name: l.Name})
	switch {
	case fop.IsGone(err) || err == nil && r.Iatt.GFID != m.gfid:
		return nil
	case err != nil:
		return err
	case r.Iatt.Type != fop.TypeReg:
		return syscall.EAGAIN
	}
	hashed, err := m.d.tree.HashedOf(ctx, &m.own, l.Parent, l.Name)
	if err != nil {
		return err
	}
	lock, err := m.d.vol.LockNameToHeal(ctx, &m.own, hashed, l.Parent, l.Name)
	if err != nil {
		return err
	}
	defer lock.Unlock(ctx)
	if has, err := m.hasName(ctx, m.to, l); !has {
		return err
	}
	return m.standIn(ctx, m.to, m.from, l)
}

// hasName reports whether an inode with the file's GFID has a name on subvolume sub.
func (m *migration) hasName(ctx context.Context, sub int, l fop.Link) (bool, error) {
	r, err := m.d.vol.Subs[sub].Lookup(ctx, &fop.LookupReq{Req: m.own, Parent: l.Parent, Name: l.Name})
	if fop.IsGone(err) {
		return false, nil
	}
	return err == nil && r.Iatt.GFID == m.gfid, err
}

// standIn has a stand-in take a name on subvolume sub, in one step: a linkto file with a GFID of its own. It leads to
// target.
func (m *migration) standIn(ctx context.Context, sub, target int, l fop.Link) error {
	g := fop.NewGFID()
	mknod := &fop.MknodReq{Req: m.own, Parent: l.Parent, Name: subvols.HiddenName(g), GFID: g, Type: fop.TypeReg,
		Mode: syscall.S_ISVTX, Xattrs: []fop.Xattr{m.d.vol.LinktoXattr(target)}}
	_, err := m.d.vol.Subs[sub].Mknod(ctx, mknod)
	if fop.Errno(err) == syscall.ESTALE { // it lacks a copy of the directory
		if err = m.d.tree.MakeAllCopies(ctx, &m.own, l.Parent); err == nil {
			_, err = m.d.vol.Subs[sub].Mknod(ctx, mknod)
		}
	}
	if err != nil {
		return err
	}
	_, err = m.d.vol.Subs[sub].Rename(ctx, &fop.RenameReq{Req: m.on(sub), OldParent: l.Parent,
		OldName:   subvols.HiddenName(g),
		NewParent: l.Parent, NewName: l.Name})
	return err
}

// takeName gives the new inode a name that a stand-in has, from its hidden one.
func (m *migration) takeName(ctx context.Context, l fop.Link) error {
	_, err := m.d.vol.Subs[m.to].Rename(ctx, &fop.RenameReq{Req: m.on(m.to), OldParent: l.Parent,
		OldName: subvols.HiddenName(m.gfid), NewParent: l.Parent, NewName: l.Name})
	return err
}

// finishNode gives the new inode all names, has linkto files lead to it, and removes the old one. It may be done again.
func (m *migration) finishNode(ctx context.Context) error {
	sub := m.d.vol.Subs[m.to]
	for _, l := range m.links {
		if has, err := m.hasName(ctx, m.to, l); err != nil {
			return err
		} else if has {
			continue
		}
		if _, err := sub.Link(ctx, &fop.LinkReq{Req: m.on(m.to), GFID: m.gfid, Parent: l.Parent,
			Name: subvols.HiddenName(m.gfid)}); err != nil && fop.Errno(err) != syscall.EEXIST {
			return err
		}
		if err := m.takeName(ctx, l); err != nil {
			return err
		}
	}
	// Else a loss of power could take the new inode after the old one has gone.
	if _, err := sub.Release(ctx, &fop.ReleaseReq{Req: m.on(m.to), Sync: true}); err != nil {
		return err
	}
	for _, l := range m.links {
		hashed, err := m.d.tree.HashedOf(ctx, &m.own, l.Parent, l.Name)
		if err == nil && hashed != m.to && hashed != m.from {
			err = m.d.vol.PointLinkto(ctx, &m.own, hashed, m.gfid, []fop.Xattr{m.d.vol.LinktoXattr(m.to)})
		}
		if err != nil && !fop.IsGone(err) {
			return err
		}
		if m.locked && hashed != m.from {
			err = m.leaveName(ctx, l)
		} else {
			err = m.standIn(ctx, m.from, m.to, l)
		}
		if err != nil {
			return err
		}
	}
	return m.endArrival(ctx)
}

// undoNode removes the new inode, which has no name that programs see, and takes the marks away.
func (m *migration) undoNode(ctx context.Context) error {
	for _, l := range m.links {
		if _, err := m.d.vol.Subs[m.to].Unlink(ctx, &fop.UnlinkReq{Req: m.on(m.to), Parent: l.Parent,
			Name: subvols.HiddenName(m.gfid), GFID: m.gfid}); err != nil && !fop.IsGone(err) {
			return err
		}
	}
	return m.removeXattrs(ctx, m.from, layout.MigratingXattr, layout.LinktoXattr)
}

// settleNode ends the migration of a file that is marked on the old subvolume. The request that decided may have come
// to some replicas only: they agree first (rebalanced replica 3, seed 66740).
func (m *migration) settleNode(ctx context.Context) error {
	if err := m.decideLinks(ctx, m.to); err != nil {
		return err
	}
	for _, l := range m.links {
		r, err := m.d.vol.Subs[m.to].Lookup(ctx, &fop.LookupReq{Req: m.own, Parent: l.Parent, Name: l.Name})
		if err == nil && r.Iatt.GFID == m.gfid && r.Iatt.Type == m.file.Type {
			return m.finishNode(ctx)
		} else if err != nil && !fop.IsGone(err) {
			return err
		}
	}
	return m.undoNode(ctx)
}
