package recovery

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/xlators/fop"
)

// After a lost reply, the next attempt asks the bricks for the outcome (outcomes.go). Where they keep none, it goes by
// the GFIDs that its names lead to. This file has all the recipes for that, other than those of the replay.
//
// Most requests can be done twice. These cannot, and TestNamesChangedOnce and TestResent make each of them twice:
//
//	mknod, mkdir, symlink, create   the GFID is made from the request's number, and is looked for (createdBefore)
//	link                            EEXIST is a success if the name has the file's GFID
//	unlink, rmdir                   ENOENT is a success, and a name that another client has used since (removedBefore)
//	rename                          what the two names refer to shows how far it came (renamedBefore)
//	rename with RENAME_EXCHANGE     what the names were before is kept in Memory (exchangedBefore)
//	rename with RENAME_WHITEOUT     the whiteout's GFID tells how far the earlier attempt came (renameWhiteout)
//	setxattr with XATTR_CREATE      EEXIST is a success if the value is the same (setBefore)
//	removexattr                     ENODATA is a success (unlessRemovedBefore)
//	write to the end of a file      the bricks have a receipt (appends.go)

// An Attempt is one try at a request that cannot simply be carried out twice.
type Attempt struct {
	// Request is the same for all attempts at a request, in all processes that share a Memory. Later requests have
	// higher numbers, and none has 0.
	Request uint64
	// Repeated says that an earlier attempt, perhaps by an earlier process, may have taken effect.
	Repeated bool
	// Subject is the inode whose name an unlink, rmdir or rename takes away, or zero if the front end cannot tell.
	Subject fop.GFID
}

// ErrAlreadyDone is the result of a Create that an earlier attempt has carried out. It is never wrapped.
var ErrAlreadyDone = fmt.Errorf("an earlier attempt has taken effect: %w", syscall.EALREADY)

// NewGFID returns the GFID for what a request creates, which is the same in all its attempts.
func (c *Client) NewGFID(a Attempt) fop.GFID { return c.memory.gfid(a.Request) }

// decideNames has the replicas of a directory agree on its names, before a change is made again. Most of them may have
// made it, and a lookup say so; a listing of another one would not. If they cannot agree now, the lookup counts.
// again is fop.DecideReq.Again. It returns false if they could not agree.
func (c *Client) decideNames(dir fop.GFID, again string) bool {
	_, err := c.top.Decide(background, &fop.DecideReq{Req: fop.Req{Caller: &fop.Caller{Time: fop.Unnoticed}}, GFID: dir,
		Again: again, What: fop.DecideNames})
	return !fop.IsDown(err)
}

// DecideName returns when no change of a name, by any client, has reached only some replicas. It passes over sets
// that are offline, where a lookup fails as well.
func (c *Client) DecideName(at fop.Link) {
	c.top.Decide(background, &fop.DecideReq{Req: fop.Req{Caller: &fop.Caller{Time: fop.Unnoticed}},
		GFID: at.Parent, Only: at.Name, What: fop.DecideNames})
}

// mayBeMade reports whether err may mean that an earlier attempt has made the name. Distribution answers ENOTCONN when
// it finds the very inode that it is to make.
func mayBeMade(err error) bool { return fop.Errno(err) == syscall.EEXIST || fop.IsDown(err) }

// madeBefore is called when an attempt to give the inode g a name has failed with err. It succeeds if an earlier
// attempt has.
func (o *operation) madeBefore(at fop.Link, g fop.GFID, err error) (*fop.EntryReply, error) {
	if !o.Repeated || !mayBeMade(err) {
		return nil, err
	}
	iatt, lerr := o.lookup(at)
	if IsTransient(lerr) {
		return nil, lerr
	}
	if lerr != nil || iatt.GFID != g {
		return nil, err
	}
	return &fop.EntryReply{Iatt: iatt}, nil
}

// unlessRemovedBefore returns err, unless that is the errno for something missing, which an earlier attempt may have
// removed.
func (a Attempt) unlessRemovedBefore(err error, missing syscall.Errno) error {
	if a.Repeated && fop.Errno(err) == missing {
		return nil
	}
	return err
}

