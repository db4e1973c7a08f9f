package directory

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// The copies of a directory have the same owner, mode and programs' xattrs. A change goes to all that are there. If
// some miss it, all that had it note that: they count down the mds xattr, and write when it was. A lookup evens the
// copies out by these marks when the others are back, and takes them away.
//
// Owner and mode on the one hand, and xattrs on the other, have a time of their own. Example: A setattr comes to copies
// 1 and 2, and then a setxattr, while these are away, to copy 3. The mode of copy 1 is right, and the xattrs of copy 3
// (seeds 110835 and 112147 of the distributed simulation).

// marks are those of a directory's copies that are there.
type marks struct {
	behind bool    // some copy missed a change
	on     []int   // copies with the mds xattr
	counts []int32 // its value there
	// The copies that are right about owner and mode, and about xattrs.
	attrs, xattrs newest
}

func noMarks() marks { return marks{attrs: newest{copy: -1}, xattrs: newest{copy: -1}} }

func (m *marks) add(i int, xs []fop.Xattr) {
	count, ok := MdsOf(xs)
	if !ok {
		return
	}
	m.on, m.counts = append(m.on, i), append(m.counts, count)
	m.behind = m.behind || count < 0
	m.attrs.consider(i, count, timeOf(xs, layout.ChangedXattr))
	m.xattrs.consider(i, count, timeOf(xs, layout.XattrsChangedXattr))
}

// newest is the copy that had the last change that others missed; of several at one time, the one that had most. If no
// change was missed, it is the first copy with the mds xattr.
type newest struct {
	copy  int // -1: none has it
	count int32
	at    fop.Time
}

func (n *newest) consider(i int, count int32, at fop.Time) {
	if n.copy < 0 || count < 0 && (n.count >= 0 || n.at.Before(at) || at == n.at && count < n.count) {
		*n = newest{i, count, at}
	}
}

// MdsOf returns the value of the mds xattr; ok is false if there is none.
func MdsOf(xs []fop.Xattr) (count int32, ok bool) {
	v, ok := fop.XattrOf(xs, layout.MDSXattr)
	if !ok || len(v) != 4 {
		return 0, false
	}
	return int32(binary.BigEndian.Uint32(v)), true
}

// timeOf reads layout.ChangedXattr or XattrsChangedXattr.
func timeOf(xs []fop.Xattr, name string) fop.Time {
	v, ok := fop.XattrOf(xs, name)
	if !ok || len(v) != 12 {
		return fop.Time{}
	}
	return fop.Time{Sec: int64(binary.BigEndian.Uint64(v)), Nsec: binary.BigEndian.Uint32(v[8:])}
}

// ChangeCopies changes a directory: first on the copy whose attributes count, or on another one if that is away, and
// then on the others. That one of these fails is no error. timeIn are the xattrs in which the time of such a change is
// noted.
func ChangeCopies[R any](ctx context.Context, t *Tree, q *fop.Req, g fop.GFID, c *subvols.Inode, timeIn []string,
	do func(i int) (R, error)) (R, error) {
	r, first, err := OnCopy(t, c, do)
	if err != nil {
		return r, err
	}
	ctx = context.WithoutCancel(ctx)
	did := changeOthers(ctx, t, first, do)
	if len(did) == len(t.vol.Subs) {
		return r, nil
	}
	// Where a copy is missing, another client may be about to make it, and to even all of them out by what it read
	// before this change (seed 674 of the rebalanced simulation). So the change is made again when that is over.
	if unlock, err := subvols.WhileBusy(func() (func(), error) { return t.lockAttributes(ctx, q, g) }); err == nil {
		defer unlock()
		_, err := do(first)
		if did = changeOthers(ctx, t, first, do); fop.IsDown(err) { // the others may have been evened out all the same
			did = did[1:]
		}
		if len(did) == 0 {
			return r, err
		}
	}
	if len(did) == len(t.vol.Subs) {
		return r, nil
	}
	return r, t.NoteMissed(ctx, q, g, did, timeIn)
}

