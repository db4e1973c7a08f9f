package directory

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"syscall"

	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
)

// ErrFixed is returned by FixLayout for a layout that is unbalanced but was set by hand.
var ErrFixed = errors.New("its hash ranges were set manually with setfattr and are left unchanged")

// ErrNoCopy comes with EAGAIN when a layout cannot change until a subvolume has room for a copy of a directory.
var ErrNoCopy = errors.New("has no free space or inodes for a copy")

// A layout changes in four steps, while applications use the directory:
//
//  1. All names are locked on all subvolumes, and so is the layout.
//  2. Each range shrinks to what the old and the new layout have in common, gets the next version and loses its commit
//     hash. Bricks now refuse requests based on the old layout (package guard).
//  3. The ranges grow to their new size.
//  4. The directory is arranged (package locate).
//
// After a crash, the next lookup fills any holes and does step 4.

// LayoutDomain is the lock domain for layout changes, which lock the copy on the first subvolume.
const LayoutDomain = "dht.layout.heal"

// FixLayout gives a directory the layout of WantedLayout (steps 1 to 3).
func (t *Tree) FixLayout(ctx context.Context, dir fop.GFID) error {
	if t.vol.Single() {
		return nil
	}
	own := subvols.Unnoticed()
	known, err := t.learn(ctx, &own, dir)
	if err != nil || !t.vol.AllUp() {
		return cmp.Or[error](err, syscall.ENOTCONN)
	}
	// Clients forget a removed subvolume one by one. If it had the primary copy, the last would undo the others'
	// changes.
	if !t.vol.Stays[known.MDS] {
		if err := cmp.Or(known.Why, t.reconcile(ctx, &own, dir)); fop.IsDown(err) || fop.IsGone(err) {
			return err
		} else if err != nil {
			return fmt.Errorf("its copies differ in owner, mode or xattrs, or one is missing; a brick may be full, "+
				"or an xattr too large for its disk: %w", syscall.EAGAIN)
		}
	}
	want, err := t.WantedLayout(ctx, &own, dir, known, nil)
	if err == nil && t.isFixed(known.Layout) && !known.Layout.SameRanges(want) {
		err = ErrFixed
	}
	if err == nil && t.Home(dir, want) >= 0 && !t.Changes(known.Layout, want) {
		return t.KeepTimes(ctx, own, dir) // its last file may have been made on a leaving subvolume
	} else if err != nil || !t.Changes(known.Layout, want) {
		return err
	}
	if err = t.healDirectories(ctx, &own, dir, nil); err == nil {
		err = t.changeLayout(ctx, own, dir, t.balanced(ctx, &own, dir, nil))
	}
	if err != nil {
		return fmt.Errorf("the layout of directory %v: %w", dir, err)
	}
	return nil
}

// Relieve answers ENOSPC for a new name. If the name's hashed subvolume is short of inodes, it takes the directory's
// range away from there, and reports true. No file moves; the next rebalance gives the range back.
func (t *Tree) Relieve(ctx context.Context, dir fop.GFID, name string) bool {
	own := subvols.Unnoticed()
	hashed, err := t.HashedOf(ctx, &own, dir, name)
	if err != nil || !t.vol.AllUp() {
		return false
	}
	able := t.vol.WithInodes(t.vol.AskSpace(ctx, &own), t.vol.Stays)
	if able[hashed] || !t.vol.Stays[hashed] {
		return false
	}
	defer t.Outdate(dir) // another client may have been first
	return t.healDirectories(ctx, &own, dir, able) == nil &&
		t.changeLayout(ctx, own, dir, t.balanced(ctx, &own, dir, able)) == nil
}

// WantedLayout returns the balanced layout for a directory that moves the fewest names. If able is not nil, only those
// subvolumes get a range. A narrow directory stays as it is if its subvolume may have one; see Rehome and Widen.
func (t *Tree) WantedLayout(ctx context.Context, own *fop.Req, dir fop.GFID, known *subvols.Inode,
	able []bool) (layout.Layout, error) {
	if home := t.Home(dir, known.Layout); home >= 0 && t.vol.Stays[home] && (able == nil || able[home]) {
		return known.Layout, nil
	}
	shares, err := t.Shares(ctx, own, able)
	if err != nil {
		return nil, err
	}
	return known.Layout.Moved(shares, t.rotation(dir, known.Parent, known.Name), t.spread), nil
}

