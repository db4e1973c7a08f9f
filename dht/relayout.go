package dht

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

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

// layoutDomain is the lock domain of changes of a directory's layout, on the first subvolume.
const layoutDomain = "dht.layout.heal"

// FixLayout implements Migrator: it does steps 1 to 3.
func (d *distribute) FixLayout(ctx context.Context, dir fop.GFID) error {
	if d.single() {
		return nil
	}
	own := unnoticed()
	if _, err := d.lookupGFID(ctx, &fop.LookupReq{Req: own, GFID: dir, Want: lookupWant}); err != nil {
		return err
	}
	if !d.allUp() {
		return syscall.ENOTCONN
	}
	if known := d.inodes.get(dir); known != nil {
		if err := d.keepMDS(ctx, own, dir, known); err != nil {
			return err
		}
		want, err := d.wantedLayout(ctx, &own, dir, known)
		if err == nil && d.isFixed(known.layout) && !known.layout.SameRanges(want) {
			err = ErrFixed
		}
		if err != nil || !d.changes(known.layout, want) {
			return err
		}
	}
	err := d.healDirectories(ctx, &own, dir)
	if err == nil {
		err = d.changeLayout(ctx, own, dir)
	}
	if err != nil {
		return fmt.Errorf("the layout of directory %v: %w", dir, err)
	}
	return nil
}

// wantedLayout is the layout that a directory should have, with as much as possible where it is.
func (d *distribute) wantedLayout(ctx context.Context, own *fop.Req, dir fop.GFID, known *knownInode) (layout.Layout,
	error) {
	var stats []*fop.StatfsReply
	if d.weighted {
		// Without one size all would count as equal, and files would go to and fro.
		if stats = d.room(ctx, own); len(stats) < len(d.subs) || slices.Contains(stats, nil) {
			stats = d.askRoom(ctx, own)
		}
		if slices.Contains(stats, nil) {
			return nil, syscall.ENOTCONN
		}
	}
	return known.layout.Moved(d.shares(stats, nil), d.rotation(dir, known.parent, known.name), d.spread), nil
}

// changes reports whether a layout has to be changed.
func (d *distribute) changes(now, want layout.Layout) bool {
	return !now.SameRanges(want) && !d.isFixed(now)
}

// isFixed reports whether a layout stays, since an administrator has made it. Exception: it has a range on a subvolume
// that is being removed. New files would go there, and be lost with it.
func (d *distribute) isFixed(l layout.Layout) bool {
	for i, e := range l {
		if e.InUse() && !d.stays[i] {
			return false
		}
	}
	return l.Fixed()
}

