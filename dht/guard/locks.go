package guard

import (
	"context"
	"sync"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
)

// A request may block in the child until another client has flushed the changes that it buffered under a delegation
// (xlators/brick/upcall). Those changes also pass through the guard. If they queued behind a writer that is waiting for
// the blocked request, nothing would progress until the brick gave up on their client. To avoid this, each inode has
// its own lock, and delegations are recalled before it is taken exclusively. That includes read delegations: a client
// that has buffered a file's removal returns one only after it has sent that.

// Delegations is the brick's record of them, which is somewhere below the guard.
type Delegations interface {
	// Prepare recalls other clients' delegations on an inode, and grants them none until end is called.
	Prepare(context.Context, *fop.Req, fop.GFID) (end func(), err error)
}

// inodeLocks has a lock for each inode in use. Requests that the guard checks hold it shared, and requests that can
// change the result of a check hold it exclusively. The zero value is ready to use.
type inodeLocks struct {
	mu sync.Mutex
	of map[fop.GFID]*inodeLock // guarded by mu
}

type inodeLock struct {
	sync.RWMutex
	gfid  fop.GFID
	users int // holders and waiters; guarded by inodeLocks.mu
}

// get returns a reference to the lock of g, which the caller must release with put.
func (ls *inodeLocks) get(g fop.GFID) *inodeLock {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	l := ls.of[g]
	if l == nil {
		if ls.of == nil {
			ls.of = map[fop.GFID]*inodeLock{}
		}
		l = &inodeLock{gfid: g}
		ls.of[g] = l
	}
	l.users++
	return l
}

// put releases a reference, and frees the lock if it was the last one.
func (ls *inodeLocks) put(l *inodeLock) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if l.users--; l.users == 0 {
		delete(ls.of, l.gfid)
	}
}

// share takes shared locks on inodes a and b. If they are the same it locks only once, since a recursive read lock can
// deadlock with a waiting writer.
func (x *Guard) share(a, b fop.GFID) (unlock func()) {
	if a.Compare(b) > 0 {
		a, b = b, a
	}
	first := x.locks.get(a)
	first.RLock()
	var second *inodeLock
	if b != a {
		second = x.locks.get(b)
		second.RLock()
	}
	return func() {
		if second != nil {
			second.RUnlock()
			x.locks.put(second)
		}
		first.RUnlock()
		x.locks.put(first)
	}
}

// awaitWriteBack recalls other clients' write delegations on g, and waits for their buffered changes. Those need the
// inode lock, so the caller must not hold it. The error is EINTR if ctx ends.
func (x *Guard) awaitWriteBack(ctx context.Context, h *fop.Req, g fop.GFID) error {
	// Any other error means that no client can hold a delegation here.
	if _, err := x.Child.Brick().Delegated(ctx, &fop.DelegatedReq{Req: *h, GFID: g,
		Recall: true}); err == syscall.EINTR {
		return err
	}
	return nil
}

// exclude recalls other clients' delegations on inode g, and then locks it exclusively for the request with header h.
// The error is EINTR if ctx ends.
func (x *Guard) exclude(ctx context.Context, h *fop.Req, g fop.GFID) (unlock func(), err error) {
	end := func() {}
	if x.Delegations != nil {
		if end, err = x.Delegations.Prepare(ctx, h, g); err != nil {
			return nil, err
		}
	}
	l := x.locks.get(g)
	l.Lock()
	return func() {
		l.Unlock()
		x.locks.put(l)
		end()
	}, nil
}
