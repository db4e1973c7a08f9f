package client

import (
	"context"
	"sync"
	"syscall"
	"time"

	"github.com/gofs/gofs/protocol/wire"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A connection that has not been used for the idle-timeout is closed, and the next request opens another. Meanwhile the
// client is dormant, and the brick still counts as online:
//
//  1. After half of the time, the translators above get ChildIdle, and end what they keep on the brick for later use.
//  2. After all of it, the client asks the brick whether it still holds a lock there. If so, the time begins again.
//  3. Otherwise it tells ChildUp for the next session, and only then closes the connection.
//  4. The next request waits for that session's connection. If there can be none, ChildDown is told as for any loss.
//
// Invariants:
//
//   - No connection is closed in this way while it has an open file, a lock, or a call other than a poll.
//   - Whatever else has depended on it, such as a delegation, is given up in step 3, before the brick forgets it.
//   - An operation that begins after step 3 sees no change of session when the connection is made.
//
// For example, a mount has cached a file's attributes, and falls idle. Step 3 ends its set's term. Another client
// changes the file, and the brick has nobody to recall. The next stat misses the cache, and connects.

// idleLooks is how often a connection is looked at within the idle-timeout. Counting looks instead of time keeps a
// process that was suspended from closing a connection which another goroutine was just about to use.
const idleLooks = 10

// The values of session.use.
const (
	unused int32 = iota // since the last look
	used
	retired // it takes no more requests
)

// A dormancy is the time from step 3 until the next attempt to connect has ended.
type dormancy struct {
	session uint64 // the one that has been announced
	wake    func() // closes wanted, once
	wanted  chan struct{}
	over    chan struct{}
}

// markUsed reports whether a request may be sent over s, which then stays for another idle-timeout.
func (s *session) markUsed() bool {
	return s.use.Load() == used || s.use.CompareAndSwap(unused, used) || s.use.Load() == used
}

// awaitIdle returns true when s has been retired, or false when it is lost.
func (s *session) awaitIdle(ctx context.Context) bool {
	if s.c.idleTimeout == 0 {
		<-s.dead
		return false
	}
	tick := time.NewTicker(max(s.c.idleTimeout/idleLooks, time.Millisecond))
	defer tick.Stop()
	for looks := 1; ; looks++ {
		select {
		case <-s.dead:
			return false
		case <-tick.C:
		}
		switch {
		case s.use.Swap(unused) == used || s.isNeeded():
			looks = 0
		case looks == idleLooks/2:
			s.c.watchers.Tell(xlator.Event{Kind: xlator.ChildIdle})
		case looks == idleLooks && !s.holdsLocks(ctx) && s.retire():
			return true
		case looks == idleLooks:
			looks = 0
		}
	}
}

// isNeeded reports whether s has an open file, or a call other than a poll.
func (s *session) isNeeded() bool {
	s.c.mu.Lock()
	open := len(s.c.handles)
	s.c.mu.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range s.pending {
		if !p.poll {
			return true
		}
	}
	return open > 0
}

// holdsLocks is step 2. In doubt it says yes. A snapshot keeps no locks, and answers ENODATA.
func (s *session) holdsLocks(ctx context.Context) bool {
	ctx, end := s.whileAlive(ctx)
	defer end()
	r, err := do(ctx, s, &wire.Locked, &fop.LockedReq{Req: fop.OwnRequest()}, transfer{})
	return fop.Errno(err) != syscall.ENODATA && (err != nil || r.Yes)
}

// retire makes the client dormant, unless s has been used since the last look.
func (s *session) retire() bool {
	c := s.c
	c.mu.Lock()
	defer c.mu.Unlock()
	if !s.use.CompareAndSwap(unused, retired) {
		return false
	}
	d := &dormancy{session: s.id + 1, wanted: make(chan struct{}), over: make(chan struct{})}
	d.wake = sync.OnceFunc(func() { close(d.wanted) })
	c.dormant.Store(d)
	c.cur.Store(nil)
	return true
}

// awaitNeed returns when a request needs a connection, or ctx ends.
func (c *client) awaitNeed(ctx context.Context) {
	select {
	case <-c.dormant.Load().wanted:
	case <-ctx.Done():
	}
}

// endDormancy lets the waiting requests go on, once there is a connection or ChildDown has been told. It reports
// whether the client was dormant.
func (c *client) endDormancy() bool {
	d := c.dormant.Swap(nil)
	if d != nil {
		close(d.over)
	}
	return d != nil
}

// connected is session for a request that is not on a handle, and so may have to wait for a connection. It returns
// EINTR if ctx ends first.
func (c *client) connected(ctx context.Context, q *fop.Req) (*session, error) {
	s, err := c.session(q)
	if err != syscall.ENOTCONN {
		return s, err
	}
	c.mu.Lock() // for a retire that is under way
	d := c.dormant.Load()
	c.mu.Unlock()
	if d != nil && (q.Session == 0 || q.Session == d.session) {
		d.wake()
		select {
		case <-d.over:
		case <-ctx.Done():
			return nil, syscall.EINTR
		}
	}
	return c.session(q)
}

// poll is call for a question that is repeated whether or not the brick is in use. It neither keeps a connection nor
// opens one, and fails with ENOTCONN while the client is dormant.
func poll[Q, R any](ctx context.Context, c *client, f *wire.Fop[Q, R], q *Q) (*R, error) {
	s := c.cur.Load()
	if s == nil {
		return nil, syscall.ENOTCONN
	}
	return do(ctx, s, f, q, transfer{poll: true})
}
