package subvols

import (
	"context"
	"fmt"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
)

// A lock dies with its connection, and then another client gets it. The first client would go on, and undo that one's
// work. So a change that relies on a lock is bound to it, and the lock's subvolume refuses the change once the lock is
// lost (HeldLocks.bind).
//
// A subvolume knows only of its own locks. So work that must be exclusive on two subvolumes takes a lock on each.
// Example: a file's migration (dht/handover).

// ErrLockLost: a lock may have gone to another client. It is an ENOTCONN.
var ErrLockLost = fmt.Errorf("a lock was lost with its connection: %w", syscall.ENOTCONN)

// A HeldLock is a lock of any kind that a subvolume has granted.
type HeldLock struct {
	v      *Volume
	sub    int
	caller *fop.Caller
	gfid   fop.GFID // of the inode that is locked, or of the name's directory
	downs  uint64   // how often the subvolume was lost before
	// Of these two one is 0: a brick tells a session (fop.Req.Session), a replica set a ticket.
	session, ticket uint64
}

// BeforeLock is called before a lock is asked for: a loss of the subvolume counts from then on. NoteGrant follows.
func (v *Volume) BeforeLock(sub int, caller *fop.Caller, g fop.GFID) HeldLock {
	return HeldLock{v: v, sub: sub, caller: caller, gfid: g, downs: v.downs[sub].Load()}
}

// NoteGrant notes over which connections the lock was granted. Without it no change could be bound to the lock.
func (l *HeldLock) NoteGrant(r *fop.LockReply) { l.session, l.ticket = r.Session, r.Ticket }

// CheckHeld returns an error if the lock may have gone to another client. ENOTCONN: its subvolume was lost meanwhile.
// EREMCHG: too many of its replicas were lost, one after the other; then the operation begins anew.
func (l *HeldLock) CheckHeld(ctx context.Context) error {
	if l.v.downs[l.sub].Load() != l.downs {
		return syscall.ENOTCONN
	}
	if l.ticket != 0 && !l.v.Subs[l.sub].Holds(l.ticket) {
		return syscall.EREMCHG
	}
	return nil
}

// HeldLocks are the locks that a piece of work relies on.
type HeldLocks []*HeldLock

// CheckHeld is HeldLock.CheckHeld for all of them: the first error.
func (ls HeldLocks) CheckHeld(ctx context.Context) error {
	for _, l := range ls {
		if err := l.CheckHeld(ctx); err != nil {
			return err
		}
	}
	return nil
}

// Check is CheckHeld for work that does not begin anew by itself: its error is ErrLockLost. It sends no message, so a
// loss that this client has not heard of yet shows only when a bound request fails.
func (ls HeldLocks) Check(ctx context.Context) error {
	if ls.CheckHeld(ctx) != nil {
		return ErrLockLost
	}
	return nil
}

// Bind returns q as the header of a change on subvolume sub, which is refused with ENOTCONN once a lock there is lost.
func (ls HeldLocks) Bind(q fop.Req, sub int) fop.Req {
	var here HeldLocks
	for _, l := range ls {
		if l.sub == sub {
			here = append(here, l)
		}
	}
	if len(here) > 0 { // the first lock has the oldest connection
		q.Session, q.Still = here[0].session, here.Check
	}
	return q
}

// An InodeLock keeps other clients from an inode, in one domain.
type InodeLock struct {
	HeldLock
	q fop.InodelkReq
}

// LockInode locks inode g on subvolume sub.
func (v *Volume) LockInode(ctx context.Context, sub int, caller *fop.Caller, g fop.GFID, domain string,
	cmd fop.LockCmd, typ fop.LkType) (*InodeLock, error) {
	l := &InodeLock{HeldLock: v.BeforeLock(sub, caller, g), q: fop.InodelkReq{Req: fop.Req{Caller: caller}, GFID: g,
		Domain: domain, Owner: v.NewOwner(), Cmd: cmd, Type: typ}}
	r, err := v.Subs[sub].Inodelk(ctx, &l.q)
	if err != nil {
		return nil, err
	}
	l.NoteGrant(r)
	return l, nil
}

func (l *InodeLock) Unlock(ctx context.Context) {
	q := l.q
	q.Cmd = fop.LockUnlock
	l.v.Subs[l.sub].Inodelk(context.WithoutCancel(ctx), &q) // if it fails, the lock went with the connection
}
