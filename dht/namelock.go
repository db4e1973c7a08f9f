package dht

import (
	"context"
	"slices"
	"syscall"
	"time"

	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/xlators/fop"
)

// entryDomain is the lock domain in which names are locked.
const entryDomain = "dht.entry.sync"

// A nameLock keeps other clients from a name.
type nameLock struct {
	heldLock
	q *fop.EntrylkReq
}

// allNames stands for all names of a directory in lock requests.
const allNames = ""

// hashOf is the hash for requests about a name to its hashed subvolume, if they do not rely on that one to know all
// such names. A hidden name may be on any.
func (d *distribute) hashOf(name string) fop.NameHash {
	if name == allNames || hidden(name) {
		return fop.NameHash{}
	}
	return fop.NameHash{Known: true, Sum: d.munger.Hash(name), Commit: fop.NoCommit}
}

// lockName locks (parent, name) on its hashed subvolume; -1: it has none, and the first subvolume is taken. EREMCHG:
// the name does not belong there any more.
func (d *distribute) lockName(ctx context.Context, q *fop.Req, sub int, parent fop.GFID, name string) (*nameLock,
	error) {
	return d.lockNameAs(ctx, q, d.newOwner(), sub, parent, name)
}

// newOwner returns the owner of new locks. What locks several names uses one owner for them. Else a client that wants
// all names of the directory could wait for the first lock, and the second one for that client.
func (d *distribute) newOwner() fop.LkOwner { return fop.LkOwner(d.owners.Add(1)) }

// lockNameAs is lockName for an owner that may have locked other names.
func (d *distribute) lockNameAs(ctx context.Context, q *fop.Req, owner fop.LkOwner, sub int, parent fop.GFID,
	name string) (*nameLock, error) {
	r := fop.Req{Caller: q.Caller}
	if sub >= 0 {
		r.Hash = d.hashOf(name)
	}
	sub = max(sub, 0)
	l := &nameLock{heldLock: d.beforeLock(sub, q.Caller, parent), q: &fop.EntrylkReq{Req: r, GFID: parent,
		Domain: entryDomain, Owner: owner, Cmd: fop.LockWait, Name: name}}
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
func (l *nameLock) take(ctx context.Context) error {
	r, err := l.d.subs[l.sub].Entrylk(ctx, l.q)
	if err == nil {
		l.noteGrant(r)
	}
	return err
}

// lockAnyway takes the lock after a brick has refused it. Of a replica set that brick may be the one that has missed
// the change of the layout. So the layout is read from a good copy, with the lock held. EREMCHG: the refusal was right.
func (l *nameLock) lockAnyway(ctx context.Context) error {
	hash := l.q.Hash
	l.q.Hash = fop.NameHash{}
	sub := l.d.subs[l.sub]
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
		l.unlock(ctx)
	}
	return err
}

// healPatience is how long healing waits for a name that another client changes. Healing may hold locks of other names
// already, in no order: if it waited for ever, two clients could wait for each other.
const healPatience = time.Second

// lockNameToHeal is lockName with that limit. EAGAIN: another client still has the name.
func (d *distribute) lockNameToHeal(ctx context.Context, q *fop.Req, sub int, parent fop.GFID, name string) (*nameLock,
	error) {
	wait, cancel := context.WithTimeout(ctx, healPatience)
	defer cancel()
	l, err := d.lockName(wait, q, sub, parent, name)
	if err != nil && ctx.Err() == nil && wait.Err() != nil {
		return nil, syscall.EAGAIN
	}
	return l, err
}

func (l *nameLock) unlock(ctx context.Context) {
	q := *l.q
	q.Cmd = fop.LockUnlock
	if _, err := l.d.subs[l.sub].Entrylk(context.WithoutCancel(ctx), &q); err != nil && !fop.IsDown(err) {
		l.d.log.Warn("cannot release an entry lock", "subvol", l.d.names[l.sub], "gfid", q.GFID, "op_errno",
			fop.Errno(err))
	}
}

// heldOf returns the locks of several names, to be checked together.
func heldOf(locks []*nameLock) (held heldLocks) {
	for _, l := range locks {
		held = append(held, &l.heldLock)
	}
	return held
}

// An operation is what looks a name up. A lookup may heal, and then must neither wait for the operation's own locks nor
// finish its rename.
type operation struct {
	locked   []fop.Link // names that it has locked
	renaming fop.GFID   // a linkto file that a rename of this file left is no name yet
	making   bool       // the name is to be made
	refused  bool       // the hashed subvolume cannot say whether names belong there
}

// isRepeating reports whether the operation is a rename, and link the linkto file that an earlier rename of that file
// to that name has left. The name counts as free then, but the linkto file stays. It may have replaced another file:
// without it the name would have neither, if this rename fails too (rebalanced replica 3, seed 25728).
func (o operation) isRepeating(q *fop.LookupReq, link *fop.LookupReply) bool {
	return link.Iatt.GFID == o.renaming && isMoving(link.Xattrs, q.Parent, q.Name)
}

func (o operation) hasLocked(q *fop.LookupReq) bool {
	return slices.Contains(o.locked, fop.Link{Parent: q.Parent, Name: q.Name})
}

// with returns the operation with one more name locked.
func (o operation) with(q *fop.LookupReq) operation {
	o.locked = append(slices.Clone(o.locked), fop.Link{Parent: q.Parent, Name: q.Name})
	return o
}
