package intent

import (
	"cmp"
	"context"
	"errors"
	"syscall"

	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
)

// ErrRace means that another client created or unlinked the new name, which it can do without a lock. The rename has
// had no effect and should start again.
var ErrRace = errors.New("another client changed the name")

// Rename gives the name n to the file src, replacing the file dst if that is not nil. Both names of q are locked, and
// oldHashed is the hashed subvolume of the old one. The caller must call Unlock afterwards.
//
// After ENOTCONN or a disk's error the outcome is unknown. After any other error the rename has not happened.
func (n *Name) Rename(ctx context.Context, q *fop.RenameReq, oldHashed int, src, dst *Entry) (*fop.RenameReply, error) {
	subs, s := []int{src.Sub}, state{file: src}
	var err error
	switch {
	case dst != nil && dst.Sub != src.Sub:
		subs = append(subs, dst.Sub)
		if err := n.fence(ctx, subs, false); err != nil {
			return nil, err
		}
		err = n.park(ctx, q, &s, dst)
	case dst == nil && src.Sub != n.Hashed:
		if err := n.Fence(ctx, src.Sub); err != nil {
			return nil, err
		}
		err = n.Announce(ctx, n.Vol.HashOf(n.Name), src.Sub, &src.Iatt)
	}
	if err != nil {
		if e := fop.Errno(err); e == syscall.EEXIST || e == syscall.ENOENT || fop.IsUnexpected(err) {
			return nil, ErrRace
		}
		n.recover(ctx, subs) // if this fails, the next lookup does it
		return nil, err
	}

	if dst == nil {
		n.AssertAnnounced(src.Sub)
	}
	commit := fop.With(q, n.On(q.Req, src.Sub))
	commit.NotDir, commit.OnlyFile = true, true // in a sole directory, other clients take no lock on the old name
	if s.parked != nil {
		commit.IfUnchanged, commit.Replaces = nil, fop.GFID{} // park has checked those
	} else if dst != nil && src.Sub != n.Hashed {
		// There is no fence. If our lock is lost, another client may remove dst, and the linkto file that we rely on.
		commit.Replaces = dst.Iatt.GFID
	}
	if src.Sub == n.Hashed {
		commit.Hash = n.Vol.HashOf(n.Name)
	} else {
		commit.Flags = 0 // the hashed subvolume has checked RenameNoReplace, and a stale linkto file may be here
	}
	r, err := n.Vol.Subs[src.Sub].Rename(ctx, commit)
	if err != nil {
		return n.failed(ctx, q, src, subs, err)
	}

	if dst != nil && dst.Sub == src.Sub && src.Sub != n.Hashed {
		if err := n.relink(ctx, src); err != nil {
			return nil, err
		}
	}
	if s.parked != nil {
		dst.Iatt.Nlink--
	}
	if err := n.cleanUp(ctx, q, oldHashed, s); err != nil {
		n.Vol.Log.Info("cannot clean up after a rename; the next lookup or rebalance will", "gfid", src.Iatt.GFID,
			"op_errno", fop.Errno(err))
	}
	if s.parked != nil {
		r.Replaced = dst.Iatt
	}
	return r, nil
}

// Fence comes before Announce. If the name's lock is lost, it keeps other clients from removing the linkto file while
// the request that creates the name is still on its way to subvolume target.
func (n *Name) Fence(ctx context.Context, target int) error {
	return n.fence(ctx, []int{target}, false)
}

// Announce durably creates the linkto file for a free name that is about to be created on subvolume target.
func (n *Name) Announce(ctx context.Context, hash fop.NameHash, target int, file *fop.Iatt) error {
	own := n.On(n.Own, n.Hashed)
	own.Hash = hash
	if err := n.Vol.MakeLinkto(ctx, &own, n.Hashed, target, n.Parent, n.Name, file); err != nil {
		return err
	}
	err := n.Vol.MakeDurable(ctx, &n.Own, n.Hashed, n.Parent, file.GFID)
	n.announced = err == nil
	return err
}

