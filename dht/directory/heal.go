package directory

import (
	"context"
	"slices"
	"syscall"

	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// healDirectory makes the copies of a directory whole while all subvolumes are there:
//
//  1. Its name is locked, and the copies are looked at again.
//  2. Copies that are missing are made, or moved there from where they are.
//  3. Owner, mode and xattrs are evened out.
//  4. Holes in the layout are filled.
//
// Crash points: after some copies were made, the next lookup makes the others; without a range they have no names.
// After some ranges were written, the ranges do not tile, and the next lookup goes on. No range loses anything, so that
// no name belongs elsewhere than before. If the ranges overlap, they are dealt anew with NoCommit: then names are
// looked for everywhere.
func (t *Tree) healDirectory(ctx context.Context, q *fop.LookupReq, op subvols.Operation, hashed int,
	m *merged) (*merged,
	error) {
	g := m.reply.Iatt.GFID
	ctx = context.WithoutCancel(ctx)
	if q.Name != "" && !op.HasLocked(q) {
		lock, err := t.vol.LockNameToHeal(ctx, &q.Req, hashed, q.Parent, q.Name)
		if err != nil {
			return nil, err
		}
		defer lock.Unlock(ctx)
		// Another client may have removed or healed it while the lock was waited for.
		if m, err = t.MergeAgain(ctx, q, hashed, g); err != nil || len(m.Down) > 0 {
			return m, err
		}
	}
	if len(m.toMake)+len(m.foreign) > 0 && q.Name != "" { // its GFID alone does not tell where a copy belongs
		err := t.makeCopies(ctx, q, op, hashed, m)
		if err == nil {
			m, err = t.MergeAgain(ctx, q, hashed, g)
		}
		if err != nil || len(m.Down) > 0 {
			return m, err
		}
		m.uneven = true // a creation does not take all mode bits, and no xattrs
	}
	var differ, err error
	if m.uneven || m.marks.behind {
		// A new brick may have no room for an xattr. That must not keep the directory from being removed.
		if differ = t.EvenOut(ctx, &q.Req, g); fop.IsFull(differ) && len(m.bare) > 0 && !m.marks.behind {
			differ = nil
		}
	}
	if !m.Layout.Whole() {
		if m, err = t.healLayout(ctx, q, hashed, g); err != nil {
			return m, err
		}
	}
	m.differ = differ
	return m, nil
}

// healLayout fills holes in a directory's layout, or deals it anew.
func (t *Tree) healLayout(ctx context.Context, q *fop.LookupReq, hashed int, g fop.GFID) (*merged, error) {
	lock, err := t.lockLayoutToHeal(ctx, &q.Req, g)
	if err != nil {
		return nil, err
	}
	defer lock.Unlock(ctx)
	m, err := t.MergeAgain(ctx, q, hashed, g)
	if err != nil || len(m.Down) > 0 || m.Layout.Whole() {
		return m, err
	}
	lay, ok := m.Layout.Fill(t.vol.Stays, layout.NoCommit)
	if !ok {
		lay = t.NewLayout(ctx, &q.Req, g, q.Parent, q.Name, layout.NoCommit, nil)
	}
	own := subvols.OwnRequest(&q.Req)
	own.Caller.Time = m.reply.Iatt.Ctime
	if err := t.writeLayout(ctx, own, subvols.HeldLocks{&lock.HeldLock}, g, lay); err != nil {
		return nil, err
	}
	m.Layout = lay
	return m, nil
}

// writeLayout gives each copy of directory g its range. With a lost lock it would write over another client's layout,
// so it needs those in held.
func (t *Tree) writeLayout(ctx context.Context, own fop.Req, held subvols.HeldLocks, g fop.GFID,
	lay layout.Layout) error {
	if err := held.Check(ctx); err != nil {
		return err
	}
	for _, a := range xlator.EachOf(len(t.vol.Subs), slices.Values(t.vol.WithCopies()),
		func(i int) (*fop.InodeReply, error) {
			return t.vol.Subs[i].Setxattr(ctx, &fop.SetxattrReq{Req: held.Bind(own, i), GFID: g, Internal: true,
				Xattrs: []fop.Xattr{{Name: layout.Xattr, Value: lay[i].Bytes()}}, Frozen: []fop.Link{{Parent: g}}})
		}) {
		if a.Err != nil {
			return a.Err
		}
	}
	return nil
}

// healMissing makes missing copies although a subvolume is away. That one may be the first of several that are
// restarted one after the other, and names made in the directory need the others. The hashed subvolume says that the
// directory is there: its copy is removed last.
func (t *Tree) healMissing(ctx context.Context, q *fop.LookupReq, op subvols.Operation, hashed int, m *merged) (*merged,
	error) {
	g := m.reply.Iatt.GFID
	ctx = context.WithoutCancel(ctx)
	if !op.HasLocked(q) {
		lock, err := t.vol.LockNameToHeal(ctx, &q.Req, hashed, q.Parent, q.Name)
		if err != nil {
			return nil, err
		}
		defer lock.Unlock(ctx)
		if m, err = t.MergeAgain(ctx, q, hashed, g); err != nil {
			return nil, err
		}
		if len(m.foreign) > 0 || slices.Contains(m.missing, hashed) || slices.Contains(m.Down, hashed) {
			return m, nil
		}
	}
	if err := t.makeCopies(ctx, q, op, hashed, m); err != nil {
		return nil, err
	}
	m, err := t.MergeAgain(ctx, q, hashed, g)
	if err == nil {
		t.EvenOut(ctx, &q.Req, g)
	}
	return m, err
}

// HealRoot writes the root's first layout.
func (t *Tree) HealRoot(ctx context.Context, q *fop.Req) error {
	root := &fop.LookupReq{Req: fop.Req{Caller: q.Caller}, GFID: fop.RootGFID,
		Want: append(slices.Clone(subvols.LookupWant), layout.CommitHashXattr)}
	got := t.vol.LookupAll(ctx, root)
	for _, a := range got {
		if a.Err != nil {
			return a.Err
		}
	}
	t.readCommit(got)
	m := t.Merge(got, 0)
	if !m.Layout.Whole() {
		if _, err := t.healDirectory(ctx, root, subvols.Operation{}, 0, m); err != nil {
			return err
		}
	}
	t.RootDone.Store(true)
	return nil
}

// MergeAgain looks at the copies of directory g anew.
func (t *Tree) MergeAgain(ctx context.Context, q *fop.LookupReq, hashed int, g fop.GFID) (*merged, error) {
	m := t.Merge(t.vol.LookupAll(ctx, q), hashed)
	if m.reply == nil || m.reply.Iatt.GFID != g {
		return nil, syscall.ESTALE
	}
	return m, nil
}

// MakeAllCopies makes the copies of a directory that are missing on subvolumes that are up. ENOTCONN, EIO: it cannot
// now.
func (t *Tree) MakeAllCopies(ctx context.Context, q *fop.Req, dir fop.GFID) error {
	_, err := subvols.WhileBusy(func() (struct{}, error) { return struct{}{}, t.tryAllCopies(ctx, q, dir) })
	return err
}

// tryAllCopies is one try of MakeAllCopies. EAGAIN: another client was at work on the directory.
func (t *Tree) tryAllCopies(ctx context.Context, q *fop.Req, dir fop.GFID) error {
	if _, err := t.lookupGFID(ctx, &fop.LookupReq{Req: fop.Req{Caller: q.Caller}, GFID: dir,
		Want: subvols.LookupWant}); err != nil {
		return err
	}
	down, missing := false, false
	for i, a := range t.vol.LookupAll(ctx, &fop.LookupReq{Req: fop.Req{Caller: q.Caller}, GFID: dir}) {
		if fop.IsDown(a.Err) {
			down = true
		} else if a.Err != nil && !t.vol.Arriving.Has(i) {
			missing = true
		}
	}
	switch {
	case !missing:
		return nil
	case down:
		return syscall.ENOTCONN
	}
	return t.Unhealed(dir)
}

// Forbidden reports whether healing failed since this client lacks the right. Programs go on without the missing copy,
// which has no names. Example: a client that was invited to /home/anna may not make /home on a new subvolume.
func Forbidden(err error) bool { return fop.Errno(err) == syscall.EACCES }

// makeCopies puts the directory in its place on the subvolumes where it is not. The hashed copy is made durable before,
// as by a mkdir or a rename that is not cut short.
func (t *Tree) makeCopies(ctx context.Context, q *fop.LookupReq, op subvols.Operation, hashed int, m *merged) error {
	if hashed >= 0 && !slices.Contains(m.missing, hashed) {
		if err := t.vol.MakeDurable(ctx, &q.Req, hashed, q.Parent); err != nil {
			return err
		}
	}
	for _, r := range xlator.EachOf(len(t.vol.Subs), slices.Values(slices.Concat(m.toMake, m.foreign)),
		func(i int) (struct{}, error) {
			return struct{}{}, t.MakeCopy(ctx, q, op, i, &m.reply.Iatt)
		}) {
		if r.Err != nil {
			return r.Err
		}
	}
	return nil
}

// MakeCopy puts directory a in the place q on subvolume i. After a rename that was cut short its copy may have another
// name there, and another directory this one.
func (t *Tree) MakeCopy(ctx context.Context, q *fop.LookupReq, op subvols.Operation, i int, a *fop.Iatt) error {
	own := subvols.OwnRequest(&q.Req)
	own.Caller.UID, own.Caller.GID = a.UID, a.GID
	own.Caller.Time = fop.Unnoticed // or its parent would seem to be changed; it gets its own times by EvenOut
	mk := &fop.MkdirReq{Req: own, Parent: q.Parent, Name: q.Name, GFID: a.GFID, Mode: a.Mode}
	_, err := t.vol.Subs[i].Mkdir(ctx, mk)
	if fop.IsGone(err) { // its parent is missing, too
		t.lookupGFID(ctx, &fop.LookupReq{Req: q.Req, GFID: q.Parent, Want: subvols.LookupWant})
		if parent := t.vol.Inodes.Get(q.Parent); parent != nil && Forbidden(parent.Why) {
			return parent.Why
		}
		_, err = t.vol.Subs[i].Mkdir(ctx, mk)
	}
	if fop.Errno(err) != syscall.EEXIST {
		return err
	}

	// Either the name is taken there, or the GFID.
	here := fop.Link{Parent: q.Parent, Name: q.Name}
	var taken *fop.LookupReply
	if r, err := t.vol.Subs[i].Lookup(ctx, q); err == nil {
		if r.Iatt.GFID == a.GFID {
			return nil
		}
		if r.Iatt.IsDir() {
			taken = r
		} else if err := t.vol.DropLinkto(ctx, &q.Req, i, here.Parent, here.Name, r.Iatt.GFID); err != nil {
			return err
		}
	} else if !fop.IsGone(err) {
		return err
	}
	places, err := xlator.AskLinks(ctx, t.vol.Subs[i], own.Caller, a.GFID)
	if err != nil {
		return err
	}
	for _, at := range places {
		if at != here {
			return t.moveCopy(ctx, q, op, i, a.GFID, at, taken)
		}
	}
	if taken != nil {
		mk.Name = subvols.HiddenName(a.GFID)
	}
	if _, err = t.vol.Subs[i].Mkdir(ctx, mk); err != nil || taken == nil {
		return err
	}
	return t.moveCopy(ctx, q, op, i, a.GFID, fop.Link{Parent: q.Parent, Name: mk.Name}, taken)
}

// setAside gives a copy of another directory that is in the place here a hidden name. The copy gets its own name when
// that is looked up.
func (t *Tree) setAside(ctx context.Context, q *fop.Req, i int, here fop.Link, g fop.GFID) error {
	_, err := t.vol.Subs[i].Rename(ctx, &fop.RenameReq{Req: subvols.OwnRequest(q), OldParent: here.Parent,
		OldName:   here.Name,
		NewParent: here.Parent, NewName: subvols.HiddenName(g), Flags: fop.RenameNoReplace})
	return err
}

// replaceCopy renames a copy to a place that a copy of another directory has, which goes in the same step. If that went
// before, and the rename failed, the other directory could be lost: a lookup of the old name may have all copies of g
// moved back there (seed 2302 of rebalanced replica sets). What has names, or a change of its attributes that other
// copies have missed, is set aside instead (seed 105480 of the distributed simulation).
func (t *Tree) replaceCopy(ctx context.Context, q *fop.RenameReq, i int, taken *fop.LookupReply) error {
	if mark, _ := MdsOf(taken.Xattrs); mark >= 0 {
		over := *q
		over.Flags = 0
		_, err := t.vol.Subs[i].Rename(ctx, &over)
		if fop.Errno(err) != syscall.ENOTEMPTY {
			return err
		}
	}
	here := fop.Link{Parent: q.NewParent, Name: q.NewName}
	if err := t.setAside(ctx, &q.Req, i, here, taken.Iatt.GFID); err != nil {
		return err
	}
	_, err := t.vol.Subs[i].Rename(ctx, q)
	return err
}

// moveCopy renames the copy of directory g on subvolume i to the place q, which is locked. taken is another directory's
// copy that is there, or nil. EAGAIN: another client was faster.
func (t *Tree) moveCopy(ctx context.Context, q *fop.LookupReq, op subvols.Operation, i int, g fop.GFID, from fop.Link,
	taken *fop.LookupReply) error {
	there := &fop.LookupReq{Req: q.Req, Parent: from.Parent, Name: from.Name, Want: subvols.LookupWant}
	hashed := -1
	if !subvols.Hidden(from.Name) {
		var err error
		if hashed, err = t.HashedOf(ctx, &q.Req, from.Parent, from.Name); err != nil {
			return err
		}
		if !op.HasLocked(there) {
			lock, err := t.vol.LockNameToHeal(ctx, &q.Req, hashed, from.Parent, from.Name)
			if err != nil {
				return err
			}
			defer lock.Unlock(ctx)
			if !t.leadsTo(ctx, q, g) {
				return syscall.EAGAIN
			}
		}
	}
	r, err := t.vol.Subs[i].Lookup(ctx, there)
	if err != nil && !fop.IsGone(err) {
		return err
	} else if err != nil || r.Iatt.GFID != g {
		return syscall.EAGAIN
	}
	back := &fop.RenameReq{Req: subvols.OwnRequest(&q.Req), OldParent: from.Parent, OldName: from.Name,
		NewParent: q.Parent,
		NewName:   q.Name, Flags: fop.RenameNoReplace}
	replaced := ""
	if hashed == i {
		if taken != nil { // makeReplaced needs the place
			here := fop.Link{Parent: q.Parent, Name: q.Name}
			if err := t.setAside(ctx, &q.Req, i, here, taken.Iatt.GFID); err != nil {
				return err
			}
			taken = nil
		}
		if replaced, err = t.makeReplaced(ctx, q, there, i, g); err != nil {
			return err
		}
	}
	switch {
	case replaced != "":
		err = t.exchangeCopies(ctx, back, i, replaced)
	case taken != nil:
		err = t.replaceCopy(ctx, back, i, taken)
	default:
		_, err = t.vol.Subs[i].Rename(ctx, back)
	}
	if err == nil && hashed >= 0 {
		t.refillPlace(ctx, there, op.With(q).With(there), hashed, g)
	}
	return err
}

// leadsTo reports whether some subvolume has directory g in the place q.
//
// A rename that was acknowledged could be undone by a lookup of its old name. The renaming client may lose its lock of
// that name, and end its work while the lookup waits for the new name's lock. So the lookup asks once more when it has
// both locks (rebalanced arbiter, seed 1000000514).
func (t *Tree) leadsTo(ctx context.Context, q *fop.LookupReq, g fop.GFID) bool {
	return slices.ContainsFunc(t.vol.LookupAll(ctx, q), func(a xlator.Result[*fop.LookupReply]) bool {
		return a.Err == nil && a.Reply.Iatt.GFID == g
	})
}

// exchangeCopies does the rename q on subvolume i. The copy that makeReplaced has made takes the place that is left.
func (t *Tree) exchangeCopies(ctx context.Context, q *fop.RenameReq, i int, replaced string) error {
	exchange, rest := *q, *q
	exchange.NewName, exchange.Flags = replaced, fop.RenameExchange
	if _, err := t.vol.Subs[i].Rename(ctx, &exchange); err != nil || replaced == q.NewName {
		return err
	}
	rest.OldParent, rest.OldName = q.NewParent, replaced
	_, err := t.vol.Subs[i].Rename(ctx, &rest)
	return err
}

// makeReplaced looks for the directory that was in the place there before g took it, by a rename that was cut short. On
// subvolume i, to which the name belongs, it would seem to be gone as soon as g leaves. So its copy is made in q's
// directory, and can be exchanged with g in one step (seed 7831 of the distributed simulation). It returns the copy's
// name; "": none was made.
//
// A copy that is left there would be taken for a directory of that name: so the name is a hidden one (rebalanced, seed
// 11002818). Exception: q's name belongs to i, too. With a hidden name there, g would seem to be gone.
func (t *Tree) makeReplaced(ctx context.Context, q, there *fop.LookupReq, i int, g fop.GFID) (name string,
	err error) {
	var away error
	for _, a := range t.vol.LookupAll(ctx, there) {
		if fop.IsDown(a.Err) {
			away = a.Err
		}
		if a.Err != nil || !a.Reply.Iatt.IsDir() || a.Reply.Iatt.GFID == g {
			continue
		}
		r := &a.Reply.Iatt
		own := subvols.OwnRequest(&q.Req)
		own.Caller.UID, own.Caller.GID, own.Caller.Time = r.UID, r.GID, fop.Unnoticed
		name = q.Name
		if hashed, err := t.HashedOf(ctx, &q.Req, q.Parent, q.Name); err == nil && hashed != i {
			name = subvols.HiddenName(fop.NewGFID())
		}
		_, err := t.vol.Subs[i].Mkdir(ctx, &fop.MkdirReq{Req: own, Parent: q.Parent, Name: name, GFID: r.GFID,
			Mode: r.Mode})
		if fop.Errno(err) == syscall.EEXIST { // its copy has another name there
			return "", nil
		}
		return name, err
	}
	return "", away
}

// refillPlace makes the copies of the directory that was in a place before directory g came there, by a rename that was
// cut short. Where g is still, it is about to leave.
func (t *Tree) refillPlace(ctx context.Context, there *fop.LookupReq, op subvols.Operation, hashed int, g fop.GFID) {
	others := 0
	for _, a := range t.vol.LookupAll(ctx, there) {
		switch {
		case a.Err != nil:
		case a.Reply.Iatt.GFID == g:
			return
		default:
			others++
		}
	}
	if others > 0 {
		t.lookup(ctx, there, op)
	}
}