// removedBefore reports whether an earlier attempt has removed a name. Unless the bricks deny that, the request is not
// repeated on another file that has the name now.
func (o *operation) removedBefore(at fop.Link) (bool, error) {
	earlier := o.earlier()
	if earlier.outcome == fop.OutcomeNotDone && !o.unsettled {
		return false, nil
	}
	iatt, err := o.lookup(at) // this also removes a linkto file that is left
	if earlier.isDone() || err == nil && !o.mayBeSubject(iatt.GFID) {
		return true, earlier.result(syscall.ENOENT, nil)
	}
	return false, unlessGone(err)
}

// mayBeSubject reports whether g can be the inode that the request was made for.
func (o *operation) mayBeSubject(g fop.GFID) bool {
	return o.Subject == g || o.Subject.IsZero() && o.c.front.MayBeSubject(g)
}

// NoteSource records which inode a paused rename is about, unless that is known already. source returns zero if it
// cannot tell. It must not be used for an exchange.
func (c *Client) NoteSource(a Attempt, source func() fop.GFID) {
	if _, known := c.memory.exchange(a.Request); known {
		return
	}
	if g := source(); !g.IsZero() {
		c.memory.setExchange(a.Request, [2]fop.GFID{g})
	}
}

// renamedBefore finds out what an earlier attempt at a rename has achieved. It has to be repeated if it is not done
// and there is no error.
func (o *operation) renamedBefore(from, to fop.Link) (done bool, err error) {
	if !o.Repeated {
		return false, nil
	}
	earlier := o.earlier()
	source, sourceErr := o.lookup(from) // the lookups also complete a rename that is past its commit point
	target, targetErr := o.lookup(to)
	switch err := cmp.Or(unlessGone(sourceErr), unlessGone(targetErr)); {
	case err != nil:
		return false, err
	case earlier.isDone():
		return true, nil
	case earlier.outcome == fop.OutcomeNotDone && !o.unsettled && (sourceErr != nil || source.GFID != target.GFID):
		return false, nil
	case sourceErr != nil || !o.mayBeSubject(source.GFID):
		// The file has left its old name. If it is not at the new one, another client may have claimed it, and
		// programs that share a queue in this way rely on only one of them succeeding.
		noted, _ := o.c.memory.exchange(o.Request)
		if subject := cmp.Or(o.Subject, noted[0]); !subject.IsZero() && subject != target.GFID {
			targetErr = syscall.ENOENT
		}
		return true, earlier.result(syscall.ENOENT, targetErr)
	case source.GFID == target.GFID && !source.IsDir():
		// A rename across subvolumes was interrupted, and another one would leave both names. This cannot be what the
		// program asked for, since Rename is not called for two names of one file.
		_, err := o.c.Unlink(o.ctx, o.Attempt, &fop.UnlinkReq{Req: o.header(), Parent: from.Parent, Name: from.Name})
		return true, err
	}
	return false, nil
}

// exchangedBefore reports whether an earlier attempt has exchanged two names. Both exist before and after it, so doing
// it again would undo it. What they refer to before the exchange is therefore kept for the next attempt.
func (o *operation) exchangedBefore(one, other fop.Link) (bool, error) {
	earlier := o.earlier()
	if earlier.isDone() {
		return true, nil
	}
	first, err := o.lookup(one)
	if err != nil {
		return false, err
	}
	second, err := o.lookup(other)
	if err != nil {
		return false, err
	}
	now := [2]fop.GFID{first.GFID, second.GFID}
	if was, ok := o.c.memory.exchange(o.Request); ok {
		switch {
		case earlier.outcome == fop.OutcomeNotDone, now == was:
			return false, nil
		case earlier.outcome == fop.OutcomeUnknown:
			return false, ErrOutcomeUnknown
		case earlier.err != nil:
			return false, earlier.err
		}
		// Another client may have replaced one of the files since.
		return now[0] == was[1] || now[1] == was[0], nil
	}
	o.c.memory.setExchange(o.Request, now)
	return false, nil
}

