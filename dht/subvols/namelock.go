package subvols

import (
	"cmp"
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
	q *fop.EntrylkReq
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
	if sub < 0 {
		return v.entrylk(ctx, 0, req)
	}
	checked := req
	checked.Hash = v.HashOf(name)
	l, err := v.entrylk(ctx, sub, checked)
	if !fop.IsMoved(err) {
		return l, err
	}
	// The refusal may come from a replica that missed a layout change, so check against a good copy under the lock.
	if l, err = v.entrylk(ctx, sub, req); err != nil {
		return nil, err
	}
	r, err := v.Subs[sub].Lookup(ctx, &fop.LookupReq{Req: req.Req, GFID: parent, Want: []string{layout.Xattr}})
	if err == nil {
		if e, _ := layout.Read(r.Xattrs); e.Has(checked.Hash.Sum) {
			return l, nil
		}
	}
	l.Unlock(ctx)
	return nil, cmp.Or[error](err, syscall.EREMCHG)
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
}

// HasLocked reports whether the operation holds the name that q looks up.
func (o Operation) HasLocked(q *fop.LookupReq) bool {
	return slices.ContainsFunc(o.Locks, func(l *NameLock) bool { return l.q.GFID == q.Parent && l.q.Name == q.Name })
}

// With returns the operation with one more lock.
func (o Operation) With(l *NameLock) Operation {
	o.Locks = append(slices.Clone(o.Locks), l)
	return o
}
