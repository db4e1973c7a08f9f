package subvols

import (
	"context"
	"slices"
	"syscall"
	"time"

	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/xlators/fop"
)

// EntryDomain is the lock domain of names. A name is locked on its hashed subvolume.
const EntryDomain = "dht.entry.sync"

// AllNames stands for all names of a directory in a lock request.
const AllNames = ""

// A NameLock keeps other clients from changing a name.
type NameLock struct {
	HeldLock
	q     *fop.EntrylkReq
	under *fop.Delegation // see fop.LockReply.Under

	// See DropLinktoOnUnlock.
	last     func(context.Context)
	linkto   fop.GFID
	finished chan struct{} // closed after an unlock in the background
}

// NewOwner returns a fresh lock owner. An operation must use one owner for all its names. Otherwise a client that wants
// the whole directory could queue behind the first lock, and the second lock behind that client.
func (v *Volume) NewOwner() fop.LkOwner { return fop.LkOwner(v.owners.Add(1)) }

// LockName locks a name on its hashed subvolume sub, or on the first subvolume if sub is -1. It returns EREMCHG if the
// name no longer hashes there.
func (v *Volume) LockName(ctx context.Context, q *fop.Req, sub int, parent fop.GFID, name string) (*NameLock, error) {
	return v.LockNameAs(ctx, q, v.NewOwner(), sub, parent, name)
}

// LockNameAs is LockName for an owner that may hold other names.
func (v *Volume) LockNameAs(ctx context.Context, q *fop.Req, owner fop.LkOwner, sub int, parent fop.GFID,
	name string) (*NameLock, error) {
	req := fop.EntrylkReq{Req: fop.Req{Caller: q.Caller}, GFID: parent, Domain: EntryDomain, Owner: owner, Name: name}
	v.AwaitFinish(parent, name)
	if sub < 0 {
		return v.entrylk(ctx, 0, req)
	}
	checked := req
	checked.Hash = v.HashOf(name)
	l, err := v.entrylk(ctx, sub, checked)
	if fop.IsMoved(err) { // the refusal may come from a replica that missed a layout change
		l, err = v.entrylk(ctx, sub, req)
	} else if err == nil && (l.under == nil || !checked.Hash.Known) {
		return l, nil
	}
	if err != nil {
		return nil, err
	}
	if err := l.checkRange(ctx, checked.Hash.Sum); err != nil {
		l.Unlock(ctx)
		return nil, err
	}
	return l, nil
}

// checkRange returns EREMCHG unless the locked subvolume has the range for a hash, where no brick has checked that. A
// range shrinks only under a lock on all names, so one lookup serves for as long as a delegation lasts.
func (l *NameLock) checkRange(ctx context.Context, sum uint32) error {
	has := func(xs []fop.Xattr) bool { e, _ := layout.Read(xs); return e.Has(sum) }
	if l.under != nil {
		if xs := l.under.Xattrs.Load(); xs != nil && has(*xs) {
			return nil
		}
	}
	r, err := l.v.Subs[l.sub].Lookup(ctx,
		&fop.LookupReq{Req: fop.Req{Caller: l.q.Caller}, GFID: l.q.GFID, Want: []string{layout.Xattr}})
	if err != nil {
		return err
	}
	if l.under != nil {
		l.under.Xattrs.Store(&r.Xattrs)
	}
	if !has(r.Xattrs) {
		return syscall.EREMCHG
	}
	return nil
}

// IsDelegated reports whether the lock was granted under a write delegation on its directory, and that has lasted. No
// other client has then changed any name there, on the lock's subvolume.
func (l *NameLock) IsDelegated() bool {
	return l.under != nil && l.under.Recalled.Err() == nil && l.Guards().Err() == nil
}

// LockEntry locks a name in another domain, on any subvolume.
func (v *Volume) LockEntry(ctx context.Context, q *fop.Req, domain string, sub int, at fop.Link) (*NameLock, error) {
	return v.entrylk(ctx, sub, fop.EntrylkReq{Req: fop.Req{Caller: q.Caller}, GFID: at.Parent, Domain: domain,
		Owner: v.NewOwner(), Name: at.Name})
}

