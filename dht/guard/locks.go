package guard

import (
	"context"
	"sync"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
)

// A request may wait in the child for changes that another client has answered early (xlators/upcall). These come
// through the guard, too. Behind a lock that waits for that request, they would stand still until the brick gives their
// client up. So each inode has a lock of its own, and such changes arrive before it is taken for writing.

// inodeLocks has a lock for each inode that is in use. It is held for reading by what may be refused, and for writing
// by what makes the difference. The zero value is ready for use.
type inodeLocks struct {
	mu sync.Mutex
	of map[fop.GFID]*inodeLock // guarded by mu
}

type inodeLock struct {
	sync.RWMutex
	gfid  fop.GFID
	users int // that hold it or wait for it; guarded by inodeLocks.mu
}

// get returns the lock of g. put has to follow.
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

// put forgets a lock that has no more users. Else there would be one for each inode that was ever used.
func (ls *inodeLocks) put(l *inodeLock) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if l.users--; l.users == 0 {
		delete(ls.of, l.gfid)
	}
}

// share locks inodes a and b for reading. If they are one, it is locked once: a second lock could wait for a writer
// that waits for the first.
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

// awaitEarly returns when other clients answer early about g no more. A request that waited for them under the inode's
// lock would keep their changes out, so this comes before the lock. EINTR: ctx has ended.
func (x *Guard) awaitEarly(ctx context.Context, h *fop.Req, g fop.GFID) error {
	// Other errors say that no client can answer early here.
	if _, err := x.Child.Brick().Delegated(ctx, &fop.DelegatedReq{Req: *h, GFID: g,
		Recall: true}); err == syscall.EINTR {
		return err
	}
	return nil
}

// exclude locks inode g for writing, for the request with header h. Under the lock, that request could wait for early
// changes that need the lock. So these arrive first. EINTR: ctx has ended.
func (x *Guard) exclude(ctx context.Context, h *fop.Req, g fop.GFID) (unlock func(), err error) {
	if err := x.awaitEarly(ctx, h, g); err != nil {
		return nil, err
	}
	l := x.locks.get(g)
	l.Lock()
	return func() {
		l.Unlock()
		x.locks.put(l)
	}, nil
}