// NoteMissed notes on the copies in did that the others have missed a change. timeIn is as for ChangeCopies. An error
// means that no client could tell which copy is right.
func (t *Tree) NoteMissed(ctx context.Context, q *fop.Req, g fop.GFID, did []int, timeIn []string) (err error) {
	now := q.Caller.Time
	if now == (fop.Time{}) {
		now = fop.TimeOf(time.Now())
	}
	times := make([]fop.Xattr, len(timeIn))
	for k, name := range timeIn {
		times[k] = fop.Xattr{Name: name, Value: binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(nil,
			uint64(now.Sec)), now.Nsec)}
	}
	// All that had the change note it: any of them may be away when the others are back.
	noted := xlator.EachOf(len(t.vol.Subs), slices.Values(did), func(i int) (*fop.XattropReply, error) {
		r, err := t.vol.Subs[i].Xattrop(ctx, &fop.XattropReq{Req: subvols.OwnRequest(q), GFID: g, Op: fop.XattropWrap32,
			Deltas: []fop.Xattr{{Name: layout.MDSXattr, Value: []byte{0xff, 0xff, 0xff, 0xff}}}})
		if err == nil { // if this fails, the count alone tells
			t.vol.Subs[i].Setxattr(ctx, &fop.SetxattrReq{Req: subvols.OwnRequest(q), GFID: g, Internal: true,
				Xattrs: times})
		}
		return r, err
	})
	known := false
	for _, i := range did {
		if noted[i].Err == nil {
			known = true
			continue
		}
		err = noted[i].Err
		t.vol.Log.Error("cannot record that the copies of a directory differ", "gfid", g, "op_errno", fop.Errno(err))
	}
	if known {
		return nil
	}
	return err
}

// changeOthers makes a change on all copies but the first, and returns those that have it now: first, then others.
func changeOthers[R any](ctx context.Context, t *Tree, first int, do func(i int) (R, error)) []int {
	did, others := []int{first}, t.vol.Except(first)
	got := xlator.EachOf(len(t.vol.Subs), others, do)
	for i := range others {
		if err := got[i].Err; err == nil || fop.Errno(err) == syscall.ENODATA || fop.Errno(err) == syscall.EEXIST {
			did = append(did, i)
		}
	}
	return did
}

// lockAttributes lets one client at a time even a directory's copies out. It locks a name that no file has, on all
// subvolumes that it reaches. One would not do: another client may reach others (seed 922 of the rebalanced
// simulation).
func (t *Tree) lockAttributes(ctx context.Context, q *fop.Req, g fop.GFID) (unlock func(), err error) {
	var locks []*subvols.NameLock
	unlock = func() {
		for _, l := range locks {
			l.Unlock(ctx)
		}
	}
	var away error
	for _, i := range t.vol.InLockOrder() {
		l, err := t.vol.LockNameToHeal(ctx, q, i, g, subvols.HiddenPrefix+"attributes")
		switch {
		case err == nil:
			locks = append(locks, l)
		case fop.IsDown(err) || fop.IsGone(err):
			away = err
		default:
			unlock()
			return nil, err
		}
	}
	if len(locks) == 0 {
		return nil, away
	}
	return unlock, nil
}

// errCopyLeftOut says that a copy did not answer while a directory was evened out. It may be behind still, and must not
// become the only one (checkAlike; distributed, seed 100034651).
var errCopyLeftOut = fmt.Errorf("a subvolume with a copy of the directory did not respond: %w", syscall.ENOTCONN)

// EvenOut makes owner, mode and programs' xattrs of a directory's copies equal. Bare copies get its times, too, and
// then an empty range. So if that is cut short, the next lookup does it again. It returns errCopyLeftOut if only
// the copies that answered were made equal.
func (t *Tree) EvenOut(ctx context.Context, q *fop.Req, g fop.GFID) error {
	err := t.tryEvenOut(ctx, q, g)
	if err != nil && !errors.Is(err, errCopyLeftOut) {
		t.vol.Log.Warn("cannot reconcile the attributes of a directory", "gfid", g, "op_errno", fop.Errno(err))
	}
	return err
}

