package directory

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"syscall"

	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/internal/assert"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A directory exists if its hashed subvolume has a copy, so that copy is created first and removed last. Only a rename
// needs a record, because it has two hashed subvolumes.

// Rmdir removes the empty directory found, whose name op has locked and looked up.
func (t *Tree) Rmdir(ctx context.Context, q *fop.RmdirReq, op subvols.Operation, hashed int,
	found *fop.LookupReply) (r *fop.RemoveReply, err error) {
	at, dir := fop.Link{Parent: q.Parent, Name: q.Name}, &found.Iatt
	err = t.remove(ctx, &q.Req, op, hashed, at, found, func() (err error) {
		last := fop.With(q, op.Locks.On(q.Req, hashed))
		last.GFID = dir.GFID
		if r, err = t.vol.Subs[hashed].Rmdir(ctx, last); fop.IsGone(err) { // healing has undone an interrupted mkdir
			r, err = &fop.RemoveReply{Iatt: *dir}, nil
			r.Iatt.Nlink = 0
		}
		return err
	})
	return r, err
}

// remove durably removes all copies of a directory but the hashed one, and then calls commit to remove that. Each
// subvolume checks atomically that its copy is empty. After an error the directory is healed from what is left, so it
// must be in good health at the start.
func (t *Tree) remove(ctx context.Context, q *fop.Req, op subvols.Operation, hashed int, at fop.Link,
	dir *fop.LookupReply, commit func() error) error {
	g := dir.Iatt.GFID
	if IsSole(dir) {
		err := commit()
		if err == nil {
			t.vol.Inodes.Drop(g)
		}
		return err
	}
	if c := t.vol.Inodes.Get(g); c != nil && !forbidden(c.Why) && cmp.Or(c.Differ, c.Why) != nil {
		return cmp.Or(c.Differ, c.Why)
	}
	if !t.vol.AllUp() {
		return syscall.ENOTCONN
	}
	err := subvols.OnEach(slices.Collect(t.vol.Except(hashed)), func(i int) error {
		h := op.Locks.On(*q, i)
		h.ID = nil // this is not the commit point
		_, err := t.vol.Subs[i].Rmdir(ctx, &fop.RmdirReq{Req: h, Parent: at.Parent, Name: at.Name, GFID: g})
		if err != nil {
			return subvols.UnlessGone(err)
		}
		// Otherwise a power loss could bring the copy back, with the files that were moved out of it.
		return t.vol.MakeDurable(ctx, q, i, at.Parent)
	})
	if err == nil {
		err = commit()
	}
	if err == nil {
		t.vol.Inodes.Drop(g)
	} else {
		assert.Reached("failed-removal-heals-directory")
		t.lookupName(ctx, at, op)
	}
	return err
}

// Rename renames the directory src, replacing the empty directory dst if that is not nil. op has locked and looked up
// both names. The commit point is the rename of the copy on the new name's hashed subvolume. From then on the rename
// only goes forward: if a copy stays behind, Rename returns ENOTCONN, and a lookup of either name moves it.
//
// If the parent changes, the caller holds the tree lock, whose guards are in q. A sole directory must stay on its
// subvolume, and a distributed one needs a distributed parent.
func (t *Tree) Rename(ctx context.Context, q *fop.RenameReq, op subvols.Operation, oldHashed, newHashed int,
	src, dst *fop.LookupReply) (r *fop.RenameReply, err error) {
	g := src.Iatt.GFID
	from, to := fop.Link{Parent: q.OldParent, Name: q.OldName}, fop.Link{Parent: q.NewParent, Name: q.NewName}
	if IsSole(src) { // all that is below it is on one subvolume, whose bricks therefore notice a loop
		if r, err = t.replace(ctx, q, op, newHashed, g, dst); err == nil && r.Iatt.IsDir() {
			t.NoteRenamed(r.Iatt.GFID, to)
			t.vol.ShowOnly(&r.Iatt, newHashed)
		}
		return r, err
	}
	if err := t.checkMovable(g, q.NewParent); err != nil {
		return nil, err
	}
	if err := t.checkAncestors(ctx, q, op, g); err != nil {
		return nil, err
	}
	// The old name's subvolume gets the record too, because listings take the old name from there.
	record := layout.ReadRename(src.Xattrs).Next(to).Xattr()
	err = subvols.OnEach(slices.Compact([]int{newHashed, oldHashed}),
		func(i int) error { return t.setXattrs(ctx, i, g, record) })
	if err != nil && !fop.IsFull(err) { // without space for it, a crash is repaired like one of GlusterFS
		return nil, err
	}
	if r, err = t.replace(ctx, q, op, newHashed, g, dst); err != nil {
		return nil, err
	}

	places := slices.Repeat([]fop.Link{from}, len(t.vol.Subs))
	places[newHashed] = to
	if t.follow(ctx, q.Req, op, &src.Iatt, places, to, t.vol.WithCopies(newHashed)) != nil {
		t.lookupName(ctx, to, op)
		for _, a := range t.vol.LookupAll(ctx,
			&fop.LookupReq{Req: subvols.Unnoticed(), Parent: from.Parent, Name: from.Name}) {
			if !fop.IsGone(a.Err) && (a.Err != nil || a.Reply.Iatt.GFID == g) {
				return nil, syscall.ENOTCONN
			}
		}
	}
	t.NoteRenamed(g, to)
	// One copy does not know the directory's times and link count.
	r.Iatt.Atime, r.Iatt.Mtime, r.Iatt.Nlink = src.Iatt.Atime, src.Iatt.Mtime, src.Iatt.Nlink
	subvols.ShowDir(&r.Iatt)
	return r, nil
}

