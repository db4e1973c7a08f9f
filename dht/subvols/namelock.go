package subvols

import (
	"context"
	"slices"
	"syscall"
	"time"

	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/xlators/fop"
)

// EntryDomain is the lock domain in which names are locked.
const EntryDomain = "dht.entry.sync"

// A NameLock keeps other clients from a name.
type NameLock struct {
	HeldLock
	q *fop.EntrylkReq
}

// AllNames stands for all names of a directory in lock requests.
const AllNames = ""

// LockName locks (parent, name) on its hashed subvolume; -1: it has none, and the first subvolume is taken. EREMCHG:
// the name does not belong there any more.
func (v *Volume) LockName(ctx context.Context, q *fop.Req, sub int, parent fop.GFID, name string) (*NameLock,
	error) {
	return v.LockNameAs(ctx, q, v.NewOwner(), sub, parent, name)
}

// NewOwner returns the owner of new locks. What locks several names uses one owner for them. Else a client that wants
// all names of the directory could wait for the first lock, and the second one for that client.
func (v *Volume) NewOwner() fop.LkOwner { return fop.LkOwner(v.owners.Add(1)) }

// LockNameAs is LockName for an owner that may have locked other names.
func (v *Volume) LockNameAs(ctx context.Context, q *fop.Req, owner fop.LkOwner, sub int, parent fop.GFID,
	name string) (*NameLock, error) {
	r := fop.Req{Caller: q.Caller}
	if sub >= 0 {
		r.Hash = v.HashOf(name)
	}
	sub = max(sub, 0)
	l := &NameLock{HeldLock: v.BeforeLock(sub, q.Caller, parent), q: &fop.EntrylkReq{Req: r, GFID: parent,
		Domain: EntryDomain, Owner: owner, Cmd: fop.LockWait, Name: name}}
	err := l.take(ctx)
	if fop.IsMoved(err) {
		err = l.lockAnyway(ctx)
	}
	if err != nil {
		return nil, err
	}
	return l, nil
}

// take waits for the lock.
func (l *NameLock) take(ctx context.Context) error {
	r, err := l.v.Subs[l.sub].Entrylk(ctx, l.q)
	if err == nil {
		l.NoteGrant(r)
	}
	return err
}

// lockAnyway takes the lock after a brick has refused it. Of a replica set that brick may be the one that has missed
// the change of the layout. So the layout is read from a good copy, with the lock held. EREMCHG: the refusal was right.
func (l *NameLock) lockAnyway(ctx context.Context) error {
	hash := l.q.Hash
	l.q.Hash = fop.NameHash{}
	sub := l.v.Subs[l.sub]
	if err := l.take(ctx); err != nil {
		return err
	}
	r, err := sub.Lookup(ctx, &fop.LookupReq{Req: fop.Req{Caller: l.q.Caller}, GFID: l.q.GFID,
		Want: []string{layout.Xattr}})
	if err == nil {
		v, _ := fop.XattrOf(r.Xattrs, layout.Xattr)
		if e, _ := layout.Parse(v); !e.Has(hash.Sum) {
			err = syscall.EREMCHG
		}
	}
	if err != nil {
		l.Unlock(ctx)
	}
	return err
}

// HealPatience is how long healing waits for a name that another client changes. Healing may hold locks of other names
// already, in no order: if it waited for ever, two clients could wait for each other.
const HealPatience = time.Second

// LockNameToHeal is LockName with that limit. EAGAIN: another client still has the name.
func (v *Volume) LockNameToHeal(ctx context.Context, q *fop.Req, sub int, parent fop.GFID, name string) (*NameLock,
	error) {
	wait, cancel := context.WithTimeout(ctx, HealPatience)
	defer cancel()
	l, err := v.LockName(wait, q, sub, parent, name)
	if err != nil && ctx.Err() == nil && wait.Err() != nil {
		return nil, syscall.EAGAIN
	}
	return l, err
}

func (l *NameLock) Unlock(ctx context.Context) {
	q := *l.q
	q.Cmd = fop.LockUnlock
	if _, err := l.v.Subs[l.sub].Entrylk(context.WithoutCancel(ctx), &q); err != nil && !fop.IsDown(err) {
		l.v.Log.Warn("cannot release an entry lock", "subvol", l.v.Names[l.sub], "gfid", q.GFID, "op_errno",
			fop.Errno(err))
	}
}

// HeldOf returns the locks of several names, to be checked together.
func HeldOf(locks []*NameLock) (held HeldLocks) {
	for _, l := range locks {
		held = append(held, &l.HeldLock)
	}
	return held
}

// An operation is what looks a name up. A lookup may heal, and then must neither wait for the operation's own locks nor
// finish its rename.
type Operation struct {
	Locked   []fop.Link // names that it has locked
	Renaming fop.GFID   // a linkto file that a rename of this file left is no name yet
	Making   bool       // the name is to be made
	Refused  bool       // the hashed subvolume cannot say whether names belong there
}

// IsRepeating reports whether the operation is a rename, and link the linkto file that an earlier rename of that file
// to that name has left. The name counts as free then, but the linkto file stays. It may have replaced another file:
// without it the name would have neither, if this rename fails too (rebalanced replica 3, seed 25728).
func (o Operation) IsRepeating(q *fop.LookupReq, link *fop.LookupReply) bool {
	return link.Iatt.GFID == o.Renaming && IsMoving(link.Xattrs, q.Parent, q.Name)
}

func (o Operation) HasLocked(q *fop.LookupReq) bool {
	return slices.Contains(o.Locked, fop.Link{Parent: q.Parent, Name: q.Name})
}

// With returns the operation with one more name locked.
func (o Operation) With(q *fop.LookupReq) Operation {
	o.Locked = append(slices.Clone(o.Locked), fop.Link{Parent: q.Parent, Name: q.Name})
	return o
}