func (t *Tree) tryEvenOut(ctx context.Context, q *fop.Req, g fop.GFID) error {
	look := func() (subvols.Lookups, *merged, error) {
		got := t.vol.LookupAll(ctx, &fop.LookupReq{Req: fop.Req{Caller: q.Caller}, GFID: g, Want: subvols.LookupWant})
		m := t.Merge(got, -1)
		if m.reply == nil {
			return nil, nil, syscall.ESTALE
		}
		return got, m, nil
	}
	// One client does it at a time. Another one that looked before a change would undo it.
	unlock, err := t.lockAttributes(ctx, q, g)
	if err != nil {
		return err
	}
	defer unlock()
	got, m, err := look()
	for try := 0; err == nil; try++ {
		attrs, xattrs := m.right(got, m.marks.attrs), m.right(got, m.marks.xattrs)
		if err := t.copyXattrs(ctx, q, g, xattrs, m); err != nil {
			return err
		}
		if err := t.copyAttributes(ctx, q, g, attrs, m); err != nil {
			return err
		}
		// Programs change the directory without this lock: was what was copied still right?
		before := got
		var now *merged
		if got, now, err = look(); err != nil {
			return err
		}
		unchanged := func(i int) bool {
			return got[i].Err == nil && got[i].Reply.Iatt.Ctime == before[i].Reply.Iatt.Ctime
		}
		if now.right(got, now.marks.attrs) == attrs && now.right(got, now.marks.xattrs) == xattrs && unchanged(attrs) &&
			unchanged(xattrs) || try == subvols.CopyTries {
			t.takeMarksBack(ctx, q, g, m)
			if err = t.endBare(ctx, q, g, m.bare); err == nil && len(m.Down) > 0 {
				return errCopyLeftOut
			}
			return err
		}
		m = now
	}
	return err
}

// endBare gives copies an empty range, unless another client has given them one meanwhile. Without a range they would
// count as new for ever, and changes of attributes that only they have would be undone.
func (t *Tree) endBare(ctx context.Context, q *fop.Req, g fop.GFID, bare []int) error {
	own := subvols.OwnRequest(q)
	own.Caller.Time = fop.Unnoticed
	empty := layout.Entry{Commit: layout.NoCommit}
	for _, i := range bare {
		_, err := t.vol.Subs[i].Setxattr(ctx, &fop.SetxattrReq{Req: own, GFID: g, Internal: true,
			Flags:  unix.XATTR_CREATE,
			Xattrs: []fop.Xattr{{Name: layout.Xattr, Value: empty.Bytes()}}, Frozen: []fop.Link{{Parent: g}}})
		if err != nil && fop.Errno(err) != syscall.EEXIST {
			return err
		}
	}
	return nil
}

// EvenOutReturned has a directory looked up if a subvolume has come back since that was done last. Its copy may be
// behind, and a new file would inherit from it.
func (t *Tree) EvenOutReturned(ctx context.Context, q *fop.Req, g fop.GFID) {
	if c := t.vol.Inodes.Get(g); c != nil && c.IsDir() && c.Ups != t.vol.Ups.Load() {
		t.lookupGFID(ctx, &fop.LookupReq{Req: fop.Req{Caller: q.Caller}, GFID: g, Want: subvols.LookupWant})
	}
}

// copyAttributes gives the copies that are there the owner and mode of copy from, which are in m.
func (t *Tree) copyAttributes(ctx context.Context, q *fop.Req, g fop.GFID, from int, m *merged) error {
	a := &m.reply.Iatt
	own := subvols.OwnRequest(q)
	own.Caller.Time = a.Ctime // nothing has changed now
	for _, r := range xlator.EachOf(len(t.vol.Subs), t.vol.Except(slices.Concat(m.Down, m.missing, []int{from})...),
		func(i int) (*fop.InodeReply, error) {
			set := &fop.SetattrReq{Req: own, GFID: g, Valid: fop.SetMode | fop.SetUID | fop.SetGID, Mode: a.Mode,
				UID: a.UID, GID: a.GID, Atime: a.Atime, Mtime: a.Mtime}
			if slices.Contains(m.bare, i) || slices.Contains(m.timeless, i) {
				set.Valid |= fop.SetAtime | fop.SetMtime
			}
			return t.vol.Subs[i].Setattr(ctx, set)
		}) {
		if r.Err != nil {
			return r.Err
		}
	}
	return nil
}

