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
	v   *Volume
	sub int
	// offline is tripped when the subvolume goes offline.
	offline *fop.Breaker
	// A brick identifies the grant by a session, and a replica set by a breaker (fop.LockReply).
	session uint64
	lost    *fop.Breaker
}

// BeforeLock is called before requesting a lock, so that any later disconnect counts. Call NoteGrant with the reply.
func (v *Volume) BeforeLock(sub int) HeldLock {
	v.mu.Lock()
	defer v.mu.Unlock()
	return HeldLock{v: v, sub: sub, offline: v.offline[sub]}
}

// NoteGrant records which connections the lock depends on.
func (l *HeldLock) NoteGrant(r *fop.LockReply) { l.session, l.lost = r.Session, r.Lost }

// Guards fail with ENOTCONN if the lock's subvolume has been offline. They fail with EREMCHG if the subvolume stayed
// online but lost the lock one replica at a time, so that the operation can start again.
func (l *HeldLock) Guards() fop.Guards {
	return fop.Guards{{Lost: l.offline, Err: syscall.ENOTCONN}, {Lost: l.lost, Err: syscall.EREMCHG}}
}

// HeldLocks are the locks that a piece of work relies on.
type HeldLocks []*HeldLock

// Guards returns those of all the locks.
func (ls HeldLocks) Guards() (all fop.Guards) {
	for _, l := range ls {
		all = append(all, l.Guards()...)
	}
	return all
}

// Check returns ErrLockLost if a lock is lost. It sends no message, so it misses a disconnect that the client has not
// noticed yet.
func (ls HeldLocks) Check() error {
	if ls.Guards().Err() != nil {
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
		q.Session, q.Guards = here[0].session, here.Guards()
		for i := range q.Guards {
			q.Guards[i].Err = ErrLockLost
		}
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
	l := &InodeLock{HeldLock: v.BeforeLock(sub), q: fop.InodelkReq{Req: fop.Req{Caller: caller}, GFID: g,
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
