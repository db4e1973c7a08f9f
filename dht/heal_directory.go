package dht

import (
	"context"
	"slices"
	"syscall"

	"github.com/gofs/gofs/dht/layout"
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
func (d *distribute) healDirectory(ctx context.Context, q *fop.LookupReq, op operation, hashed int, m *merged) (*merged,
	error) {
	g := m.reply.Iatt.GFID
	ctx = context.WithoutCancel(ctx)
	if q.Name != "" && !op.hasLocked(q) {
		lock, err := d.lockNameToHeal(ctx, &q.Req, hashed, q.Parent, q.Name)
		if err != nil {
			return nil, err
		}
		defer lock.unlock(ctx)
		// Another client may have removed or healed it while the lock was waited for.
		if m, err = d.mergeAgain(ctx, q, hashed, g); err != nil || len(m.down) > 0 {
			return m, err
		}
	}
	if len(m.toMake)+len(m.foreign) > 0 && q.Name != "" { // its GFID alone does not tell where a copy belongs
		err := d.makeCopies(ctx, q, op, hashed, m)
		if err == nil {
			m, err = d.mergeAgain(ctx, q, hashed, g)
		}
		if err != nil || len(m.down) > 0 {
			return m, err
		}
		m.uneven = true // a creation does not take all mode bits, and no xattrs
	}
	var differ, err error
	if m.uneven || m.marks.behind {
		// A new brick may have no room for an xattr. That must not keep the directory from being removed.
		if differ = d.evenOut(ctx, &q.Req, g); fop.IsFull(differ) && len(m.bare) > 0 && !m.marks.behind {
			differ = nil
		}
	}
	if !m.layout.Whole() {
		if m, err = d.healLayout(ctx, q, hashed, g); err != nil {
			return m, err
		}
	}
	m.differ = differ
	return m, nil
}

// healLayout fills holes in a directory's layout, or deals it anew.
func (d *distribute) healLayout(ctx context.Context, q *fop.LookupReq, hashed int, g fop.GFID) (*merged, error) {
	lock, err := d.lockLayoutToHeal(ctx, &q.Req, g)
	if err != nil {
		return nil, err
	}
	defer lock.unlock(ctx)
	m, err := d.mergeAgain(ctx, q, hashed, g)
	if err != nil || len(m.down) > 0 || m.layout.Whole() {
		return m, err
	}
	lay, ok := m.layout.Fill(d.stays, layout.NoCommit)
	if !ok {
		lay = d.newLayout(ctx, &q.Req, g, q.Parent, q.Name, layout.NoCommit, nil)
	}
	own := ownRequest(&q.Req)
	own.Caller.Time = m.reply.Iatt.Ctime
	if err := d.writeLayout(ctx, own, heldLocks{&lock.heldLock}, g, lay); err != nil {
		return nil, err
	}
	m.layout = lay
	return m, nil
}

// writeLayout gives each copy of directory g its range. With a lost lock it would write over another client's layout,
// so it needs those in held.
func (d *distribute) writeLayout(ctx context.Context, own fop.Req, held heldLocks, g fop.GFID,
	lay layout.Layout) error {
	if err := held.check(ctx); err != nil {
		return err
	}
	for _, a := range xlator.EachOf(len(d.subs), slices.Values(d.withCopies()), func(i int) (*fop.InodeReply, error) {
		return d.subs[i].Setxattr(ctx, &fop.SetxattrReq{Req: held.bind(own, i), GFID: g, Internal: true,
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
func (d *distribute) healMissing(ctx context.Context, q *fop.LookupReq, op operation, hashed int, m *merged) (*merged,
	error) {
	g := m.reply.Iatt.GFID
	ctx = context.WithoutCancel(ctx)
	if !op.hasLocked(q) {
		lock, err := d.lockNameToHeal(ctx, &q.Req, hashed, q.Parent, q.Name)
		if err != nil {
			return nil, err
		}
		defer lock.unlock(ctx)
		if m, err = d.mergeAgain(ctx, q, hashed, g); err != nil {
			return nil, err
		}
		if len(m.foreign) > 0 || slices.Contains(m.missing, hashed) || slices.Contains(m.down, hashed) {
			return m, nil
		}
	}
	if err := d.makeCopies(ctx, q, op, hashed, m); err != nil {
		return nil, err
	}
	m, err := d.mergeAgain(ctx, q, hashed, g)
	if err == nil {
		d.evenOut(ctx, &q.Req, g)
	}
	return m, err
}

// healRoot writes the root's first layout.
func (d *distribute) healRoot(ctx context.Context, q *fop.Req) error {
	root := &fop.LookupReq{Req: fop.Req{Caller: q.Caller}, GFID: fop.RootGFID,
		Want: append(slices.Clone(lookupWant), layout.CommitHashXattr)}
	got := d.lookupOn(ctx, root)
	for _, a := range got {
		if a.Err != nil {
			return a.Err
		}
	}
	d.readCommit(got)
	m := d.merge(got, 0)
	if !m.layout.Whole() {
		if _, err := d.healDirectory(ctx, root, operation{}, 0, m); err != nil {
			return err
		}
	}
	d.rootDone.Store(true)
	return nil
}

// mergeAgain looks at the copies of directory g anew.
func (d *distribute) mergeAgain(ctx context.Context, q *fop.LookupReq, hashed int, g fop.GFID) (*merged, error) {
	m := d.merge(d.lookupOn(ctx, q), hashed)
	if m.reply == nil || m.reply.Iatt.GFID != g {
		return nil, syscall.ESTALE
	}
	return m, nil
}

// makeAllCopies makes the copies of a directory that are missing on subvolumes that are up. ENOTCONN, EIO: it cannot
// now.
func (d *distribute) makeAllCopies(ctx context.Context, q *fop.Req, dir fop.GFID) error {
	_, err := whileBusy(func() (struct{}, error) { return struct{}{}, d.tryAllCopies(ctx, q, dir) })
	return err
}

// tryAllCopies is one try of makeAllCopies. EAGAIN: another client was at work on the directory.
func (d *distribute) tryAllCopies(ctx context.Context, q *fop.Req, dir fop.GFID) error {
	if _, err := d.lookupGFID(ctx, &fop.LookupReq{Req: fop.Req{Caller: q.Caller}, GFID: dir,
		Want: lookupWant}); err != nil {
		return err
	}
	down, missing := false, false
	for i, a := range d.lookupOn(ctx, &fop.LookupReq{Req: fop.Req{Caller: q.Caller}, GFID: dir}) {
		if fop.IsDown(a.Err) {
			down = true
		} else if a.Err != nil && !d.arriving.has(i) {
			missing = true
		}
	}
	switch {
	case !missing:
		return nil
	case down:
		return syscall.ENOTCONN
	}
	return d.unhealed(dir)
}

// forbidden reports whether healing failed since this client lacks the right. Programs go on without the missing copy,
// which has no names. Example: a client that was invited to /home/anna may not make /home on a new subvolume.
func forbidden(err error) bool { return fop.Errno(err) == syscall.EACCES }

// makeCopies puts the directory in its place on the subvolumes where it is not. The hashed copy is made durable before,
// as by a mkdir or a rename that is not cut short.
func (d *distribute) makeCopies(ctx context.Context, q *fop.LookupReq, op operation, hashed int, m *merged) error {
	if hashed >= 0 && !slices.Contains(m.missing, hashed) {
		if err := d.makeDurable(ctx, &q.Req, hashed, q.Parent); err != nil {
			return err
		}
	}
	for _, r := range xlator.EachOf(len(d.subs), slices.Values(slices.Concat(m.toMake, m.foreign)),
		func(i int) (struct{}, error) {
			return struct{}{}, d.makeCopy(ctx, q, op, i, &m.reply.Iatt)
		}) {
		if r.Err != nil {
			return r.Err
		}
	}
	return nil
}

// makeCopy puts directory a in the place q on subvolume i. After a rename that was cut short its copy may have another
// name there, and another directory this one.
func (d *distribute) makeCopy(ctx context.Context, q *fop.LookupReq, op operation, i int, a *fop.Iatt) error {
	own := ownRequest(&q.Req)
	own.Caller.UID, own.Caller.GID = a.UID, a.GID
	own.Caller.Time = fop.Unnoticed // or its parent would seem to be changed; it gets its own times by evenOut
	mk := &fop.MkdirReq{Req: own, Parent: q.Parent, Name: q.Name, GFID: a.GFID, Mode: a.Mode}
	_, err := d.subs[i].Mkdir(ctx, mk)
	if fop.IsGone(err) { // its parent is missing, too
		d.lookupGFID(ctx, &fop.LookupReq{Req: q.Req, GFID: q.Parent, Want: lookupWant})
		if parent := d.inodes.get(q.Parent); parent != nil && forbidden(parent.why) {
			return parent.why
		}
		_, err = d.subs[i].Mkdir(ctx, mk)
	}
	if fop.Errno(err) != syscall.EEXIST {
		return err
	}

	// Either the name is taken there, or the GFID.
	here := fop.Link{Parent: q.Parent, Name: q.Name}
	var taken *fop.LookupReply
	if r, err := d.subs[i].Lookup(ctx, q); err == nil {
		if r.Iatt.GFID == a.GFID {
			return nil
		}
		if r.Iatt.IsDir() {
			taken = r
		} else if err := d.dropLinkto(ctx, &q.Req, i, here.Parent, here.Name, r.Iatt.GFID); err != nil {
			return err
		}
	} else if !fop.IsGone(err) {
		return err
	}
	places, err := xlator.AskLinks(ctx, d.subs[i], own.Caller, a.GFID)
	if err != nil {
		return err
	}
	for _, at := range places {
		if at != here {
			return d.moveCopy(ctx, q, op, i, a.GFID, at, taken)
		}
	}
	if taken != nil {
		mk.Name = hiddenName(a.GFID)
	}
	if _, err = d.subs[i].Mkdir(ctx, mk); err != nil || taken == nil {
		return err
	}
	return d.moveCopy(ctx, q, op, i, a.GFID, fop.Link{Parent: q.Parent, Name: mk.Name}, taken)
}

// setAside gives a copy of another directory that is in the place here a hidden name. The copy gets its own name when
// that is looked up.
func (d *distribute) setAside(ctx context.Context, q *fop.Req, i int, here fop.Link, g fop.GFID) error {
	_, err := d.subs[i].Rename(ctx, &fop.RenameReq{Req: ownRequest(q), OldParent: here.Parent, OldName: here.Name,
		NewParent: here.Parent, NewName: hiddenName(g), Flags: fop.RenameNoReplace})
	return err
}

// replaceCopy renames a copy to a place that a copy of another directory has, which goes in the same step. If that went
// before, and the rename failed, the other directory could be lost: a lookup of the old name may have all copies of g
// moved back there (seed 2302 of rebalanced replica sets). What has names, or a change of its attributes that other
// copies have missed, is set aside instead (seed 105480 of the distributed simulation).
func (d *distribute) replaceCopy(ctx context.Context, q *fop.RenameReq, i int, taken *fop.LookupReply) error {
	if mark, _ := mdsOf(taken.Xattrs); mark >= 0 {
		over := *q
		over.Flags = 0
		_, err := d.subs[i].Rename(ctx, &over)
		if fop.Errno(err) != syscall.ENOTEMPTY {
			return err
		}
	}
	here := fop.Link{Parent: q.NewParent, Name: q.NewName}
	if err := d.setAside(ctx, &q.Req, i, here, taken.Iatt.GFID); err != nil {
		return err
	}
	_, err := d.subs[i].Rename(ctx, q)
	return err
}

// moveCopy renames the copy of directory g on subvolume i to the place q, which is locked. taken is another directory's
// copy that is there, or nil. EAGAIN: another client was faster.
func (d *distribute) moveCopy(ctx context.Context, q *fop.LookupReq, op operation, i int, g fop.GFID, from fop.Link,
	taken *fop.LookupReply) error {
	there := &fop.LookupReq{Req: q.Req, Parent: from.Parent, Name: from.Name, Want: lookupWant}
	hashed := -1
	if !hidden(from.Name) {
		var err error
		if hashed, err = d.hashedOf(ctx, &q.Req, from.Parent, from.Name); err != nil {
			return err
		}
		if !op.hasLocked(there) {
			lock, err := d.lockNameToHeal(ctx, &q.Req, hashed, from.Parent, from.Name)
			if err != nil {
				return err
			}
			defer lock.unlock(ctx)
			if !d.leadsTo(ctx, q, g) {
				return syscall.EAGAIN
			}
		}
	}
	r, err := d.subs[i].Lookup(ctx, there)
	if err != nil && !fop.IsGone(err) {
		return err
	} else if err != nil || r.Iatt.GFID != g {
		return syscall.EAGAIN
	}
	back := &fop.RenameReq{Req: ownRequest(&q.Req), OldParent: from.Parent, OldName: from.Name, NewParent: q.Parent,
		NewName: q.Name, Flags: fop.RenameNoReplace}
	replaced := ""
	if hashed == i {
		if taken != nil { // makeReplaced needs the place
			here := fop.Link{Parent: q.Parent, Name: q.Name}
			if err := d.setAside(ctx, &q.Req, i, here, taken.Iatt.GFID); err != nil {
				return err
			}
			taken = nil
		}
		if replaced, err = d.makeReplaced(ctx, q, there, i, g); err != nil {
			return err
		}
	}
	switch {
	case replaced != "":
		err = d.exchangeCopies(ctx, back, i, replaced)
	case taken != nil:
		err = d.replaceCopy(ctx, back, i, taken)
	default:
		_, err = d.subs[i].Rename(ctx, back)
	}
	if err == nil && hashed >= 0 {
		d.refillPlace(ctx, there, op.with(q).with(there), hashed, g)
	}
	return err
}

// leadsTo reports whether some subvolume has directory g in the place q.
//
// A rename that was acknowledged could be undone by a lookup of its old name. The renaming client may lose its lock of
// that name, and end its work while the lookup waits for the new name's lock. So the lookup asks once more when it has
// both locks (rebalanced arbiter, seed 1000000514).
func (d *distribute) leadsTo(ctx context.Context, q *fop.LookupReq, g fop.GFID) bool {
	return slices.ContainsFunc(d.lookupOn(ctx, q), func(a xlator.Result[*fop.LookupReply]) bool {
		return a.Err == nil && a.Reply.Iatt.GFID == g
	})
}

// exchangeCopies does the rename q on subvolume i. The copy that makeReplaced has made takes the place that is left.
func (d *distribute) exchangeCopies(ctx context.Context, q *fop.RenameReq, i int, replaced string) error {
	exchange, rest := *q, *q
	exchange.NewName, exchange.Flags = replaced, fop.RenameExchange
	if _, err := d.subs[i].Rename(ctx, &exchange); err != nil || replaced == q.NewName {
		return err
	}
	rest.OldParent, rest.OldName = q.NewParent, replaced
	_, err := d.subs[i].Rename(ctx, &rest)
	return err
}

// makeReplaced looks for the directory that was in the place there before g took it, by a rename that was cut short. On
// subvolume i, to which the name belongs, it would seem to be gone as soon as g leaves. So its copy is made in q's
// directory, and can be exchanged with g in one step (seed 7831 of the distributed simulation). It returns the copy's
// name; "": none was made.
//
// A copy that is left there would be taken for a directory of that name: so the name is a hidden one (rebalanced, seed
// 11002818). Exception: q's name belongs to i, too. With a hidden name there, g would seem to be gone.
func (d *distribute) makeReplaced(ctx context.Context, q, there *fop.LookupReq, i int, g fop.GFID) (name string,
	err error) {
	var away error
	for _, a := range d.lookupOn(ctx, there) {
		if fop.IsDown(a.Err) {
			away = a.Err
		}
		if a.Err != nil || !a.Reply.Iatt.IsDir() || a.Reply.Iatt.GFID == g {
			continue
		}
		r := &a.Reply.Iatt
		own := ownRequest(&q.Req)
		own.Caller.UID, own.Caller.GID, own.Caller.Time = r.UID, r.GID, fop.Unnoticed
		name = q.Name
		if hashed, err := d.hashedOf(ctx, &q.Req, q.Parent, q.Name); err == nil && hashed != i {
			name = hiddenName(fop.NewGFID())
		}
		_, err := d.subs[i].Mkdir(ctx, &fop.MkdirReq{Req: own, Parent: q.Parent, Name: name, GFID: r.GFID,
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
func (d *distribute) refillPlace(ctx context.Context, there *fop.LookupReq, op operation, hashed int, g fop.GFID) {
	others := 0
	for _, a := range d.lookupOn(ctx, there) {
		switch {
		case a.Err != nil:
		case a.Reply.Iatt.GFID == g:
			return
		default:
			others++
		}
	}
	if others > 0 {
		d.findEverywhere(ctx, there, op, hashed, nil)
	}
}