// copyXattrs gives the copies that are there the programs' xattrs of copy from, and no others.
func (t *Tree) copyXattrs(ctx context.Context, q *fop.Req, g fop.GFID, from int, m *merged) error {
	own := subvols.OwnRequest(q)
	own.Caller.Time = m.reply.Iatt.Ctime // nothing has changed now
	right, err := t.vol.Subs[from].Getxattr(ctx, &fop.GetxattrReq{Req: own, GFID: g})
	if err != nil {
		return err
	}
	keep := slices.DeleteFunc(right.Xattrs, func(x fop.Xattr) bool { return !IsProgramXattr(x.Name) })
	for _, r := range xlator.EachOf(len(t.vol.Subs), t.vol.Except(slices.Concat(m.Down, m.missing, []int{from})...),
		func(i int) (*fop.InodeReply, error) {
			has, err := t.vol.Subs[i].Getxattr(ctx, &fop.GetxattrReq{Req: own, GFID: g})
			if err != nil {
				return nil, err
			}
			for _, x := range has.Xattrs {
				if _, stays := fop.XattrOf(keep, x.Name); stays || !IsProgramXattr(x.Name) {
					continue
				}
				_, err := t.vol.Subs[i].Removexattr(ctx,
					&fop.RemovexattrReq{Req: own, GFID: g, Names: []string{x.Name}})
				if err != nil && fop.Errno(err) != syscall.ENODATA {
					return nil, err
				}
			}
			if len(keep) == 0 {
				return nil, nil
			}
			return t.vol.Subs[i].Setxattr(ctx, &fop.SetxattrReq{Req: own, GFID: g, Xattrs: keep})
		}) {
		if r.Err != nil {
			return r.Err
		}
	}
	return nil
}

// takeMarksBack subtracts the marks of m, if all copies are equal now. What was added since stays. One copy keeps the
// mds xattr: the first that stays, or the work of keepMDS would be undone.
func (t *Tree) takeMarksBack(ctx context.Context, q *fop.Req, g fop.GFID, m *merged) {
	if !m.marks.behind || len(m.Down)+len(m.missing) > 0 {
		return
	}
	own := subvols.OwnRequest(q)
	own.Caller.Time = m.reply.Iatt.Ctime
	keeper := max(0, slices.IndexFunc(m.marks.on, func(i int) bool { return t.vol.Stays[i] }))
	for k, i := range m.marks.on {
		r, err := t.vol.Subs[i].Xattrop(ctx, &fop.XattropReq{Req: own, GFID: g, Op: fop.XattropWrap32,
			Deltas: []fop.Xattr{{Name: layout.MDSXattr, Value: binary.BigEndian.AppendUint32(nil,
				uint32(-m.marks.counts[k]))}}})
		if err != nil || len(r.Values) != 1 || !bytes.Equal(r.Values[0].Value, make([]byte, 4)) {
			continue
		}
		gone := []string{layout.ChangedXattr, layout.XattrsChangedXattr}
		if k != keeper {
			gone = append(gone, layout.MDSXattr)
		}
		t.vol.Subs[i].Removexattr(ctx, &fop.RemovexattrReq{Req: own, GFID: g, Names: gone, Internal: true})
	}
}

// IsProgramXattr reports whether an xattr of a directory was set by a program, and belongs on all copies.
func IsProgramXattr(name string) bool {
	return fop.IsRootsXattr(name) || strings.HasPrefix(name, "user.") ||
		strings.HasPrefix(name, "system.posix_acl_") || strings.HasPrefix(name, "security.")
}

var AttrsChanged, XattrsChanged = []string{layout.ChangedXattr}, []string{layout.XattrsChangedXattr}

// OnCopy does a fop on the copy of a directory whose attributes count, or, if that is away, on another one; at says
// which. A copy may be missing since its subvolume was away when the directory was made. So ENOENT from another copy
// does not mean that the directory is gone.
func OnCopy[R any](t *Tree, c *subvols.Inode, do func(i int) (R, error)) (r R, at int, err error) {
	if r, err = do(c.MDS); !fop.IsDown(err) {
		return r, c.MDS, err
	}
	for i := range t.vol.Except(c.MDS) {
		if o, e := do(i); !fop.IsDown(e) && !fop.IsGone(e) {
			return o, i, e
		}
	}
	return r, c.MDS, err
}