func (v *Volume) entrylk(ctx context.Context, sub int, q fop.EntrylkReq) (*NameLock, error) {
	q.Cmd = fop.LockWait
	l := &NameLock{HeldLock: v.BeforeLock(sub), q: &q}
	r, err := v.Subs[sub].Entrylk(ctx, &q)
	if err != nil {
		return nil, err
	}
	l.NoteGrant(r)
	l.under = r.Under
	return l, nil
}

// HealPatience is how long a repair waits for a lock. It may already hold others, out of the lock order, so waiting
// indefinitely could deadlock.
const HealPatience = time.Second

// Patiently waits at most HealPatience for a lock, and then returns EAGAIN.
func Patiently[L any](ctx context.Context, lock func(context.Context) (L, error)) (L, error) {
	wait, cancel := context.WithTimeout(ctx, HealPatience)
	defer cancel()
	l, err := lock(wait)
	if err != nil && ctx.Err() == nil && wait.Err() != nil {
		err = syscall.EAGAIN
	}
	return l, err
}

// LockNameToHeal is LockName with the limit of Patiently.
func (v *Volume) LockNameToHeal(ctx context.Context, q *fop.Req, sub int, parent fop.GFID,
	name string) (*NameLock, error) {
	return Patiently(ctx, func(ctx context.Context) (*NameLock, error) { return v.LockName(ctx, q, sub, parent, name) })
}

// Unlock releases the lock, even if ctx has ended.
func (l *NameLock) Unlock(ctx context.Context) {
	if l.last != nil {
		if l.finishLater() {
			return
		}
		l.v.finishing.await(removing(l.sub, l.linkto))
	}
	l.finishNow(ctx)
}

// finishNow takes any last step, and releases the lock.
func (l *NameLock) finishNow(ctx context.Context) {
	if l.last != nil {
		l.last(ctx)
	}
	q := *l.q
	q.Cmd = fop.LockUnlock
	if _, err := l.v.Subs[l.sub].Entrylk(context.WithoutCancel(ctx), &q); err != nil && !fop.IsDown(err) {
		l.v.Log.Warn("cannot release an entry lock", "subvol", l.v.Names[l.sub], "gfid", q.GFID, "op_errno",
			fop.Errno(err))
	}
}

// NameLocks are the locks of one operation.
type NameLocks []*NameLock

// Unlock releases all locks in parallel.
func (ls NameLocks) Unlock(ctx context.Context) {
	OnEach(ls, func(l *NameLock) error { l.Unlock(ctx); return nil })
}

// Of returns the lock on a name, or nil.
func (ls NameLocks) Of(parent fop.GFID, name string) *NameLock {
	for _, l := range ls {
		if l.q.GFID == parent && l.q.Name == name {
			return l
		}
	}
	return nil
}

// On returns q as the header of a change on subvolume sub. That subvolume refuses it if a lock there is lost, and a
// replica set does not send it if any of the locks is known to be lost. The errors are those of HeldLock.Guards.
func (ls NameLocks) On(q fop.Req, sub int) fop.Req {
	held := HeldOf(ls)
	q = held.Bind(q, sub)
	q.Guards = held.Guards()
	return q
}

// HeldOf converts name locks, so that they can be checked together with others.
func HeldOf(locks []*NameLock) (held HeldLocks) {
	for _, l := range locks {
		held = append(held, &l.HeldLock)
	}
	return held
}

// An Operation tells a lookup on whose behalf it runs. The zero value is a plain lookup.
type Operation struct {
	Locks    NameLocks // already held, so a repair must not wait for them
	Changing bool      // the name is about to change, so a repair that fails is an error
	// Everywhere has all subvolumes asked at once, without trusting the hashed one to know its range.
	Everywhere bool
	// Distributing has a sole directory get its other copies.
	Distributing bool
	// Expected, if set, is the subvolume on which the caches place the name's file. It is asked together with the
	// hashed one, which saves a round trip if the caches are right.
	Expected *int
}

// HasLocked reports whether the operation holds the name that q looks up.
func (o Operation) HasLocked(q *fop.LookupReq) bool {
	return o.Locks.Of(q.Parent, q.Name) != nil
}

// With returns the operation with one more lock.
func (o Operation) With(l *NameLock) Operation {
	o.Locks = append(slices.Clone(o.Locks), l)
	return o
}
