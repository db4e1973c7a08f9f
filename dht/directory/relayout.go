package directory

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// Distrust has clients look for names of directory g on all subvolumes, until it is arranged again. The caller keeps
// other clients from doing that (BeginMoves).
func (t *Tree) Distrust(ctx context.Context, g fop.GFID) error {
	q := subvols.Unnoticed()
	lock, err := t.LockLayout(ctx, &q, g)
	if err != nil {
		return err
	}
	defer lock.Unlock(ctx)
	m, err := t.MergeAgain(ctx, &fop.LookupReq{Req: q, GFID: g, Want: subvols.LookupWant}, -1, g)
	if err != nil || !slices.ContainsFunc(m.Layout, func(e layout.Entry) bool { return e.Commit != layout.NoCommit }) {
		return err
	}
	defer t.Outdate(g)
	return t.writeLayout(ctx, q, subvols.HeldLocks{&lock.HeldLock}, g, m.Layout.WithCommit(layout.NoCommit))
}

// NoteArranged writes a commit hash into a directory's layout, if that still has the ranges of lay.
func (t *Tree) NoteArranged(ctx context.Context, q fop.Req, held subvols.HeldLocks, g fop.GFID, lay layout.Layout,
	commit uint32) error {
	now := lay.WithCommit(commit)
	lock, err := t.LockLayout(ctx, &q, g)
	if err != nil {
		return err
	}
	defer lock.Unlock(ctx)
	// Another client may have changed the layout. Its ranges would be taken back.
	m, err := t.MergeAgain(ctx, &fop.LookupReq{Req: q, GFID: g, Want: subvols.LookupWant}, -1, g)
	if err != nil {
		return err
	} else if !m.Layout.SameRanges(lay) {
		t.Outdate(g)
		return syscall.EAGAIN
	}
	if err := t.writeLayout(ctx, q, append(held, &lock.HeldLock), g, now); err != nil {
		return err
	}
	if c := t.vol.Inodes.Get(g); c != nil && slices.Equal(c.Layout, lay) {
		known := *c
		known.Layout = now
		t.vol.Inodes.Set(g, &known)
	}
	return nil
}

// ErrFixed is the error of FixLayout for a directory whose layout should be another one, and was set by hand.
var ErrFixed = errors.New("its hash ranges were set manually with setfattr and are left unchanged")

// A directory's layout changes while programs make names in it:
//
//  1. All names of the directory are locked on all subvolumes. So no operation that relies on its lock goes on. The
//     layout is locked, too, against clients that fill holes.
//  2. Ranges shrink: each subvolume keeps what it has in the old layout and in the new one. From now on it refuses
//     names that belong elsewhere, whatever clients believe (package guard).
//  3. Ranges grow to those of the new layout.
//  4. Names get linkto files on their new subvolumes (arrange).
//
// Until step 4 is done the layout has no commit hash, and names are looked for on all subvolumes. Crash points: after
// step 2 a lookup fills the holes; after step 3 the next look at the directory does step 4.

// LayoutDomain is the lock domain of changes of a directory's layout, on the first subvolume.
const LayoutDomain = "dht.layout.heal"

// FixLayout implements Migrator: it does steps 1 to 3.
func (t *Tree) FixLayout(ctx context.Context, dir fop.GFID) error {
	if t.vol.Single() {
		return nil
	}
	own := subvols.Unnoticed()
	if _, err := t.lookupGFID(ctx, &fop.LookupReq{Req: own, GFID: dir, Want: subvols.LookupWant}); err != nil {
		return err
	}
	if !t.vol.AllUp() {
		return syscall.ENOTCONN
	}
	if known := t.vol.Inodes.Get(dir); known != nil {
		if err := t.keepMDS(ctx, own, dir, known); err != nil {
			return err
		}
		want, err := t.WantedLayout(ctx, &own, dir, known)
		if err == nil && t.isFixed(known.Layout) && !known.Layout.SameRanges(want) {
			err = ErrFixed
		}
		if err != nil || !t.Changes(known.Layout, want) {
			return err
		}
	}
	err := t.healDirectories(ctx, &own, dir)
	if err == nil {
		err = t.changeLayout(ctx, own, dir)
	}
	if err != nil {
		return fmt.Errorf("the layout of directory %v: %w", dir, err)
	}
	return nil
}

// WantedLayout is the layout that a directory should have, with as much as possible where it is.
func (t *Tree) WantedLayout(ctx context.Context, own *fop.Req, dir fop.GFID, known *subvols.Inode) (layout.Layout,
	error) {
	var stats []*fop.StatfsReply
	if t.weighted {
		// Without one size all would count as equal, and files would go to and fro.
		if stats = t.vol.Room(ctx, own); len(stats) < len(t.vol.Subs) || slices.Contains(stats, nil) {
			stats = t.vol.AskRoom(ctx, own)
		}
		if slices.Contains(stats, nil) {
			return nil, syscall.ENOTCONN
		}
	}
	return known.Layout.Moved(t.shares(stats, nil), t.rotation(dir, known.Parent, known.Name), t.spread), nil
}