// replace commits the rename of directory g on the new name's hashed subvolume, and so removes dst if that is not nil.
func (t *Tree) replace(ctx context.Context, q *fop.RenameReq, op subvols.Operation, hashed int, g fop.GFID,
	dst *fop.LookupReply) (r *fop.RenameReply, err error) {
	commit := func() (err error) {
		if err := q.Guards.Err(); err != nil { // from here on, the name's lock is lost whenever the tree lock is
			return err
		}
		h := op.Locks.On(q.Req, hashed)
		h.Guards = slices.Concat(h.Guards, q.Guards)
		r, err = t.commitRename(ctx, fop.With(q, h), hashed, g)
		return err
	}
	if dst == nil {
		err = commit()
	} else if err = t.remove(ctx, &q.Req, op, hashed, fop.Link{Parent: q.NewParent, Name: q.NewName}, dst,
		commit); err == nil {
		r.Replaced = dst.Iatt
		r.Replaced.Nlink = 0
	}
	return r, err
}

// checkMovable refuses a rename of directory g that is known to leave a copy behind.
func (t *Tree) checkMovable(g, newParent fop.GFID) error {
	c, parent := t.vol.Inodes.Get(g), t.vol.Inodes.Get(newParent)
	switch {
	case !t.vol.AllUp():
		return syscall.ENOTCONN
	case c == nil || forbidden(c.Why):
	case fop.IsDown(c.Why): // the subvolume is back
		return syscall.EAGAIN
	case c.Why != nil:
		return unhealed(c)
	case parent != nil && forbidden(parent.Why):
		return parent.Why
	}
	return nil
}

// commitRename renames the deciding copy of directory g, and settles the outcome if only some replicas did it.
func (t *Tree) commitRename(ctx context.Context, q *fop.RenameReq, sub int, g fop.GFID) (*fop.RenameReply, error) {
	q.Hash = t.vol.HashOf(q.NewName)
	r, err := t.vol.Subs[sub].Rename(ctx, q)
	if !fop.IsHalfDone(err) {
		return r, err
	}
	own := subvols.Unnoticed()
	if cmp.Or(t.vol.DecideName(ctx, sub, q.NewParent, q.NewName),
		t.vol.DecideName(ctx, sub, q.OldParent, q.OldName)) != nil {
		return nil, syscall.ENOTCONN
	}
	now, e := t.vol.Subs[sub].Lookup(ctx, &fop.LookupReq{Req: own, Parent: q.NewParent, Name: q.NewName})
	if e == nil && now.Iatt.GFID == g {
		return &fop.RenameReply{Iatt: now.Iatt}, t.vol.CheckOwn(ctx, sub, &q.Req)
	}
	return nil, cmp.Or(subvols.UnlessGone(e), err)
}

// FinishRename moves the copies that a rename may have left behind, of a directory that has been found by its GFID.
// That finds a copy under any name, and a client which takes its names from listings may never look one up. The caller
// holds no lock. A failure is left to the next lookup.
func (t *Tree) FinishRename(ctx context.Context, found *fop.LookupReply) {
	g, number := found.Iatt.GFID, layout.ReadRename(found.Xattrs).Number
	if last, _ := t.finished.Get(g); number == 0 || number == last || IsSole(found) || !t.vol.AllUp() {
		return
	}
	places, home, err := t.findCopies(ctx, g)
	if err != nil || home.Name == "" {
		return
	} else if slices.ContainsFunc(places, func(at fop.Link) bool { return at.Name != "" && at != home }) {
		t.lookupName(ctx, home, subvols.Operation{})
	} else {
		t.finished.Add(g, number)
	}
}

