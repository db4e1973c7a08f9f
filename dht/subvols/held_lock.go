package subvols

import (
	"context"
	"fmt"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
)

// A lock ends with its connection, perhaps before its holder notices. So a change that relies on a lock is bound to it,
// and the subvolume refuses the change once the lock is lost (HeldLocks.Bind). A subvolume knows only its own locks, so
// work that must be exclusive on two subvolumes takes a lock on each.

// ErrLockLost is the ENOTCONN for a lock that another client may hold by now.
var ErrLockLost = fmt.Errorf("a lock was lost with its connection: %w", syscall.ENOTCONN)

// A HeldLock is a lock of any kind that a subvolume has granted.
type HeldLock struct {
	v      *Volume
	sub    int
	caller *fop.Caller
	gfid   fop.GFID // of the inode that is locked, or of the name's directory
	downs  uint64   // how often the subvolume had gone offline before
	// A brick identifies the grant by a session (fop.Req.Session), and a replica set by a ticket. The other is 0.
	session, ticket uint64
}

// BeforeLock is called before requesting a lock, so that any later disconnect counts. Call NoteGrant with the reply.
func (v *Volume) BeforeLock(sub int, caller *fop.Caller, g fop.GFID) HeldLock {
	return HeldLock{v: v, sub: sub, caller: caller, gfid: g, downs: v.downs[sub].Load()}
}

// NoteGrant records which connections the lock depends on.
func (l *HeldLock) NoteGrant(r *fop.LockReply) { l.session, l.ticket = r.Session, r.Ticket }

// CheckHeld returns ENOTCONN if the lock's subvolume has been offline. It returns EREMCHG if the subvolume stayed
// online but lost the lock one replica at a time, so that the operation can start again.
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

// CheckHeld returns the first error of HeldLock.CheckHeld.
func (ls HeldLocks) CheckHeld(ctx context.Context) error {
	for _, l := range ls {
		if err := l.CheckHeld(ctx); err != nil {
			return err
		}
	}
	return nil
}

// Check is like CheckHeld, but always fails with ErrLockLost. Neither sends a message, so they miss a disconnect that
// the client has not noticed yet.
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

// Unlock releases the lock, even if ctx has ended.
func (l *InodeLock) Unlock(ctx context.Context) {
	q := l.q
	q.Cmd = fop.LockUnlock
	l.v.Subs[l.sub].Inodelk(context.WithoutCancel(ctx), &q) // if it fails, the lock went with the connection
}