// park durably gives the name to an intent and moves dst aside. It adds both to s.
func (n *Name) park(ctx context.Context, q *fop.RenameReq, s *state, dst *Entry) error {
	id := fop.Iatt{GFID: fop.NewGFID(), UID: dst.Iatt.UID, GID: dst.Iatt.GID}
	s.parked, s.parkedAs = dst, ParkedName(id.GFID, n.Name)
	s.links = []Entry{{n.Hashed, &fop.LookupReply{Iatt: id}}}
	own, target := n.On(n.Own, n.Hashed), s.file.Sub
	if target == n.Hashed {
		target = dst.Sub
	}
	record := fop.Xattr{Name: layout.IntentXattr, Value: []byte(q.OldParent.String() + "/" + q.OldName)}
	install := func(over fop.GFID) error {
		return n.Vol.ReplaceInodeWithLinkto(ctx, &own, n.Hashed, target, n.Link, over, &id, record)
	}
	sync := func() error { return n.Vol.MakeDurable(ctx, &n.Own, n.Hashed, n.Parent, id.GFID) }
	if dst.Sub != n.Hashed {
		return inTurn(func() error { return install(fop.GFID{}) }, sync,
			func() error {
				return n.move(ctx, dst.Sub, n.Name, s.parkedAs, fop.RenameReq{IfUnchanged: q.IfUnchanged})
			},
			func() error { return n.Vol.MakeDurable(ctx, &n.Own, dst.Sub, n.Parent) })
	}

	// Other clients can unlink and create this name without a lock. An exchange parks whichever file has it by now.
	err := n.Vol.MakeLinkto(ctx, &own, n.Hashed, target, n.Parent, s.parkedAs, &id, record)
	if err == nil {
		err = n.move(ctx, n.Hashed, s.parkedAs, n.Name,
			fop.RenameReq{Flags: fop.RenameExchange, IfUnchanged: q.IfUnchanged, Replaces: q.Replaces})
	}
	switch fop.Errno(err) {
	case 0:
		return sync()
	case syscall.ENOENT, syscall.EBUSY: // the latter is fop.ErrOtherWriter or fop.ErrUnexpected
		n.Vol.DropLinkto(ctx, &own, n.Hashed, n.Parent, s.parkedAs, id.GFID)
	case syscall.EINVAL: // the brick's filesystem cannot exchange names
		n.Vol.DropLinkto(ctx, &own, n.Hashed, n.Parent, s.parkedAs, id.GFID)
		link := &fop.LinkReq{Req: own, GFID: dst.Iatt.GFID, Parent: n.Parent, Name: s.parkedAs}
		if _, err = n.Vol.Subs[n.Hashed].Link(ctx, link); fop.IsGone(err) {
			return syscall.ENOENT
		} else if err != nil {
			return err
		}
		if err = install(dst.Iatt.GFID); err == nil {
			return sync()
		} else if fop.IsUnexpected(err) { // no intent refers to the hidden name
			n.Vol.Subs[n.Hashed].Unlink(ctx, &fop.UnlinkReq{Req: own, Parent: n.Parent, Name: s.parkedAs})
		}
	}
	return err
}

// inTurn runs steps until one fails.
func inTurn(steps ...func() error) error {
	for _, step := range steps {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}

// relink gives the name's linkto file the GFID of a file that has replaced another one on the same subvolume. With the
// old GFID it still leads there, so it is enough that some linkto file exists.
func (n *Name) relink(ctx context.Context, file *Entry) error {
	err := n.Vol.ReplaceWithLinkto(ctx, new(n.On(n.Own, n.Hashed)), n.Hashed, file.Sub, n.Parent, n.Name, &file.Iatt)
	if fop.IsDown(err) || fop.IsMoved(err) { // the lock is lost, so another client may have unlinked the name
		err = n.Vol.MakeLinkto(ctx, &n.Own, n.Hashed, file.Sub, n.Parent, n.Name, &file.Iatt)
		if err != nil && fop.Errno(err) != syscall.EEXIST {
			return syscall.ENOTCONN
		}
	}
	return nil
}

// cleanUp removes what a committed rename no longer needs, once the commit is durable.
func (n *Name) cleanUp(ctx context.Context, q *fop.RenameReq, oldHashed int, s state) error {
	unsynced := []fop.GFID{q.OldParent, q.NewParent}
	if s.parked != nil {
		if err := n.Vol.MakeDurable(ctx, &n.Own, s.file.Sub, unsynced...); err != nil {
			return err
		}
		unsynced = nil
	}
	if oldHashed != s.file.Sub {
		n.Locks.Of(q.OldParent, q.OldName).DropLinktoOnUnlock(n.Own, s.file.Iatt.GFID, s.file.Sub, unsynced...)
	}
	if s.parked == nil {
		return nil
	}
	return n.settle(ctx, s, subvols.OwnRequest(&q.Req))
}

// failed ends a rename whose commit returned the error why, and finds out whether it took effect anyway.
func (n *Name) failed(ctx context.Context, q *fop.RenameReq, src *Entry, subs []int,
	why error) (*fop.RenameReply, error) {
	if !fop.IsHalfDone(why) {
		if len(n.fences) > 0 {
			n.recover(ctx, subs) // if this fails, the next lookup does it
		}
		if fop.IsUnexpected(why) {
			return nil, ErrRace
		}
		return nil, why
	}
	file, unrepaired, err := n.recover(ctx, subs)
	if cmp.Or(err, unrepaired, n.Vol.DecideName(ctx, src.Sub, q.OldParent, q.OldName)) != nil {
		return nil, syscall.ENOTCONN
	}
	old, err := n.Vol.Subs[src.Sub].Lookup(ctx, &fop.LookupReq{Req: n.Own, Parent: q.OldParent, Name: q.OldName})
	hasOld, hasNew := err == nil && old.Iatt.GFID == src.Iatt.GFID, file != nil && file.Iatt.GFID == src.Iatt.GFID
	switch {
	case subvols.UnlessGone(err) != nil || hasOld == hasNew:
		return nil, syscall.ENOTCONN
	case hasOld:
		return nil, fop.Errno(why)
	}
	return &fop.RenameReply{Iatt: file.Iatt}, n.Vol.CheckOwn(ctx, src.Sub, &q.Req)
}