// errRenamed says that a name is no longer the directory's, although a copy that cannot be moved still has it. In a
// snapshot that stays so for good.
var errRenamed = fmt.Errorf("the directory has been renamed: %w", syscall.EROFS)

// checkName refuses a name that only copies left behind by a committed rename have, with the error of unhealed for the
// lookup behind c. If both names led to the directory, a rename back to the old one would succeed without any effect.
//
// Nothing can be renamed on a read-only volume, and a directory in a loop can be reached only by its old name.
func (t *Tree) checkName(ctx context.Context, q *fop.LookupReq, m *merged, c *subvols.Inode) error {
	if q.Name == "" || len(m.missing) == 0 || fop.Errno(c.Why) == syscall.EROFS {
		return nil
	}
	g, here := m.Reply.Iatt.GFID, fop.Link{Parent: q.Parent, Name: q.Name}
	places, home, _ := t.findCopies(ctx, g) // the subvolumes that answer may know enough
	if home == here || home.Name == "" || !slices.Contains(places, here) || t.isBelow(ctx, home.Parent, g) {
		return nil
	}
	assert.Reached("old-name-of-directory-is-refused")
	return unhealed(c)
}

// gather brings all copies of a directory to where it belongs. That is usually the locked name q, but the new name if
// q is the old name of a committed rename.
func (t *Tree) gather(ctx context.Context, q *fop.LookupReq, op subvols.Operation, m *merged) error {
	here := fop.Link{Parent: q.Parent, Name: q.Name}
	places, home, err := t.findCopies(ctx, m.Reply.Iatt.GFID)
	switch {
	case err != nil:
		return err
	case home != here && home.Name != "":
		moved, err := t.lookupName(ctx, home, op)
		c := t.vol.Inodes.Get(m.Reply.Iatt.GFID)
		if err != nil || c == nil {
			return cmp.Or[error](subvols.UnlessGone(err), syscall.EAGAIN)
		}
		if fop.Errno(c.Why) == syscall.EROFS && !t.isBelow(ctx, home.Parent, m.Reply.Iatt.GFID) {
			return errRenamed
		}
		if fop.Errno(c.Why) != syscall.EINVAL || !t.isBelow(ctx, home.Parent, m.Reply.Iatt.GFID) {
			return unhealed(c) // it matters only if a copy is still here
		}
		if err := t.takeBack(ctx, m, moved, here); err != nil {
			return err
		}
	case m.clash:
		return syscall.EIO
	}
	if err := t.follow(ctx, subvols.Unnoticed(), op, &m.Reply.Iatt, places, here, m.missing); err != nil {
		return err
	}
	// If this undid a rename by GlusterFS over an empty directory, that directory needs its copies back.
	for _, left := range slices.Compact(places) {
		if left != here && left.Name != "" && !subvols.Hidden(left.Name) {
			t.lookupName(ctx, left, op)
		}
	}
	return nil
}

// findCopies returns where each subvolume has its copy of directory g, if anywhere, and where the directory belongs.
// That is the destination of its latest committed rename. Without a record it is the first place that a lookup would
// find, so all clients choose the same one. If the places differ, all subvolumes have to answer.
func (t *Tree) findCopies(ctx context.Context, g fop.GFID) (places []fop.Link, home fop.Link, err error) {
	own := subvols.Unnoticed()
	places = make([]fop.Link, len(t.vol.Subs))
	got := xlator.Each(len(places), func(i int) (*fop.LookupReply, error) {
		links, err := xlator.AskLinks(ctx, t.vol.Subs[i], own.Caller, g)
		for _, at := range links { // some may come from stale replicas
			r, e := t.vol.Subs[i].Lookup(ctx, &fop.LookupReq{Req: own, Parent: at.Parent, Name: at.Name,
				Want: subvols.LookupWant})
			if err = cmp.Or(err, subvols.UnlessGone(e)); e == nil && r.Iatt.GFID == g {
				places[i] = at
				return r, nil
			}
		}
		return nil, err
	})
	var visible []int
	for i, at := range places {
		if err = cmp.Or(err, got[i].Err); at.Name != "" && !subvols.Hidden(at.Name) {
			visible, home = append(visible, i), at
		}
	}
	if len(visible) > 0 && !slices.ContainsFunc(visible, func(i int) bool { return places[i] != home }) {
		return places, home, nil
	}
	var best []int64
	for _, i := range visible {
		at, r := places[i], layout.ReadRename(got[i].Reply.Xattrs)
		parent, e := t.vol.Subs[i].Lookup(ctx, &fop.LookupReq{Req: own, GFID: at.Parent, Want: subvols.LookupWant})
		if e != nil {
			return nil, fop.Link{}, e
		}
		share, _ := layout.Read(parent.Xattrs)
		hashed := share.Has(t.vol.Munger.Hash(at.Name))
		rank := []int64{bit(hashed || !t.isDrained(i, got[i].Reply)), bit(r.LeadsTo(at)) * int64(r.Number), bit(hashed)}
		if slices.Compare(rank, best) > 0 {
			best, home = rank, at
		}
	}
	return places, home, err
}

