package dht

import (
	"context"
	"fmt"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
)

// A lock dies with its connection, and then another client gets it. The first client would go on, and undo that one's
// work. So a change that relies on a lock is bound to it, and the lock's subvolume refuses the change once the lock is
// lost (heldLocks.bind).
//
// A subvolume knows only of its own locks. So work that must be exclusive on two subvolumes takes a lock on each.
// Example: a file's migration (migrate_locks.go).

// errLockLost: a lock may have gone to another client. It is an ENOTCONN.
var errLockLost = fmt.Errorf("a lock was lost with its connection: %w", syscall.ENOTCONN)

// A heldLock is a lock of any kind that a subvolume has granted.
type heldLock struct {
	d      *distribute
	sub    int
	caller *fop.Caller
	gfid   fop.GFID // of the inode that is locked, or of the name's directory
	downs  uint64   // how often the subvolume was lost before
	// Of these two one is 0: a brick tells a session (fop.Req.Session), a replica set a ticket (fop.AskHeld).
	session, ticket uint64
}

// beforeLock is called before a lock is asked for: a loss of the subvolume counts from then on. noteGrant follows.
func (d *distribute) beforeLock(sub int, caller *fop.Caller, g fop.GFID) heldLock {
	return heldLock{d: d, sub: sub, caller: caller, gfid: g, downs: d.downs[sub].Load()}
}

// noteGrant notes over which connections the lock was granted. Without it no change could be bound to the lock.
func (l *heldLock) noteGrant(r *fop.LockReply) { l.session, l.ticket = r.Session, r.Ticket }

// checkHeld returns an error if the lock may have gone to another client. ENOTCONN: its subvolume was lost meanwhile.
// EREMCHG: too many of its replicas were lost, one after the other; then the operation begins anew.
func (l *heldLock) checkHeld(ctx context.Context) error {
	if l.d.downs[l.sub].Load() != l.downs {
		return syscall.ENOTCONN
	}
	if l.ticket == 0 {
		return nil
	}
	r, err := l.d.subs[l.sub].State(ctx, &fop.StateReq{Req: fop.Req{Caller: l.caller}, GFID: l.gfid,
		Ask: fop.AskHeld, Number: l.ticket})
	if err == nil && !r.Yes {
		return syscall.EREMCHG
	}
	return err
}

// heldLocks are the locks that a piece of work relies on.
type heldLocks []*heldLock

// checkHeld is heldLock.checkHeld for all of them: the first error.
func (ls heldLocks) checkHeld(ctx context.Context) error {
	for _, l := range ls {
		if err := l.checkHeld(ctx); err != nil {
			return err
		}
	}
	return nil
}

// check is checkHeld for work that does not begin anew by itself: its error is errLockLost. It sends no message, so a
// loss that this client has not heard of yet shows only when a bound request fails.
func (ls heldLocks) check(ctx context.Context) error {
	if ls.checkHeld(ctx) != nil {
		return errLockLost
	}
	return nil
}

// bind returns q as the header of a change on subvolume sub, which is refused with ENOTCONN once a lock there is lost.
func (ls heldLocks) bind(q fop.Req, sub int) fop.Req {
	var here heldLocks
	for _, l := range ls {
		if l.sub == sub {
			here = append(here, l)
		}
	}
	if len(here) > 0 { // the first lock has the oldest connection
		q.Session, q.Still = here[0].session, here.check
	}
	return q
}

// An inodeLock keeps other clients from an inode, in one domain.
type inodeLock struct {
	heldLock
	q fop.InodelkReq
}

// lockInode locks inode g on subvolume sub.
func (d *distribute) lockInode(ctx context.Context, sub int, caller *fop.Caller, g fop.GFID, domain string,
	cmd fop.LockCmd, typ fop.LkType) (*inodeLock, error) {
	l := &inodeLock{heldLock: d.beforeLock(sub, caller, g), q: fop.InodelkReq{Req: fop.Req{Caller: caller}, GFID: g,
		Domain: domain, Owner: d.newOwner(), Cmd: cmd, Type: typ}}
	r, err := d.subs[sub].Inodelk(ctx, &l.q)
	if err != nil {
		return nil, err
	}
	l.noteGrant(r)
	return l, nil
}

func (l *inodeLock) unlock(ctx context.Context) {
	q := l.q
	q.Cmd = fop.LockUnlock
	l.d.subs[l.sub].Inodelk(context.WithoutCancel(ctx), &q) // if it fails, the lock went with the connection
}