// Changes reports whether a layout has to be changed.
func (t *Tree) Changes(now, want layout.Layout) bool {
	return !now.SameRanges(want) && !t.isFixed(now)
}

// isFixed reports whether a layout stays, since an administrator has made it. Exception: it has a range on a subvolume
// that is being removed. New files would go there, and be lost with it.
func (t *Tree) isFixed(l layout.Layout) bool {
	for i, e := range l {
		if e.InUse() && !t.vol.Stays[i] {
			return false
		}
	}
	return l.Fixed()
}

// healDirectories has all copies of the directories in dir under their names. If subvolumes have different directories
// under one name, that of the name's hashed subvolume counts. After a change of the layout that would be another one,
// and the wrong directory could win. Example: while a subvolume was away a directory was renamed, and its old name
// given to a new one (seed 879 of the rebalanced simulation).
func (t *Tree) healDirectories(ctx context.Context, own *fop.Req, dir fop.GFID) error {
	on := make([]map[string]fop.GFID, len(t.vol.Subs))
	for _, a := range xlator.Each(len(t.vol.Subs), func(i int) (struct{}, error) {
		on[i] = map[string]fop.GFID{}
		return struct{}{}, t.vol.EachEntry(ctx, own, i, dir, func(e *fop.Dirent) {
			if e.Iatt.IsDir() && !subvols.Hidden(e.Name) {
				on[i][e.Name] = e.Iatt.GFID
			}
		})
	}) {
		if a.Err != nil {
			return a.Err
		}
	}
	uneven := map[string]struct{}{}
	for _, dirs := range on {
		for name, g := range dirs {
			if slices.ContainsFunc(on, func(o map[string]fop.GFID) bool { return o[name] != g }) {
				uneven[name] = struct{}{}
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(uneven)) {
		q := &fop.LookupReq{Req: *own, Parent: dir, Name: name, Want: subvols.LookupWant}
		r, err := t.lookup(ctx, q, subvols.Operation{})
		if e := fop.Errno(err); e == syscall.ENOENT || e == syscall.ENOTDIR {
			continue // it was removed
		} else if err != nil {
			return err
		}
		if !r.Iatt.IsDir() {
			continue
		}
		for i, a := range t.vol.LookupAll(ctx, q) {
			if c := t.vol.Inodes.Get(r.Iatt.GFID); fop.IsGone(a.Err) && c != nil && fop.IsFull(c.Why) {
				return fmt.Errorf("%s has no free space or inodes for a copy of %q; delete some of its files: %w",
					t.vol.Names[i], name, syscall.EAGAIN)
			}
			if a.Err != nil || a.Reply.Iatt.GFID != r.Iatt.GFID {
				return fmt.Errorf("%q is not the same directory on all subvolumes: %w", name, syscall.EAGAIN)
			}
		}
	}
	return nil
}

// changeLayout does the steps, if the layout is not the new one already.
func (t *Tree) changeLayout(ctx context.Context, own fop.Req, dir fop.GFID) error {
	ctx = context.WithoutCancel(ctx)
	var locks []*subvols.NameLock
	defer func() {
		for _, l := range locks {
			l.Unlock(ctx)
		}
	}()
	for _, i := range t.vol.InLockOrder() {
		l, err := t.vol.LockName(ctx, &own, i, dir, subvols.AllNames)
		if err != nil {
			return err
		}
		locks = append(locks, l)
	}
	lock, err := t.LockLayout(ctx, &own, dir)
	if err != nil {
		return err
	}
	defer lock.Unlock(ctx)
	held := append(subvols.HeldOf(locks), &lock.HeldLock)
	m, err := t.MergeAgain(ctx, &fop.LookupReq{Req: own, GFID: dir, Want: subvols.LookupWant}, -1, dir)
	if err != nil {
		return err
	}
	if len(m.missing)+len(m.Down)+len(m.foreign) > 0 {
		return syscall.ENOTCONN // a lookup makes missing copies
	}
	if len(m.bare) > 0 { // with a range it would pass for whole
		return fmt.Errorf("cannot set the attributes of its copy on %s; an xattr may be too large for that disk: %w",
			t.vol.Names[m.bare[0]], syscall.EAGAIN)
	}
	known := t.vol.Inodes.Get(dir)
	if known == nil {
		return syscall.ESTALE
	}
	now := *known
	now.Layout = m.Layout
	want, err := t.WantedLayout(ctx, &own, dir, &now)
	if err != nil || !t.Changes(m.Layout, want) {
		return err
	}
	for _, step := range []layout.Layout{m.Layout.Common(want), want} {
		err := t.writeLayout(ctx, own, held, dir, step)
		if err == nil { // else a subvolume could get its old range back, and say that files which have left are missing
			err = t.vol.MakeDurableOn(ctx, &own, t.vol.InLockOrder(), dir)
		}
		if err != nil {
			t.Outdate(dir)
			return err
		}
	}
	now.Layout, now.Outdated, now.Ups = want, false, t.vol.Ups.Load()
	t.vol.Inodes.Set(dir, &now)
	return t.KeepTimes(ctx, own, dir)
}

// KeepTimes gives a directory's times to a copy that stays, if some subvolume leaves. Its copy may be the only one that
// has seen the last change of a name.
func (t *Tree) KeepTimes(ctx context.Context, own fop.Req, dir fop.GFID) error {
	if !slices.Contains(t.vol.Stays, false) {
		return nil
	}
	got, stays := t.vol.LookupAll(ctx, &fop.LookupReq{Req: own, GFID: dir, Want: subvols.LookupWant}),
		slices.Index(t.vol.Stays, true)
	if got[stays].Err != nil {
		return got[stays].Err
	}
	a := &t.Merge(got, stays).reply.Iatt
	if a.Mtime == got[stays].Reply.Iatt.Mtime {
		return nil
	}
	own = subvols.OwnRequest(&own)
	own.Caller.Time = a.Ctime
	// A program may change a name meanwhile. Its time would be lost, on some replicas or on all.
	_, err := t.vol.Subs[stays].Setattr(ctx, &fop.SetattrReq{Req: own, GFID: dir, Valid: fop.SetMtime | fop.OnlyLater,
		Mtime: a.Mtime})
	return err
}

// keepMDS gives a directory's mds xattr to a copy that stays, if it is on one that leaves. Clients forget that
// subvolume one after the other. One that still knows it would believe its copy, and undo the others' chmod.
//
// EAGAIN: the copies differ, and the xattr still has to say which one is right. A drain that went on could end so.
func (t *Tree) keepMDS(ctx context.Context, own fop.Req, dir fop.GFID, known *subvols.Inode) error {
	if !known.IsDir() || t.vol.Stays[known.MDS] {
		return nil
	}
	unlock, err := t.lockAttributes(ctx, &own, dir)
	if err != nil {
		return err
	}
	defer unlock()
	m, err := t.MergeAgain(ctx, &fop.LookupReq{Req: own, GFID: dir, Want: subvols.LookupWant}, -1, dir)
	switch {
	case err != nil || len(m.marks.on) == 0:
		return err
	case len(m.Down) > 0:
		return syscall.ENOTCONN
	case m.marks.behind || m.uneven || len(m.toMake) > 0:
		return fmt.Errorf("its copies differ in owner, mode or xattrs, or one is missing; a brick may be full, or an "+
			"xattr too large for its disk: %w", syscall.EAGAIN)
	}
	_, err = t.vol.Subs[slices.Index(t.vol.Stays, true)].Setxattr(ctx,
		&fop.SetxattrReq{Req: own, GFID: dir, Internal: true,
			Flags: unix.XATTR_CREATE, Xattrs: []fop.Xattr{{Name: layout.MDSXattr, Value: make([]byte, 4)}}})
	if err != nil && fop.Errno(err) != syscall.EEXIST {
		return err
	}
	for _, i := range m.marks.on {
		if t.vol.Stays[i] {
			continue
		}
		_, err := t.vol.Subs[i].Removexattr(ctx, &fop.RemovexattrReq{Req: own, GFID: dir, Internal: true,
			Names: []string{layout.MDSXattr}})
		if err != nil {
			return err
		}
	}
	return nil
}

// lockLayoutToHeal is LockLayout for a lookup. It may hold a lock on a name, for which changeLayout waits. EAGAIN: the
// layout is being changed for long.
func (t *Tree) lockLayoutToHeal(ctx context.Context, q *fop.Req, dir fop.GFID) (*subvols.InodeLock, error) {
	wait, cancel := context.WithTimeout(ctx, subvols.HealPatience)
	defer cancel()
	l, err := t.LockLayout(wait, q, dir)
	if err != nil && ctx.Err() == nil && wait.Err() != nil {
		return nil, syscall.EAGAIN
	}
	return l, err
}

// LockLayout keeps other clients from changing a directory's layout.
func (t *Tree) LockLayout(ctx context.Context, q *fop.Req, dir fop.GFID) (*subvols.InodeLock, error) {
	return t.vol.LockInode(ctx, 0, q.Caller, dir, LayoutDomain, fop.LockWait, fop.LkWrite)
}