// follow durably moves the copies of dir on subs from their places to the locked name to, and creates those that do
// not exist. The copies that are already there are synced first, so a power loss cannot undo the decision alone.
//
// No copy is moved once op has lost a lock, since another client may have renamed the directory back by then.
func (t *Tree) follow(ctx context.Context, h fop.Req, op subvols.Operation, dir *fop.Iatt, places []fop.Link,
	to fop.Link, subs []int) error {
	var ahead []int
	parents := []fop.GFID{to.Parent}
	for i, at := range places {
		if at == to {
			ahead = append(ahead, i)
		} else if at.Name != "" {
			parents = append(parents, at.Parent)
		}
	}
	if err := t.vol.MakeDurableOn(ctx, &h, ahead, parents...); err != nil {
		return err
	}
	return subvols.OnEach(subs, func(i int) error {
		bound := op.Locks.On(h, i)
		bound.Guards = slices.Concat(bound.Guards, h.Guards)
		if err := t.placeCopy(ctx, bound, i, dir, places[i], to); err != nil || places[i].Name == "" {
			return err
		}
		// Later renames rely on this one, or copies could end up inside each other.
		return t.vol.MakeDurable(ctx, &h, i, places[i].Parent, to.Parent)
	})
}

// placeCopy renames the copy of dir on subvolume i, or creates it if from is zero. It never replaces a directory: one
// that is in the way gets a hidden name, until a lookup of its real name fetches it.
func (t *Tree) placeCopy(ctx context.Context, h fop.Req, i int, dir *fop.Iatt, from, to fop.Link) (err error) {
	sub, own := t.vol.Subs[i], subvols.Unnoticed()
	own.Caller.UID, own.Caller.GID = dir.UID, dir.GID
	move := func(from, to fop.Link) error {
		if err := h.Guards.Err(); err != nil { // a single brick does not check them
			return err
		}
		_, err := sub.Rename(ctx, &fop.RenameReq{Req: h, OldParent: from.Parent, OldName: from.Name,
			NewParent: to.Parent, NewName: to.Name, Flags: fop.RenameNoReplace})
		return err
	}
	for range subvols.CopyTries {
		if from.Name != "" {
			err = move(from, to)
		} else {
			_, err = sub.Mkdir(ctx, &fop.MkdirReq{Req: own, Parent: to.Parent, Name: to.Name, GFID: dir.GFID,
				Mode: dir.Mode})
		}
		if !fop.IsGone(err) && fop.Errno(err) != syscall.EEXIST {
			return err
		}
		there, err := sub.Lookup(ctx, &fop.LookupReq{Req: own, Parent: to.Parent, Name: to.Name})
		switch {
		case fop.IsGone(err): // the parent may be missing too
			if c, _ := t.learn(ctx, &own, to.Parent); c != nil && forbidden(c.Why) {
				err = c.Why
			}
		case err != nil || there.Iatt.GFID == dir.GFID:
			return err
		case there.Iatt.IsDir():
			err = move(to, fop.Link{Parent: to.Parent, Name: subvols.HiddenName(there.Iatt.GFID)})
		default:
			err = t.vol.DropLinkto(ctx, &own, i, to.Parent, to.Name, there.Iatt.GFID)
		}
		if subvols.UnlessGone(err) != nil {
			return err
		}
	}
	return syscall.EAGAIN
}