// Shares describes the subvolumes for a change of layout. able is as for WantedLayout.
func (t *Tree) Shares(ctx context.Context, own *fop.Req, able []bool) ([]layout.Share, error) {
	var stats []*fop.StatfsReply
	if t.weighted {
		// With one size missing all would count as equal, and files would move back and forth.
		if stats = t.vol.Space(ctx, own); len(stats) < len(t.vol.Subs) || slices.Contains(stats, nil) {
			stats = t.vol.AskSpace(ctx, own)
		}
		if slices.Contains(stats, nil) {
			return nil, syscall.ENOTCONN
		}
	}
	return t.shares(stats, able), nil
}

// A wish returns the layout that a directory is to get. It is called with the layout locked.
type wish func(now *subvols.Inode) (layout.Layout, error)

// balanced wishes for WantedLayout.
func (t *Tree) balanced(ctx context.Context, own *fop.Req, dir fop.GFID, able []bool) wish {
	return func(now *subvols.Inode) (layout.Layout, error) { return t.WantedLayout(ctx, own, dir, now, able) }
}

// Changes reports whether a layout has to be changed.
func (t *Tree) Changes(now, want layout.Layout) bool {
	return !now.SameRanges(want) && !t.isFixed(now)
}

// isFixed reports whether a layout is kept because an administrator set it. A range on a leaving subvolume overrides
// that, since new files there would be lost.
func (t *Tree) isFixed(l layout.Layout) bool {
	for i, e := range l {
		if e.InUse() && !t.vol.Stays[i] {
			return false
		}
	}
	return l.Fixed()
}

// healDirectories distributes dir, and heals those of its subdirectories whose copies differ. Healing trusts a name's
// hashed subvolume, so it has to happen before that changes. able is as for WantedLayout; the other subvolumes may go
// without copies.
func (t *Tree) healDirectories(ctx context.Context, own *fop.Req, dir fop.GFID, able []bool) error {
	if err := t.Distribute(ctx, dir); err != nil {
		return err
	}
	on := make([]map[string]fop.GFID, len(t.vol.Subs))
	if err := subvols.OnEach(t.vol.InLockOrder(), func(i int) error {
		on[i] = map[string]fop.GFID{}
		err := t.vol.EachEntry(ctx, own, i, dir, func(e *fop.Dirent) {
			if e.Iatt.IsDir() && !subvols.Hidden(e.Name) && !IsMarked(e) { // arranging distributes those that it must
				on[i][e.Name] = e.Iatt.GFID
			}
		})
		return cmp.Or(t.lacksRoom(i, dir, "it", err), err)
	}); err != nil {
		return err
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
		if e := fop.Errno(err); e == syscall.ENOENT || e == syscall.ENOTDIR || e == syscall.EREMCHG {
			continue // it was removed
		} else if err != nil {
			return err
		}
		for i, a := range t.vol.LookupAll(ctx, q) {
			if fop.IsGone(a.Err) && able != nil && !able[i] {
				continue
			}
			if err := t.lacksRoom(i, r.Iatt.GFID, strconv.Quote(name), a.Err); err != nil {
				return err
			}
			if a.Err != nil || a.Reply.Iatt.GFID != r.Iatt.GFID {
				return fmt.Errorf("%q is not the same directory on all subvolumes: %w", name, syscall.EAGAIN)
			}
		}
	}
	return nil
}

// lacksRoom returns ErrNoCopy if subvolume i has answered err about dir because it is too full for a copy, or else nil.
func (t *Tree) lacksRoom(i int, dir fop.GFID, called string, err error) error {
	if c := t.vol.Inodes.Get(dir); !fop.IsGone(err) || c == nil || !fop.IsFull(c.Why) {
		return nil
	}
	return fmt.Errorf("%s %w of %s; delete some of its files: %w", t.vol.Names[i], ErrNoCopy, called, syscall.EAGAIN)
}

