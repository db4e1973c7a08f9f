package dht

import (
	"cmp"
	"context"
	"syscall"

	"github.com/gofs/gofs/dht/intent"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/internal/assert"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// Create creates a file on its hashed subvolume, or on another one if that is full or the file is to be a copy.
func (d *distribute) Create(ctx context.Context, q *fop.CreateReq) (*xlator.CreateReply, error) {
	if fop.IsReserved(q.Name) {
		return nil, syscall.EPERM
	}
	if d.vol.Single() {
		r, err := d.vol.Subs[0].Create(ctx, q)
		if err == nil {
			d.showParent(0, &r.Iatt, &r.PreDir, &r.PostDir)
		}
		return r, err
	}
	n := newName{d: d, q: &q.Req, parent: q.Parent, name: q.Name, gfid: q.GFID, beside: q.Beside}
	var r *xlator.CreateReply
	target, err := n.create(ctx, true, func(sub xlator.Xlator, h fop.Req) (err error) {
		r, err = sub.Create(ctx, fop.With(q, h))
		return err
	})
	if err != nil {
		return nil, err
	}
	r.File = d.newOpenFile(r.File, target, q.GFID, q.Flags)
	d.noteName(&r.Iatt, &r.PostDir)
	d.showParent(onlyIf(n.hash, n.hashed), &r.Iatt, &r.PreDir, &r.PostDir)
	return r, nil
}

// create has do create a new inode under the name, and returns its subvolume. A regular file avoids a hashed subvolume
// that is nearly full; other inodes go elsewhere only if it has no space at all.
func (n *newName) create(ctx context.Context, regular bool, do func(sub xlator.Xlator, h fop.Req) error) (int, error) {
	vol, q := n.d.vol, n.q
	err := n.checkFree(ctx)
	for err == nil {
		target := -1
		if n.full { // this also renews the numbers below, which may be what led to the full subvolume
			target = vol.MostFree(vol.AskSpace(ctx, q), n.hashed, newFileSpace)
		} else if !n.beside.IsZero() {
			target = n.d.placeOfCopy(ctx, q, n.beside)
		}
		if target < 0 && regular {
			space := vol.SpaceFor(ctx, q, n.home)
			target = subvols.AsGranted(q, n.hashed, n.d.tree.PlaceFile(ctx, n.parent, n.gfid, n.hashed, space))
		} else if target < 0 {
			target = n.hashed
		}
		if target != n.hashed && !n.d.tree.TryToDistribute(ctx, n.parent) {
			target = n.hashed
		}
		switch err = n.createOn(ctx, target, &fop.Iatt{GFID: n.gfid, UID: q.Caller.UID, GID: q.Caller.GID}, do); {
		case err == nil:
			vol.Inodes.Set(n.gfid, &subvols.Inode{Cached: target})
			n.d.notePlace(n.parent, n.gfid, n.hashed, target)
			return target, nil
		case vol.Inodes.Get(n.gfid) == nil && n.findsFull(ctx, err): // an existing file gets its names where it is
			err = nil
		default:
			err = n.prepareAgain(ctx, err)
		}
	}
	return 0, err
}

// findsFull reports whether err is the first lack of space, and the attempt has created nothing.
func (n *newName) findsFull(ctx context.Context, err error) bool {
	if !fop.IsFull(err) || n.full {
		return false
	}
	n.full = true
	_, found := n.lookup(ctx)
	return fop.Errno(found) == syscall.ENOENT // otherwise it failed after taking effect
}

// newFileSpace is the free space, in bytes, that a subvolume needs to take a file whose hashed subvolume has none.
const newFileSpace = 1 << 20

// Mknod creates an inode. If a file with the GFID exists, that file gets another name instead.
func (d *distribute) Mknod(ctx context.Context, q *fop.MknodReq) (r *fop.EntryReply, err error) {
	if fop.IsReserved(q.Name) {
		return nil, syscall.EPERM
	}
	if d.vol.Single() {
		r, err = d.vol.Subs[0].Mknod(ctx, q)
		return d.entryReply(r, 0, err)
	}
	c := d.vol.Inodes.Get(q.GFID)
	if c != nil && !c.IsDir() {
		hashed, err := d.tree.HashedOf(ctx, &q.Req, q.Parent, q.Name)
		if err != nil {
			return nil, err
		}
		if c.Cached != hashed {
			return d.Link(ctx, &fop.LinkReq{Req: q.Req, GFID: q.GFID, Parent: q.Parent, Name: q.Name})
		}
	}
	n := newName{d: d, q: &q.Req, parent: q.Parent, name: q.Name, gfid: q.GFID}
	_, err = n.create(ctx, c == nil && q.Copy != nil, func(sub xlator.Xlator, h fop.Req) (err error) {
		r, err = sub.Mknod(ctx, fop.With(q, h))
		return err
	})
	return d.entryReply(r, onlyIf(n.hash, n.hashed), err)
}

func (d *distribute) Symlink(ctx context.Context, q *fop.SymlinkReq) (r *fop.EntryReply, err error) {
	if fop.IsReserved(q.Name) {
		return nil, syscall.EPERM
	}
	if d.vol.Single() {
		r, err = d.vol.Subs[0].Symlink(ctx, q)
		return d.entryReply(r, 0, err)
	}
	n := newName{d: d, q: &q.Req, parent: q.Parent, name: q.Name, gfid: q.GFID}
	_, err = n.create(ctx, false, func(sub xlator.Xlator, h fop.Req) (err error) {
		r, err = sub.Symlink(ctx, fop.With(q, h))
		return err
	})
	return d.entryReply(r, onlyIf(n.hash, n.hashed), err)
}

// Link creates a hard link, on the subvolume with the file's data.
func (d *distribute) Link(ctx context.Context, q *fop.LinkReq) (*fop.EntryReply, error) {
	if fop.IsReserved(q.Name) {
		return nil, syscall.EPERM
	}
	if d.vol.Single() {
		r, err := onSingle(ctx, d, fop.LookupReq{Req: q.Req, GFID: q.GFID},
			func(i int) (*fop.EntryReply, error) { return d.vol.Subs[i].Link(ctx, q) })
		return d.entryReply(r, 0, err)
	}
	if q.Alternative != nil {
		q = d.besideData(ctx, q)
	}
	n := newName{d: d, q: &q.Req, parent: q.Parent, name: q.Name}
	if err := n.checkFree(ctx); err != nil {
		return nil, err
	}
	// The caches save a lookup. If they are wrong, the brick refuses the file.
	for cachedOnly := q.Was.Type == fop.TypeReg; ; cachedOnly = false {
		file := &fop.LookupReply{Iatt: q.Was}
		if !cachedOnly {
			d.finder.ClearLastingMarks(ctx, n.moved, q.GFID)
			var err error
			if file, err = d.finder.LookupGFID(ctx, &fop.LookupReq{Req: fop.Req{Caller: q.Caller}, GFID: q.GFID,
				Want: subvols.LookupWant}); err != nil {
				return nil, err
			}
		}
		if file.Iatt.IsDir() {
			return nil, syscall.EPERM
		}
		cached, err := d.finder.DataOf(ctx, &q.Req, q.GFID)
		if err != nil {
			return nil, err
		}
		var r *fop.EntryReply
		err = n.createOn(ctx, cached, &file.Iatt, func(sub xlator.Xlator, h fop.Req) (err error) {
			r, err = sub.Link(ctx, fop.With(q, h))
			return err
		})
		if err == nil && !r.Iatt.Known() { // the file is migrating
			r.Iatt = file.Iatt
			if a, err := d.Stat(ctx, &fop.StatReq{Req: q.Req, GFID: q.GFID}); err == nil {
				r.Iatt = a.Iatt
			}
		}
		if err == nil {
			return d.entryReply(r, onlyIf(n.hash, n.hashed), nil)
		}
		if cachedOnly && fop.IsGone(err) {
			continue
		}
		if err = n.prepareAgain(ctx, err); err != nil {
			if r, again, err := n.linkedBefore(ctx, q.GFID, err); !again {
				return r, err
			}
		}
	}
}

// besideData returns a link with one of its alternative names that hashes to the file's subvolume, if it finds one.
func (d *distribute) besideData(ctx context.Context, q *fop.LinkReq) *fop.LinkReq {
	data := d.takePlace(q.GFID)
	if data >= 0 && d.vol.Inodes.Get(q.GFID) == nil { // a listing has shown it, and the unlink will ask again
		d.vol.Inodes.Set(q.GFID, &subvols.Inode{Cached: data})
	} else if data < 0 {
		data, _ = d.finder.DataOf(ctx, &q.Req, q.GFID) // the link will get the same error
	}
	chosen := *q
	for range 16 * len(d.vol.Subs) {
		if hashed, err := d.tree.HashedOf(ctx, &q.Req, q.Parent, chosen.Name); err != nil || hashed == data {
			return &chosen
		}
		chosen.Name = q.Alternative()
	}
	d.widenSoon(q.Parent) // a buffered change cannot make a wide directory in a sole one
	return &chosen
}

// linkedBefore answers a link that failed with err. EEXIST may be caused by an earlier attempt of the same link:
// healing kept it, or a migration turned its linkto file into the file. If a mover has since removed that name as a
// leftover, the link has to be tried again.
func (n *newName) linkedBefore(ctx context.Context, g fop.GFID, err error) (r *fop.EntryReply, again bool, _ error) {
	if fop.Errno(err) != syscall.EEXIST || !n.maybeMade {
		return nil, false, err
	}
	switch there, found := n.lookup(ctx); {
	case found == nil && there.Iatt.GFID == g:
		r, err = n.d.entryReply(&fop.EntryReply{Iatt: there.Iatt}, several, nil)
	case fop.Errno(found) == syscall.ENOENT && n.taken < subvols.RaceTries:
		n.taken, n.maybeMade = n.taken+1, false
		return nil, true, nil
	}
	return r, false, err
}

// entryReply completes a subvolume's reply to a create. only is as for showParent.
func (d *distribute) entryReply(r *fop.EntryReply, only int, err error) (*fop.EntryReply, error) {
	if err == nil {
		d.noteName(&r.Iatt, &r.PostDir)
		d.showParent(only, &r.Iatt, &r.PreDir, &r.PostDir)
	}
	return r, err
}

// showParent adjusts a subvolume's view of a directory before and after a change to the name of the inode named. only
// is the subvolume with the only copy, or several. One of several has only partial attributes, and they are of no use
// if the link count may have changed.
func (d *distribute) showParent(only int, named, pre, post *fop.Iatt) {
	if only != several {
		d.vol.ShowOnly(pre, only)
		d.vol.ShowOnly(post, only)
		return
	}
	if post.Known() {
		d.streaks.update(post.GFID, func(s *streak) { s.refused = post.Flags&fop.IattWriteDelegated == 0 })
	}
	*pre, *post = fop.Iatt{}, post.Partial()
	if !named.Known() || named.IsDir() {
		*post = fop.Iatt{}
	}
}

// A newName is a name that an operation creates, in one or more attempts.
type newName struct {
	d      *distribute
	q      *fop.Req
	parent fop.GFID
	name   string
	gfid   fop.GFID // of the new inode; zero for a hard link
	beside fop.GFID // fop.CreateReq.Beside
	// hashed, home and hash come from the layout under which checkFree found the name free.
	hashed int
	home   int // layout.Layout.Home
	hash   fop.NameHash

	copies    int  // attempts that found a copy of the parent missing
	moved     int  // attempts that were refused with EREMCHG
	taken     int  // attempts that met a name which a lookup then did not find
	full      bool // an attempt ran out of space
	relieved  bool // the directory's layout was changed because of that
	maybeMade bool // an attempt that failed may have created the name
}

func (n *newName) lookup(ctx context.Context) (*fop.LookupReply, error) {
	return n.d.finder.Find(ctx, &fop.LookupReq{Req: fop.Req{Caller: n.q.Caller}, Parent: n.parent, Name: n.name},
		subvols.Operation{Changing: true})
}

// checkFree returns EEXIST if the name exists without its hashed subvolume knowing, as it can in a directory that is
// not arranged. The result holds for one layout version, which the brick checks when it creates the name.
func (n *newName) checkFree(ctx context.Context) error {
	tree := n.d.tree
	n.d.vol.AwaitFinish(n.parent, n.name)
	tree.ReconcileReturned(ctx, n.q, n.parent)
	sum := n.d.vol.Munger.Hash(n.name)
	lay, err := tree.LayoutFor(ctx, n.q, n.parent, sum)
	if err != nil {
		return err
	}
	n.hashed, n.home = lay.Search(sum), lay.Home()
	n.hash = lay[n.hashed].Expect(sum)
	if tree.HashedDecides(lay, n.hashed) || n.d.finder.Absent.Take(fop.Link{Parent: n.parent, Name: n.name}, n.hashed,
		n.hash) {
		return nil
	}
	switch there, err := n.lookup(ctx); {
	case err == nil && n.isOwn(there):
		return syscall.ENOTCONN
	case fop.Errno(err) != syscall.ENOENT:
		return cmp.Or[error](err, syscall.EEXIST)
	}
	return nil
}

// isOwn reports whether an earlier attempt created the name although it failed, in which case EEXIST would be wrong.
func (n *newName) isOwn(there *fop.LookupReply) bool { return there.Iatt.GFID == n.gfid }

// prepareAgain removes the cause of an attempt's error. It returns nil if another attempt should follow.
func (n *newName) prepareAgain(ctx context.Context, err error) error {
	switch e := fop.Errno(err); {
	case e == syscall.EREMCHG && n.moved < subvols.SettleTries: // the layout has changed, or the file is migrating
		n.moved++
		n.d.tree.DoubtLayout(ctx, n.moved, n.parent)
		return n.checkFree(ctx)
	case e == syscall.EREMCHG:
		return syscall.ENOTCONN
	case e == syscall.ESTALE && n.copies < subvols.CopyTries: // the subvolume lacks a copy of the directory
		n.copies++
		if err := n.d.tree.MakeAllCopies(ctx, n.q, n.parent); err != nil {
			return err
		}
		return n.checkFree(ctx)
	case e == syscall.ENOSPC && !n.relieved && !fop.IsHalfDone(err) && n.d.tree.Relieve(ctx, n.parent, n.name):
		n.relieved, n.full = true, false
		return n.checkFree(ctx)
	case e == syscall.EEXIST: // perhaps a stale linkto file, which a lookup removes
		there, found := n.lookup(ctx)
		switch {
		case fop.Errno(found) == syscall.ENOENT && n.taken < subvols.RaceTries:
			n.taken, n.copies = n.taken+1, 0
			return nil
		case fop.Errno(found) == syscall.ENOENT: // the linkto file cannot be removed
			return syscall.EIO
		case found != nil:
			return found
		case n.isOwn(there):
			return syscall.ENOTCONN
		}
	}
	return err
}

// createOn has do create the name on subvolume target, with the header h. If the name hashes elsewhere, it is locked
// and gets its linkto file first. A crash in between leaves a linkto file without a file, which a lookup removes.
func (n *newName) createOn(ctx context.Context, target int, file *fop.Iatt,
	do func(sub xlator.Xlator, h fop.Req) error) error {
	if n.hashed != target && (n.hash.Sole || n.d.tree.MayBeSole(n.parent)) {
		if err := n.d.tree.Distribute(ctx, n.parent); err != nil {
			return err
		} else if err := n.checkFree(ctx); err != nil {
			return err
		}
	}
	vol, h, hashed := n.d.vol, *n.q, n.hashed
	if hashed == target {
		h.Hash = n.hash
		assert.That(h.Hash.Known, "distribution 5")
		err := do(vol.Subs[target], h)
		n.maybeMade = n.maybeMade || fop.IsHalfDone(err)
		return err
	}
	lock, err := vol.LockName(ctx, n.q, hashed, n.parent, n.name)
	if err != nil {
		return err
	}
	name := &intent.Name{Link: fop.Link{Parent: n.parent, Name: n.name}, Vol: vol, Hashed: hashed,
		Locks: subvols.NameLocks{lock}, Own: subvols.UnnoticedFor(n.q)}
	defer name.Unlock(ctx)
	if err := name.Fence(ctx, target); err != nil {
		return err
	}
	if err = name.Announce(ctx, n.hash, target, file); err != nil && !fop.IsHalfDone(err) {
		assert.Reached("refused-linkto-creates-nothing")
		return err
	} else if err == nil {
		name.AssertAnnounced(target)
		err = do(vol.Subs[target], name.On(h, target))
	}
	if err == nil && (!n.gfid.IsZero() || lock.IsDelegated()) {
		return nil
	} else if err != nil && !fop.IsDown(err) {
		name.Unfence(ctx)
		// If this fails, the next lookup does it.
		n.d.finder.Find(ctx, &fop.LookupReq{Req: name.Own, Parent: n.parent, Name: n.name},
			subvols.Operation{}.With(lock))
	}
	// A hard link races with movers, which do not know its name yet. One may have turned the linkto file into the file
	// itself, or removed it as a leftover.
	r, found := vol.Subs[hashed].Lookup(ctx, &fop.LookupReq{Req: name.Own, Parent: n.parent, Name: n.name})
	n.maybeMade = n.maybeMade || err == nil || !fop.IsGone(found) && (found != nil || r.Iatt.GFID == file.GFID)
	if err == nil && fop.IsGone(found) {
		return vol.MakeLinkto(ctx, n.q, hashed, target, n.parent, n.name, file)
	}
	return err
}
