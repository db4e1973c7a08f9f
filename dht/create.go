package dht

import (
	"context"
	"errors"
	"syscall"

	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// Create makes a file on its hashed subvolume. If that is full, the data goes to another one.
func (d *distribute) Create(ctx context.Context, q *fop.CreateReq) (*xlator.CreateReply, error) {
	if d.vol.Single() {
		r, err := d.vol.Subs[0].Create(ctx, q)
		if err == nil {
			d.showParent(&r.PreDir, &r.PostDir)
		}
		return r, err
	}
	n := newName{d: d, q: &q.Req, parent: q.Parent, name: q.Name, gfid: q.GFID}
	var r *xlator.CreateReply
	target, err := n.makeFile(ctx, func(sub xlator.Xlator, h fop.Req) (err error) {
		r, err = sub.Create(ctx, fop.With(q, h))
		return err
	})
	if err != nil {
		return nil, err
	}
	r.File = d.newOpenFile(r.File, target, q.GFID, q.Flags)
	d.showParent(&r.PreDir, &r.PostDir)
	return r, nil
}

// makeFile has a new file made where there is room for it, and returns that subvolume. do makes it, with the header h.
func (n *newName) makeFile(ctx context.Context, do func(sub xlator.Xlator, h fop.Req) error) (int, error) {
	d, q := n.d, n.q
	if err := n.checkFree(ctx); err != nil {
		return 0, err
	}
	for {
		hashed, err := d.tree.HashedOf(ctx, q, n.parent, n.name)
		if err != nil {
			return 0, err
		}
		target := d.vol.Place(hashed, d.vol.Room(ctx, q))
		if n.full {
			if i := d.vol.Roomiest(d.vol.AskRoom(ctx, q), hashed, newFileRoom); i >= 0 {
				target = i
			}
		}
		link, err := n.leadTo(ctx, hashed, target, &fop.Iatt{GFID: n.gfid, UID: q.Caller.UID, GID: q.Caller.GID})
		if err == nil {
			h := *q
			if target == hashed {
				h.Hash = n.hash
			} else {
				h.Still = link.lock.CheckHeld
			}
			err = do(d.vol.Subs[target], h)
			link.finish(ctx, err)
		}
		if err == nil {
			d.vol.Inodes.Set(n.gfid, &subvols.Inode{Cached: target})
			return target, nil
		}
		if n.findsFull(ctx, err) {
			continue
		}
		if err := n.prepareAgain(ctx, err); err != nil {
			return 0, err
		}
	}
}

// findsFull reports whether a try that failed with err is the first that found no room, and has made nothing.
func (n *newName) findsFull(ctx context.Context, err error) bool {
	if !fop.IsFull(err) || n.full {
		return false
	}
	n.full = true
	_, found := n.lookup(ctx)
	return fop.Errno(found) == syscall.ENOENT // else the error came after the deed
}

// newFileRoom is how much room a subvolume must have to get a file whose hashed one has none at all.
const newFileRoom = 1 << 20

// Mknod makes a node on its hashed subvolume. If the GFID is that of a file elsewhere, the file gets one more name.
// A file with content goes where Create would put it.
func (d *distribute) Mknod(ctx context.Context, q *fop.MknodReq) (*fop.EntryReply, error) {
	c := d.vol.Inodes.Get(q.GFID)
	if c == nil && q.Copy != nil && !d.vol.Single() {
		n := newName{d: d, q: &q.Req, parent: q.Parent, name: q.Name, gfid: q.GFID}
		var r *fop.EntryReply
		_, err := n.makeFile(ctx, func(sub xlator.Xlator, h fop.Req) (err error) {
			r, err = sub.Mknod(ctx, fop.With(q, h))
			return err
		})
		return d.entryReply(r, err)
	}
	if c != nil && !d.vol.Single() && !c.IsDir() {
		hashed, err := d.tree.HashedOf(ctx, &q.Req, q.Parent, q.Name)
		if err != nil {
			return nil, err
		}
		if c.Cached != hashed {
			return d.Link(ctx, &fop.LinkReq{Req: q.Req, GFID: q.GFID, Parent: q.Parent, Name: q.Name})
		}
	}
	return d.makeNode(ctx, &q.Req, q.Parent, q.Name, q.GFID, func(sub xlator.Xlator, h fop.Req) (*fop.EntryReply,
		error) {
		there := *q
		there.Req = h
		return sub.Mknod(ctx, &there)
	})
}

func (d *distribute) Symlink(ctx context.Context, q *fop.SymlinkReq) (*fop.EntryReply, error) {
	return d.makeNode(ctx, &q.Req, q.Parent, q.Name, q.GFID, func(sub xlator.Xlator, h fop.Req) (*fop.EntryReply,
		error) {
		there := *q
		there.Req = h
		return sub.Symlink(ctx, &there)
	})
}

// makeNode has a new inode made on its hashed subvolume: do does it there, with the header h. If that has no
// room at all, the inode goes where a file would.
func (d *distribute) makeNode(ctx context.Context, q *fop.Req, parent fop.GFID, name string, g fop.GFID,
	do func(sub xlator.Xlator, h fop.Req) (*fop.EntryReply, error)) (*fop.EntryReply, error) {
	h := *q
	if d.vol.Single() {
		return d.entryReply(do(d.vol.Subs[0], h))
	}
	n := newName{d: d, q: q, parent: parent, name: name, gfid: g}
	if err := n.checkFree(ctx); err != nil {
		return nil, err
	}
	for {
		hashed, err := d.tree.HashedOf(ctx, q, parent, name)
		if err != nil {
			return nil, err
		}
		h.Hash = n.hash
		r, err := do(d.vol.Subs[hashed], h)
		if err == nil {
			d.vol.Inodes.Set(g, &subvols.Inode{Cached: hashed})
			return d.entryReply(r, nil)
		}
		if d.vol.Inodes.Get(g) == nil && n.findsFull(ctx, err) { // a file that is there gets its names where it is
			_, err = n.makeFile(ctx, func(sub xlator.Xlator, h fop.Req) (err error) {
				r, err = do(sub, h)
				return err
			})
			return d.entryReply(r, err)
		}
		if err := n.prepareAgain(ctx, err); err != nil {
			return nil, err
		}
	}
}

// Link gives a file another name. All names of a file are on its cached subvolume.
func (d *distribute) Link(ctx context.Context, q *fop.LinkReq) (*fop.EntryReply, error) {
	if d.vol.Single() {
		return d.entryReply(onSingle(ctx, d, fop.LookupReq{Req: q.Req, GFID: q.GFID},
			func(i int) (*fop.EntryReply, error) { return d.vol.Subs[i].Link(ctx, q) }))
	}
	n := newName{d: d, q: &q.Req, parent: q.Parent, name: q.Name}
	if err := n.checkFree(ctx); err != nil {
		return nil, err
	}
	for {
		d.finder.ClearLastingMarks(ctx, n.moved, q.GFID)
		file, err := d.finder.LookupGFID(ctx, &fop.LookupReq{Req: fop.Req{Caller: q.Caller}, GFID: q.GFID,
			Want: subvols.LookupWant})
		if err != nil {
			return nil, err
		}
		if file.Iatt.IsDir() {
			return nil, syscall.EPERM
		}
		cached, err := d.finder.DataOf(ctx, &q.Req, q.GFID)
		if err != nil {
			return nil, err
		}
		hashed, err := d.tree.HashedOf(ctx, &q.Req, q.Parent, q.Name)
		if err != nil {
			return nil, err
		}
		var r *fop.EntryReply
		link, err := n.leadTo(ctx, hashed, cached, &file.Iatt)
		if err == nil {
			there := *q
			if cached == hashed {
				there.Hash = n.hash
			} else {
				there.Still = link.lock.CheckHeld
			}
			if r, err = d.vol.Subs[cached].Link(ctx, &there); err == nil {
				err = link.restore(ctx)
			}
			n.halfMade = n.halfMade || fop.IsHalfDone(err)
			link.finish(ctx, err)
		}
		if err == nil && !r.Iatt.Known() { // it migrates
			r.Iatt = file.Iatt
			if a, err := d.Stat(ctx, &fop.StatReq{Req: q.Req, GFID: q.GFID}); err == nil {
				r.Iatt = a.Iatt
			}
		}
		if err == nil {
			return d.entryReply(r, nil)
		}
		if err = n.prepareAgain(ctx, err); err != nil {
			if r, again, err := n.linkedBefore(ctx, q.GFID, err); !again {
				return r, err
			}
		}
	}
}

// linkedBefore answers a link that failed with err. If it was tried before, its own linkto file may be the name: the
// file has migrated to the subvolume where that was, and is one inode with it. Or some replicas have made the link,
// and healing has kept it (rebalanced replica 3, seed 44791).
//
// A mover may have removed that name as a leftover since, and EEXIST would be wrong (rebalanced replica 2, seed
// 100004271). Then the link is to be tried again.
func (n *newName) linkedBefore(ctx context.Context, g fop.GFID, err error) (r *fop.EntryReply, again bool, _ error) {
	if fop.Errno(err) != syscall.EEXIST || !n.led && !n.halfMade {
		return nil, false, err
	}
	switch there, found := n.lookup(ctx); {
	case found == nil && there.Iatt.GFID == g:
		r, err = n.d.entryReply(&fop.EntryReply{Iatt: there.Iatt}, nil)
	case fop.Errno(found) == syscall.ENOENT && n.taken < subvols.RaceTries:
		n.taken, n.led = n.taken+1, false
		return nil, true, nil
	}
	return r, false, err
}

// entryReply finishes the reply of a subvolume that made a name.
func (d *distribute) entryReply(r *fop.EntryReply, err error) (*fop.EntryReply, error) {
	if err == nil {
		d.showParent(&r.PreDir, &r.PostDir)
	}
	return r, err
}

// showParent makes the attributes of a directory in a reply those that the volume shows. Those of one copy are right if
// there is no other copy; else they are not known.
func (d *distribute) showParent(as ...*fop.Iatt) {
	for _, a := range as {
		if d.vol.Single() {
			subvols.ShowDir(a)
		} else {
			*a = fop.Iatt{}
		}
	}
}

// A newName is a name that an operation makes.
type newName struct {
	d      *distribute
	q      *fop.Req
	parent fop.GFID
	name   string
	gfid   fop.GFID     // the inode that is made with it; zero for another name of a file
	hash   fop.NameHash // for requests that make it on its hashed subvolume
	copies int          // how often missing copies of the directory were made for it
	moved  int          // how often it was tried again since something had moved
	taken  int          // how often it was there already, and a lookup did not find it
	full   bool         // the subvolume where it was tried had no room
	led    bool         // a linkto file was made for it
	// halfMade: some replicas may have made the link in a try that failed.
	halfMade bool
}

func (n *newName) lookup(ctx context.Context) (*fop.LookupReply, error) {
	return n.d.finder.Find(ctx, &fop.LookupReq{Req: fop.Req{Caller: n.q.Caller}, Parent: n.parent, Name: n.name},
		subvols.Operation{Making: true})
}

// checkFree returns EEXIST if the name is there, as far as its hashed subvolume cannot tell. In a directory that is not
// arranged (dht/locate/arrange.go) the name may be on another subvolume.
func (n *newName) checkFree(ctx context.Context) error {
	if subvols.Hidden(n.name) || n.name == missingNames {
		return syscall.EPERM
	}
	n.d.tree.EvenOutReturned(ctx, n.q, n.parent)
	lay, err := n.d.tree.LayoutOf(ctx, n.q, n.parent)
	if err != nil {
		return err
	}
	n.hash = n.d.vol.HashOf(n.name)
	hashed := lay.Search(n.hash.Sum)
	name := fop.Link{Parent: n.parent, Name: n.name}
	// In any case: it would be believed after the layout has changed back.
	absent := n.d.finder.Absent.Forget(name, hashed)
	if n.d.tree.HashedDecides(lay, hashed) {
		n.hash.Commit = lay[hashed].Commit // or names may be elsewhere, that nobody has looked for
		return nil
	}
	if absent {
		return nil
	}
	there, err := n.lookup(ctx)
	n.d.finder.Absent.Forget(name, hashed) // as the lookup may have noted
	switch {
	case err == nil && n.isOwn(there):
		return syscall.ENOTCONN
	case err == nil:
		return syscall.EEXIST
	case fop.Errno(err) == syscall.ENOENT:
		return nil
	}
	return err
}

// isOwn reports whether the name is there of an earlier try, which failed after the deed. That is not EEXIST.
func (n *newName) isOwn(there *fop.LookupReply) bool { return there.Iatt.GFID == n.gfid }

// prepareAgain puts right what kept a subvolume from making the name. nil: it can be tried again; else the error for
// the caller.
func (n *newName) prepareAgain(ctx context.Context, err error) error {
	switch e := fop.Errno(err); {
	case e == syscall.EREMCHG && n.moved < subvols.SettleTries: // the name belongs elsewhere now, or the file migrates
		n.moved++
		n.d.tree.DoubtLayout(ctx, n.moved, n.parent)
		return n.checkFree(ctx)
	case e == syscall.EREMCHG:
		return syscall.ENOTCONN
	case e == syscall.ESTALE && n.copies < subvols.CopyTries: // the subvolume lacks a copy of the directory
		n.copies++
		return n.d.tree.MakeAllCopies(ctx, n.q, n.parent)
	case e == syscall.EEXIST: // perhaps by a linkto file that leads nowhere: looking removes that
		there, found := n.lookup(ctx)
		switch {
		case fop.Errno(found) == syscall.ENOENT && n.taken < subvols.RaceTries:
			n.taken, n.copies = n.taken+1, 0
			return nil
		case fop.Errno(found) == syscall.ENOENT: // a disk does not let it go
			return syscall.EIO
		case found != nil:
			return found
		case n.isOwn(there):
			return syscall.ENOTCONN
		}
	}
	return err
}

// A leadingLink is the linkto file of a name that is being made, whose data is not on its hashed subvolume. The name is
// locked meanwhile: another client would take the linkto file for a leftover.
type leadingLink struct {
	n              *newName
	lock           *subvols.NameLock
	hashed, target int
	file           *fop.Iatt
}

// leadTo makes the linkto file of the name, if it needs one (else nil). Call finish when target has the name, or not.
func (n *newName) leadTo(ctx context.Context, hashed, target int, file *fop.Iatt) (*leadingLink, error) {
	if hashed == target {
		return nil, nil
	}
	lock, err := n.d.vol.LockName(ctx, n.q, hashed, n.parent, n.name)
	if err != nil {
		return nil, err
	}
	q := *n.q
	q.Hash = n.hash
	err = n.d.vol.MakeLinkto(ctx, &q, hashed, target, n.parent, n.name, file, false)
	if _, there := errors.AsType[*subvols.Named](err); there || err == nil {
		n.led = true
	}
	if err == nil {
		err = n.d.vol.MakeDurable(ctx, n.q, hashed, n.parent, file.GFID)
	}
	if err != nil {
		lock.Unlock(ctx)
		return nil, err
	}
	return &leadingLink{n, lock, hashed, target, file}, nil
}

// restore makes the linkto file again if it is gone. Target has the name by now, so no mover takes it any more.
//
// Until then a mover may have moved the file to the hashed subvolume and back, and removed this name there as a
// leftover. No lookup would find the link (rebalanced replica 3, seed 1000003904).
func (l *leadingLink) restore(ctx context.Context) error {
	if l == nil {
		return nil
	}
	n := l.n
	_, err := n.d.vol.Subs[l.hashed].Lookup(ctx,
		&fop.LookupReq{Req: subvols.OwnRequest(n.q), Parent: n.parent, Name: n.name})
	if !fop.IsGone(err) {
		return nil
	}
	return n.d.vol.MakeLinkto(ctx, n.q, l.hashed, l.target, n.parent, n.name, l.file, false)
}

// finish removes the linkto file if target failed to make the name, and unlocks the name. If it is gone, another client
// may make the name before this one tries again, even for the same file (seed 83085).
func (l *leadingLink) finish(ctx context.Context, err error) {
	if l == nil {
		return
	}
	if n := l.n; err != nil {
		gone, _ := n.d.finder.TakeBackLinkto(ctx, n.q, l.hashed, l.target, n.parent, n.name, l.file, err)
		n.led = !gone
	}
	l.lock.Unlock(ctx)
}