// changeLayout does steps 1 to 3, unless another client already has.
func (t *Tree) changeLayout(ctx context.Context, own fop.Req, dir fop.GFID, wanted wish) error {
	defer t.Owner.BeginRelayout(ctx, dir)()
	ctx = context.WithoutCancel(ctx)
	var locks subvols.NameLocks
	defer func() { locks.Unlock(ctx) }()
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
	m, err := t.ReadCopies(ctx, &own, dir)
	if err != nil {
		return err
	}
	if len(m.copies) < len(t.vol.Subs) {
		return syscall.ENOTCONN // a lookup makes missing copies
	}
	if len(m.bare) > 0 { // with a range it would count as reconciled
		return fmt.Errorf("cannot set the attributes of its copy on %s; an xattr may be too large for that disk: %w",
			t.vol.Names[m.bare[0]], syscall.EAGAIN)
	}
	known := t.vol.Inodes.Get(dir)
	if known == nil {
		return syscall.ESTALE
	}
	now := *known
	now.Layout = m.Layout
	want, err := wanted(&now)
	if err != nil || !t.Changes(m.Layout, want) {
		return err
	}
	want = want.After(m.Layout)
	for _, step := range []layout.Layout{m.Layout.Common(want).After(m.Layout), want} {
		err := t.writeLayout(ctx, own, held, dir, step)
		if err == nil { // a power loss must not bring an old range back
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

// KeepTimes gives a directory's mtime to a copy that stays, because a leaving copy may be the only one that has it.
func (t *Tree) KeepTimes(ctx context.Context, own fop.Req, dir fop.GFID) error {
	if !slices.Contains(t.vol.Stays, false) || t.SoleOn(dir) >= 0 {
		return nil
	}
	got, stays := t.vol.LookupAll(ctx, &fop.LookupReq{Req: own, GFID: dir, Want: subvols.LookupWant}),
		slices.Index(t.vol.Stays, true)
	if got[stays].Err != nil {
		return got[stays].Err
	}
	a := &t.merge(got, stays).Reply.Iatt
	if a.Mtime == got[stays].Reply.Iatt.Mtime {
		return nil
	}
	own = subvols.OwnRequest(&own)
	own.Caller.Time = a.Ctime
	// OnlyLater protects the time of a concurrent change.
	_, err := t.vol.Subs[stays].Setattr(ctx, &fop.SetattrReq{Req: own, GFID: dir, Valid: fop.SetMtime | fop.OnlyLater,
		Mtime: a.Mtime})
	return err
}

// LockLayout keeps other clients from changing a directory's layout.
func (t *Tree) LockLayout(ctx context.Context, q *fop.Req, dir fop.GFID) (*subvols.InodeLock, error) {
	return t.vol.LockInode(ctx, 0, q.Caller, dir, LayoutDomain, fop.LockWait, fop.LkWrite)
}

// writeLayout gives each copy of directory g its range, provided that the locks are still held. The version is written
// first, so that a crash cannot leave a new range with an old version.
func (t *Tree) writeLayout(ctx context.Context, own fop.Req, held subvols.HeldLocks, g fop.GFID,
	lay layout.Layout) error {
	if err := held.Check(); err != nil {
		return err
	}
	return subvols.OnEach(t.vol.WithCopies(), func(i int) error {
		xs := []fop.Xattr{layout.Version(layout.VersionXattr, lay[i].Version),
			{Name: layout.Xattr, Value: lay[i].Bytes()}}
		_, err := t.vol.Subs[i].Setxattr(ctx, &fop.SetxattrReq{Req: held.Bind(own, i), GFID: g, Internal: true,
			Xattrs: xs, Frozen: []fop.Link{{Parent: g}}})
		return err
	})
}

// Distrust makes clients search all subvolumes for the names in directory g, until it is arranged again. The caller
// prevents that for as long as it needs to (BeginMoves).
func (t *Tree) Distrust(ctx context.Context, g fop.GFID) error {
	q := subvols.Unnoticed()
	lock, err := t.LockLayout(ctx, &q, g)
	if err != nil {
		return err
	}
	defer lock.Unlock(ctx)
	m, err := t.ReadCopies(ctx, &q, g)
	if err != nil || len(m.Down) > 0 {
		return cmp.Or[error](err, syscall.ENOTCONN)
	}
	defer t.Outdate(g)
	return t.writeLayout(ctx, q, subvols.HeldLocks{&lock.HeldLock}, g,
		m.Layout.WithCommit(layout.NoCommit).After(m.Layout))
}

// NoteArranged stamps a directory's layout with a commit hash. It returns EAGAIN if the layout is no longer lay.
func (t *Tree) NoteArranged(ctx context.Context, q fop.Req, held subvols.HeldLocks, g fop.GFID, lay layout.Layout,
	commit uint32) error {
	now := lay.WithCommit(commit)
	lock, err := t.LockLayout(ctx, &q, g)
	if err != nil {
		return err
	}
	defer lock.Unlock(ctx)
	m, err := t.ReadCopies(ctx, &q, g)
	if err != nil {
		return err
	} else if !slices.Equal(m.Layout.WithCommit(commit), now) {
		t.Outdate(g)
		return syscall.EAGAIN
	}
	if err := t.writeLayout(ctx, q, append(held, &lock.HeldLock), g, now); err != nil {
		return err
	}
	t.update(g, func(c *subvols.Inode) { c.Layout = now })
	return nil
}
