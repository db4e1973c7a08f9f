package heal

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/gofs/gofs/xlators/fop"
)

// Healing a name can take further locks: those of its inode, or of another directory. The healer cannot wait long for
// these, since it already has the directory's, out of the lock order. But a client that writes without pause takes its
// lease back at once, so trying again may never succeed. The healer therefore notes which locks it did not get, and
// later takes them and the directory's in the proper order.

const (
	// holdOff is how long we wait for a lock out of order.
	holdOff = 50 * time.Millisecond
	// closingWait is how long a closing round waits for all such locks together. A client may have to sync first.
	closingWait = 2 * time.Second
	// inOrderWait is how long the heal daemon waits for a name's locks in order. Their holder may be frozen.
	inOrderWait = time.Minute
	// inOrderTries limits the attempts at one name, each of which may find that it needs another lock.
	inOrderTries = 4
)

// A lockID names one of the clients' locks: that of a directory's entries, or else of a whole inode.
type lockID struct {
	gfid  fop.GFID
	entry bool
}

// compare gives the order in which clients take locks: inodes before entries, and each by GFID.
func (a lockID) compare(b lockID) int {
	switch {
	case a.entry == b.entry:
		return a.gfid.Compare(b.gfid)
	case a.entry:
		return 1
	}
	return -1
}

// lockFor describes a lock, which is not taken yet.
func (h *Healer) lockFor(id lockID) *lock {
	l := h.newLock(id.gfid)
	l.Entry = id.entry
	return l
}

// lockAlso takes a further lock, which free releases. If a client has it, l is nil, and healContended will come back
// to the name. With LockWait it waits for holdOff.
func (n *nameHealing) lockAlso(ctx context.Context, id lockID, cmd fop.LockCmd) (l *lock, free func()) {
	d, soon := n.dir, ctx
	if l := d.inOrder[id]; l != nil {
		return l, func() {}
	}
	wait := holdOff
	if d.haste == closing {
		wait = max(wait, closingWait-time.Since(d.closed))
	}
	if cmd == fop.LockWait {
		var cancel func()
		soon, cancel = context.WithTimeout(ctx, wait)
		defer cancel()
	}
	if l = n.h.lockFor(id); l.Take(soon, cmd) == nil {
		return l, func() { l.Release(ctx) }
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if id != (lockID{d.gfid, true}) && !slices.Contains(d.contended[n.name], id) {
		d.contended[n.name] = append(d.contended[n.name], id)
	}
	return nil, func() {}
}

// healContended heals the names for which lockAlso has failed. They have been postponed, so it is the next heal that
// subtracts the directory's marks. For the result, see giveWay.
func (d *dirHealing) healContended(ctx context.Context) (bool, error) {
	defer clear(d.contended)
	if d.haste == closing { // it holds the directory's inode lock, which may be out of order
		return true, nil
	}
	for _, name := range slices.Sorted(maps.Keys(d.contended)) {
		for try, had := 0, 0; try < inOrderTries && len(d.contended[name]) > had; try++ {
			had = len(d.contended[name])
			if ok, err := d.healInOrder(ctx, name); !ok {
				return false, err
			}
		}
	}
	return true, nil
}

// healInOrder releases the directory, takes its lock and the contended ones of a name in the clients' order, and heals
// the name. For the result, see giveWay.
func (d *dirHealing) healInOrder(ctx context.Context, name string) (bool, error) {
	limit := inOrderWait
	if d.h.Urgent {
		limit = busyFor
	}
	wait, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	ids := slices.SortedFunc(slices.Values(d.contended[name]), lockID.compare)
	before, _ := slices.BinarySearchFunc(ids, lockID{d.gfid, true}, lockID.compare)

	ok, err := d.relock(wait, func() error { return d.takeInOrder(wait, ids[:before]) })
	if ok = ok && d.takeInOrder(wait, ids[before:]) == nil; ok {
		d.healName(ctx, name)
	} else {
		d.busy("a client has not released a lock that an entry needs")
	}
	d.releaseInOrder(ctx)
	if err != nil { // the caller expects the directory to be locked
		return false, d.lockNames(ctx)
	}
	return ok, nil
}

// takeInOrder waits for one lock after another, and adds them to d.inOrder.
func (d *dirHealing) takeInOrder(ctx context.Context, ids []lockID) error {
	for _, id := range ids {
		l := d.h.lockFor(id)
		if err := d.job.turn.Wait(ctx, l.Lock); err != nil {
			return err
		}
		d.inOrder[id] = l
	}
	return ctx.Err()
}

// releaseInOrder releases the locks in d.inOrder.
func (d *dirHealing) releaseInOrder(ctx context.Context) {
	for _, id := range slices.SortedFunc(maps.Keys(d.inOrder), lockID.compare) {
		d.inOrder[id].Release(ctx)
	}
	clear(d.inOrder)
}