// renameWhiteout leaves a whiteout, a character device 0:0, under the old name: overlays so remember that a name of a
// lower layer is gone. It is made first, under a name of its own, and gets its place right after the file has left. A
// crash between the two leaves the file renamed, and the old name free.
func (o *operation) renameWhiteout(plain fop.RenameReq) (*fop.RenameReply, error) {
	plain.Flags &^= unix.RENAME_WHITEOUT
	c, dir, g := o.c, plain.OldParent, o.c.NewGFID(o.Attempt)
	if o.Repeated {
		if a, err := o.lookup(fop.Link{Parent: dir, Name: plain.OldName}); err == nil && a.GFID == g {
			return &fop.RenameReply{}, nil // an earlier attempt did it all
		}
	}
	q, name := fop.Req{Caller: &fop.Caller{Time: o.caller.Time}}, ".gofs-whiteout-"+g.String()
	_, err := c.top.Mknod(o.ctx, &fop.MknodReq{Req: q, Parent: dir, Name: name, GFID: g, Type: fop.TypeChr})
	if err != nil {
		_, err = o.madeBefore(fop.Link{Parent: dir, Name: name}, g, err)
	}
	if err != nil {
		return nil, err
	}
	r, err := c.Rename(o.ctx, o.Attempt, &plain)
	if err == nil {
		r = &fop.RenameReply{Iatt: r.Iatt}  // the directory changes once more
		_, err = c.Rename(o.ctx, Attempt{}, // no earlier attempt did this part, and the ID stands for the first
			&fop.RenameReq{Req: o.header(), OldParent: dir, OldName: name, NewParent: dir, NewName: plain.OldName})
	} else if !IsTransient(err) {
		c.top.Unlink(o.ctx, &fop.UnlinkReq{Req: q, Parent: dir, Name: name, GFID: g})
	}
	if IsTransient(err) {
		return nil, syscall.ENOTCONN // the next attempt has to find out how far this one came
	}
	return r, err
}

// setBefore is called when q has failed with err. It returns nil if an earlier attempt has created the xattrs.
func (o *operation) setBefore(q *fop.SetxattrReq, err error) error {
	if !o.Repeated || fop.Errno(err) != syscall.EEXIST {
		return err
	}
	for _, x := range q.Xattrs {
		r, gerr := o.c.top.Getxattr(o.ctx, &fop.GetxattrReq{Req: o.header(), GFID: q.GFID, Name: x.Name})
		if IsTransient(gerr) {
			return gerr
		}
		if gerr != nil || len(r.Xattrs) != 1 || !bytes.Equal(r.Xattrs[0].Value, x.Value) {
			return err
		}
	}
	return nil
}

// exchange returns the GFIDs that two names had before a request exchanged them, or that of a paused rename's source.
// It returns false if nothing was recorded.
func (m *Memory) exchange(request uint64) (was [2]fop.GFID, ok bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for i := range exchanges {
		b := m.data[memoryExchanges+i*exchangeSize:]
		if binary.NativeEndian.Uint64(b) == request {
			return [2]fop.GFID{fop.GFID(b[8:24]), fop.GFID(b[24:40])}, true
		}
	}
	return was, false
}

// setExchange keeps what exchange returns, in place of the oldest one.
func (m *Memory) setExchange(request uint64, was [2]fop.GFID) {
	m.mu.Lock()
	defer m.mu.Unlock()
	number := binary.NativeEndian.Uint64
	oldest := m.data[memoryExchanges:]
	for i := range exchanges {
		if b := m.data[memoryExchanges+i*exchangeSize:]; number(b) < number(oldest) {
			oldest = b
		}
	}
	binary.NativeEndian.PutUint64(oldest, 0)
	copy(oldest[8:], was[0][:])
	copy(oldest[24:], was[1][:])
	binary.NativeEndian.PutUint64(oldest, request)
}
