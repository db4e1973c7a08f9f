package directory

import (
	"cmp"
	"context"
	"encoding/binary"
	"reflect"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/internal/assert"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A directory's owner, mode and xattrs are replicated from a primary copy, the one with layout.MDSXattr. Every change
// goes there first, and is refused while that copy is offline, as in GlusterFS. So the primary is always right, and no
// clock is needed to order changes.
//
// When a copy misses a change, the others raise their version (layout.AttrVersionXattr), and the primary's MDSXattr
// goes negative, which tells GlusterFS the same. While the primary is offline, the highest version is served.

// MdsOf returns the value of layout.MDSXattr, and whether it is present.
func MdsOf(xs []fop.Xattr) (count int32, ok bool) {
	v, _ := fop.XattrOf(xs, layout.MDSXattr)
	if len(v) != 4 {
		return 0, false
	}
	return int32(binary.BigEndian.Uint32(v)), true
}

func mdsXattr(count int32) fop.Xattr {
	return fop.Xattr{Name: layout.MDSXattr, Value: binary.BigEndian.AppendUint32(nil, uint32(count))}
}

// OnCopy calls do for the copy with the right attributes or, if that is offline or missing, for another one.
func OnCopy[R any](t *Tree, c *subvols.Inode, do func(i int) (R, error)) (r R, at int, err error) {
	if r, err = do(c.MDS); !fop.IsDown(err) && !fop.IsGone(err) {
		return r, c.MDS, err
	}
	for i := range t.vol.Except(c.MDS) {
		if o, e := do(i); fop.IsDown(e) {
			err = e
		} else if !fop.IsGone(e) {
			return o, i, e
		}
	}
	return r, c.MDS, err
}

// Change calls do for each copy of directory g, with the header for it. It returns ENOTCONN if the primary is offline.
// A change of times only needs no primary, because a directory shows the latest times of any copy.
func Change[R any](ctx context.Context, t *Tree, q *fop.Req, g fop.GFID, timesOnly bool,
	do func(i int, h fop.Req) (R, error)) (r R, err error) {
	for try := range subvols.SettleTries {
		if sub := t.SoleOn(g); sub >= 0 {
			h := *q
			h.Hash = fop.IfSole()
			if r, err = do(sub, h); !fop.IsMoved(err) {
				return r, err
			}
			t.DoubtLayout(ctx, try, g)
		}
		c, err := t.learn(ctx, q, g) // the primary may have moved
		if err != nil {
			return r, err
		} else if c.Layout.Sole() < 0 {
			return changeCopies(ctx, t, q, g, c, timesOnly, func(i int) (R, error) { return do(i, *q) })
		}
	}
	return r, syscall.ENOTCONN
}

// changeCopies is Change for the distributed directory c: first the primary copy, and then the others in parallel.
func changeCopies[R any](ctx context.Context, t *Tree, q *fop.Req, g fop.GFID, c *subvols.Inode, timesOnly bool,
	do func(i int) (R, error)) (r R, err error) {
	first := c.MDS
	switch {
	case timesOnly:
		r, first, err = OnCopy(t, c, do)
	case c.PrimaryOffline:
		assert.Reached("primary-copy-offline")
		err = syscall.ENOTCONN
	default:
		r, err = do(first)
	}
	if err != nil {
		return r, err
	}
	apply := func(i int) error {
		_, err := do(i)
		if e := fop.Errno(err); e == syscall.ENODATA || e == syscall.EEXIST { // a reconciliation was faster
			return nil
		}
		return err
	}
	var changed []int
	for i, a := range xlator.EachOf(len(t.vol.Subs), t.vol.Except(first),
		func(i int) (any, error) { return nil, apply(i) }) {
		if a.Err == nil {
			changed = append(changed, i)
		}
	}
	if timesOnly || len(changed) == len(t.vol.Subs) {
		return r, nil
	}
	return r, t.recordMiss(context.WithoutCancel(ctx), q, g, first, changed, apply)
}

// recordMiss raises the version of the copies that got a change which others missed.
func (t *Tree) recordMiss(ctx context.Context, q *fop.Req, g fop.GFID, first int, changed []int,
	apply func(int) error) error {
	locks, err := subvols.WhileBusy(func() (subvols.NameLocks, error) { return t.lockAttributes(ctx, q, g) })
	if err != nil {
		return err
	}
	defer locks.Unlock(ctx)
	m, err := t.ReadCopies(ctx, q, g)
	switch {
	case err != nil:
	case m.primaryOffline:
		err = syscall.ENOTCONN
	case !slices.Equal(m.primaries, []int{first}): // the change may have been reconciled away meanwhile
		err = apply(m.primary)
	}
	if err != nil {
		return err
	}
	version := layout.Version(layout.AttrVersionXattr, m.version+1)
	if err := t.setXattrs(ctx, m.primary, g, version, mdsXattr(-1)); err != nil {
		return err
	}
	// A copy whose version stays behind is merely reconciled once too often.
	changed = slices.DeleteFunc(changed, func(i int) bool { return i == m.primary })
	subvols.OnEach(changed, func(i int) error { return t.setXattrs(ctx, i, g, version) })
	return nil
}

// setXattrs sets internal xattrs on one copy, without changing its times.
func (t *Tree) setXattrs(ctx context.Context, sub int, g fop.GFID, xs ...fop.Xattr) error {
	_, err := t.vol.Subs[sub].Setxattr(ctx, &fop.SetxattrReq{Req: subvols.Unnoticed(), GFID: g, Internal: true,
		Xattrs: xs})
	return err
}

// lockAttributes serialises reconciliations and version changes. It locks a reserved name on every reachable
// subvolume, because different clients may reach different ones.
func (t *Tree) lockAttributes(ctx context.Context, q *fop.Req, g fop.GFID) (locks subvols.NameLocks, err error) {
	for _, i := range t.vol.InLockOrder() {
		var l *subvols.NameLock
		if l, err = t.vol.LockNameToHeal(ctx, q, i, g, subvols.HiddenPrefix+"attributes"); err == nil {
			locks = append(locks, l)
		} else if !fop.IsDown(err) && !fop.IsGone(err) {
			locks.Unlock(ctx)
			return nil, err
		}
	}
	if len(locks) == 0 {
		return nil, err
	}
	return locks, nil
}

// ReconcileReturned looks a directory up if a subvolume has come online since the last time. The copy there may be
// stale, and a new file would inherit its group and ACLs from it.
func (t *Tree) ReconcileReturned(ctx context.Context, q *fop.Req, g fop.GFID) {
	if c := t.vol.Inodes.Get(g); c != nil && c.IsDir() && c.Ups != t.vol.Ups.Load() && c.Layout.Sole() < 0 {
		t.learn(ctx, q, g)
	}
}

// attributes are what the copies of a directory have in common.
type attributes struct {
	mode, uid, gid uint32
	xattrs         []fop.Xattr // sorted by name
}

// reconcile copies the attributes of the best copy to the others. It returns ENOTCONN if it could not reach them all.
func (t *Tree) reconcile(ctx context.Context, q *fop.Req, g fop.GFID) error {
	locks, err := t.lockAttributes(ctx, q, g)
	if err != nil {
		return err
	}
	defer locks.Unlock(ctx)
	// Changes take no lock, so we may overwrite one. Repeat until the source still has what we copied.
	var copied *attributes
	var to []int
	for range subvols.RaceTries {
		m, err := t.ReadCopies(ctx, q, g)
		if err != nil {
			return err
		}
		a := &m.Reply.Iatt
		want := &attributes{mode: a.Mode, uid: a.UID, gid: a.GID}
		if want.xattrs, err = t.programXattrs(ctx, m.primary, g); err != nil {
			return err
		}
		if reflect.DeepEqual(want, copied) && slices.Equal(m.copies, to) {
			return t.markReconciled(ctx, m)
		}
		if err := subvols.OnEach(m.copies, func(i int) error { return t.copyAttributes(ctx, m, want, i) }); err != nil {
			return err
		}
		copied, to = want, m.copies
	}
	return syscall.EAGAIN
}

// programXattrs returns the xattrs that applications have set on one copy, sorted by name.
func (t *Tree) programXattrs(ctx context.Context, sub int, g fop.GFID) (xs []fop.Xattr, err error) {
	r, err := t.vol.Subs[sub].Getxattr(ctx, &fop.GetxattrReq{Req: subvols.Unnoticed(), GFID: g})
	if err != nil {
		return nil, err
	}
	xs = slices.DeleteFunc(r.Xattrs, func(x fop.Xattr) bool { return !IsProgramXattr(x.Name) })
	return slices.SortedFunc(slices.Values(xs), func(a, b fop.Xattr) int { return cmp.Compare(a.Name, b.Name) }), nil
}

// copyAttributes gives copy i the attributes of m's primary. A new copy gets the times too.
func (t *Tree) copyAttributes(ctx context.Context, m *merged, want *attributes, i int) error {
	if i == m.primary {
		return nil
	}
	a, sub, own := &m.Reply.Iatt, t.vol.Subs[i], subvols.Unnoticed()
	own.Caller.Time = a.Ctime
	has, err := t.programXattrs(ctx, i, a.GFID)
	for _, x := range has {
		if _, stays := fop.XattrOf(want.xattrs, x.Name); !stays {
			_, err := sub.Removexattr(ctx, &fop.RemovexattrReq{Req: own, GFID: a.GFID, Names: []string{x.Name}})
			if err != nil && fop.Errno(err) != syscall.ENODATA {
				return err
			}
		}
	}
	if err == nil && len(want.xattrs) > 0 {
		_, err = sub.Setxattr(ctx, &fop.SetxattrReq{Req: own, GFID: a.GFID, Xattrs: want.xattrs})
	}
	if err != nil {
		return err
	}
	set := &fop.SetattrReq{Req: own, GFID: a.GFID, Valid: fop.SetMode | fop.SetUID | fop.SetGID, Mode: want.mode,
		UID: want.uid, GID: want.gid, Atime: a.Atime, Mtime: a.Mtime}
	if slices.Contains(m.bare, i) || m.got[i].Reply.Iatt.Mtime == fop.Unnoticed {
		set.Valid |= fop.SetAtime | fop.SetMtime
	}
	_, err = sub.Setattr(ctx, set)
	return err
}

// markReconciled records that the copies in m are equal. If they are all there is, exactly one that stays in the volume
// is the primary afterwards; only the root may go without, as it does under GlusterFS.
func (t *Tree) markReconciled(ctx context.Context, m *merged) error {
	g := m.Reply.Iatt.GFID
	err := subvols.OnEach(m.copies, func(i int) (err error) {
		if layout.ReadVersion(m.got[i].Reply.Xattrs, layout.AttrVersionXattr) != m.version {
			err = t.setXattrs(ctx, i, g, layout.Version(layout.AttrVersionXattr, m.version))
		}
		if err == nil && slices.Contains(m.bare, i) {
			empty := fop.Xattr{Name: layout.Xattr, Value: layout.Entry{Commit: layout.NoCommit}.Bytes()}
			_, err = t.vol.Subs[i].Setxattr(ctx, &fop.SetxattrReq{Req: subvols.Unnoticed(), GFID: g, Internal: true,
				Flags: unix.XATTR_CREATE, Xattrs: []fop.Xattr{empty}, Frozen: []fop.Link{{Parent: g}}})
		}
		if fop.Errno(err) == syscall.EEXIST { // another client has given it a range
			return nil
		}
		return err
	})
	switch {
	case err != nil || len(m.Down) > 0:
		return cmp.Or[error](err, syscall.ENOTCONN)
	case len(m.missing) > 0 || g == fop.RootGFID && len(m.primaries) == 0:
		return nil
	}
	primary := m.primary
	if !t.vol.Stays[primary] {
		primary = slices.Index(t.vol.Stays, true)
	}
	if count, is := MdsOf(m.got[primary].Reply.Xattrs); !is || count != 0 {
		err = t.setXattrs(ctx, primary, g, mdsXattr(0))
	}
	for _, i := range m.primaries {
		if err == nil && i != primary {
			_, err = t.vol.Subs[i].Removexattr(ctx,
				&fop.RemovexattrReq{Req: subvols.Unnoticed(), GFID: g, Internal: true,
					Names: []string{layout.MDSXattr}})
		}
	}
	return err
}

// IsProgramXattr reports whether an xattr belongs to applications rather than to gofs.
func IsProgramXattr(name string) bool {
	return fop.IsRootsXattr(name) || strings.HasPrefix(name, "user.") ||
		strings.HasPrefix(name, "system.posix_acl_") || strings.HasPrefix(name, "security.")
}