// healDirectories has all copies of the directories in dir under their names. If subvolumes have different directories
// under one name, that of the name's hashed subvolume counts. After a change of the layout that would be another one,
// and the wrong directory could win. Example: while a subvolume was away a directory was renamed, and its old name
// given to a new one (seed 879 of the rebalanced simulation).
func (d *distribute) healDirectories(ctx context.Context, own *fop.Req, dir fop.GFID) error {
	on := make([]map[string]fop.GFID, len(d.subs))
	for _, a := range xlator.Each(len(d.subs), func(i int) (struct{}, error) {
		on[i] = map[string]fop.GFID{}
		return struct{}{}, d.eachEntry(ctx, own, i, dir, func(e *fop.Dirent) {
			if e.Iatt.IsDir() && !hidden(e.Name) {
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
		q := &fop.LookupReq{Req: *own, Parent: dir, Name: name, Want: lookupWant}
		r, err := d.find(ctx, q, operation{})
		if fop.Errno(err) == syscall.ENOENT {
			continue // it was removed
		} else if err != nil {
			return err
		}
		if !r.Iatt.IsDir() {
			continue
		}
		for i, a := range d.lookupOn(ctx, q) {
			if c := d.inodes.get(r.Iatt.GFID); fop.IsGone(a.Err) && c != nil && fop.IsFull(c.why) {
				return fmt.Errorf("%s has no free space or inodes for a copy of %q; delete some of its files: %w",
					d.names[i], name, syscall.EAGAIN)
			}
			if a.Err != nil || a.Reply.Iatt.GFID != r.Iatt.GFID {
				return fmt.Errorf("%q is not the same directory on all subvolumes: %w", name, syscall.EAGAIN)
			}
		}
	}
	return nil
}

// Arrange implements Migrator: it does step 4.
func (d *distribute) Arrange(ctx context.Context, dir fop.GFID) error {
	return d.arrangeUnless(ctx, dir, d.arranged)
}

// Rearrange implements Migrator.
func (d *distribute) Rearrange(ctx context.Context, dir fop.GFID) error {
	return d.arrangeUnless(ctx, dir, func(layout.Layout) bool { return false })
}

// arrangeUnless does step 4, unless done says of the directory's layout that this is not needed.
func (d *distribute) arrangeUnless(ctx context.Context, dir fop.GFID, done func(layout.Layout) bool) error {
	if d.single() || !d.optimize {
		return nil
	}
	own := unnoticed()
	if _, err := d.lookupGFID(ctx, &fop.LookupReq{Req: own, GFID: dir, Want: lookupWant}); err != nil {
		return err
	}
	lay, err := d.layoutOf(ctx, &own, dir)
	if err != nil || done(lay) {
		return err
	}
	if !lay.Whole() || !d.allUp() {
		return syscall.ENOTCONN
	}
	if err := d.arrange(ctx, dir, lay); err != errOthers {
		return err
	}
	return nil
}

// changeLayout does the steps, if the layout is not the new one already.
func (d *distribute) changeLayout(ctx context.Context, own fop.Req, dir fop.GFID) error {
	ctx = context.WithoutCancel(ctx)
	var locks []*nameLock
	defer func() {
		for _, l := range locks {
			l.unlock(ctx)
		}
	}()
	for _, i := range d.inLockOrder() {
		l, err := d.lockName(ctx, &own, i, dir, allNames)
		if err != nil {
			return err
		}
		locks = append(locks, l)
	}
	lock, err := d.lockLayout(ctx, &own, dir)
	if err != nil {
		return err
	}
	defer lock.unlock(ctx)
	held := append(heldOf(locks), &lock.heldLock)
	m, err := d.mergeAgain(ctx, &fop.LookupReq{Req: own, GFID: dir, Want: lookupWant}, -1, dir)
	if err != nil {
		return err
	}
	if len(m.missing)+len(m.down)+len(m.foreign) > 0 {
		return syscall.ENOTCONN // a lookup makes missing copies
	}
	if len(m.bare) > 0 { // with a range it would pass for whole
		return fmt.Errorf("cannot set the attributes of its copy on %s; an xattr may be too large for that disk: %w",
			d.names[m.bare[0]], syscall.EAGAIN)
	}
	known := d.inodes.get(dir)
	if known == nil {
		return syscall.ESTALE
	}
	now := *known
	now.layout = m.layout
	want, err := d.wantedLayout(ctx, &own, dir, &now)
	if err != nil || !d.changes(m.layout, want) {
		return err
	}
	for _, step := range []layout.Layout{m.layout.Common(want), want} {
		err := d.writeLayout(ctx, own, held, dir, step)
		if err == nil { // else a subvolume could get its old range back, and say that files which have left are missing
			err = d.makeDurableOn(ctx, &own, d.inLockOrder(), dir)
		}
		if err != nil {
			d.outdate(dir)
			return err
		}
	}
	now.layout, now.outdated, now.ups = want, false, d.ups.Load()
	d.inodes.set(dir, &now)
	return d.keepTimes(ctx, own, dir)
}

// keepTimes gives a directory's times to a copy that stays, if some subvolume leaves. Its copy may be the only one that
// has seen the last change of a name.
func (d *distribute) keepTimes(ctx context.Context, own fop.Req, dir fop.GFID) error {
	if !slices.Contains(d.stays, false) {
		return nil
	}
	got, stays := d.lookupOn(ctx, &fop.LookupReq{Req: own, GFID: dir, Want: lookupWant}), slices.Index(d.stays, true)
	if got[stays].Err != nil {
		return got[stays].Err
	}
	a := &d.merge(got, stays).reply.Iatt
	if a.Mtime == got[stays].Reply.Iatt.Mtime {
		return nil
	}
	own = ownRequest(&own)
	own.Caller.Time = a.Ctime
	// A program may change a name meanwhile. Its time would be lost, on some replicas or on all.
	_, err := d.subs[stays].Setattr(ctx, &fop.SetattrReq{Req: own, GFID: dir, Valid: fop.SetMtime | fop.OnlyLater,
		Mtime: a.Mtime})
	return err
}

// keepMDS gives a directory's mds xattr to a copy that stays, if it is on one that leaves. Clients forget that
// subvolume one after the other. One that still knows it would believe its copy, and undo the others' chmod.
//
// EAGAIN: the copies differ, and the xattr still has to say which one is right. A drain that went on could end so.
func (d *distribute) keepMDS(ctx context.Context, own fop.Req, dir fop.GFID, known *knownInode) error {
	if !known.isDir() || d.stays[known.mds] {
		return nil
	}
	unlock, err := d.lockAttributes(ctx, &own, dir)
	if err != nil {
		return err
	}
	defer unlock()
	m, err := d.mergeAgain(ctx, &fop.LookupReq{Req: own, GFID: dir, Want: lookupWant}, -1, dir)
	switch {
	case err != nil || len(m.marks.on) == 0:
		return err
	case len(m.down) > 0:
		return syscall.ENOTCONN
	case m.marks.behind || m.uneven || len(m.toMake) > 0:
		return fmt.Errorf("its copies differ in owner, mode or xattrs, or one is missing; a brick may be full, or an "+
			"xattr too large for its disk: %w", syscall.EAGAIN)
	}
	_, err = d.subs[slices.Index(d.stays, true)].Setxattr(ctx, &fop.SetxattrReq{Req: own, GFID: dir, Internal: true,
		Flags: unix.XATTR_CREATE, Xattrs: []fop.Xattr{{Name: layout.MDSXattr, Value: make([]byte, 4)}}})
	if err != nil && fop.Errno(err) != syscall.EEXIST {
		return err
	}
	for _, i := range m.marks.on {
		if d.stays[i] {
			continue
		}
		_, err := d.subs[i].Removexattr(ctx, &fop.RemovexattrReq{Req: own, GFID: dir, Internal: true,
			Names: []string{layout.MDSXattr}})
		if err != nil {
			return err
		}
	}
	return nil
}

// inLockOrder lists the subvolumes in the order in which several names are locked.
func (d *distribute) inLockOrder() []int {
	order := make([]int, len(d.subs))
	for i := range order {
		order[i] = i
	}
	slices.SortFunc(order, func(a, b int) int {
		if d.names[a] < d.names[b] {
			return -1
		}
		return 1
	})
	return order
}

// lockLayoutToHeal is lockLayout for a lookup. It may hold a lock on a name, for which changeLayout waits. EAGAIN: the
// layout is being changed for long.
func (d *distribute) lockLayoutToHeal(ctx context.Context, q *fop.Req, dir fop.GFID) (*inodeLock, error) {
	wait, cancel := context.WithTimeout(ctx, healPatience)
	defer cancel()
	l, err := d.lockLayout(wait, q, dir)
	if err != nil && ctx.Err() == nil && wait.Err() != nil {
		return nil, syscall.EAGAIN
	}
	return l, err
}

// lockLayout keeps other clients from changing a directory's layout.
func (d *distribute) lockLayout(ctx context.Context, q *fop.Req, dir fop.GFID) (*inodeLock, error) {
	return d.lockInode(ctx, 0, q.Caller, dir, layoutDomain, fop.LockWait, fop.LkWrite)
}
