// Package trail lets a slow brick follow the others of its set at a distance.
//
// A Queue stands between a replica set and that brick. A request with fop.Req.Trailing is answered at once with an
// empty reply, and queued. The queue goes to the brick in compounds, one at a time, so a chain of requests that depend
// on each other takes a round trip or two however long it is.
//
// # Invariants
//
//	Q1. The brick performs the queued requests in the order in which they were queued.
//	Q2. Any other request is sent only when those queued before it are done. So to this client the brick never looks
//	    as if it were behind.
//	Q3. If a queued request fails, the brick is ejected before any later request is sent. So a request that succeeds
//	    in a session proves that the brick has everything that was queued in that session.
//
// By Q3, the layers above need no new kind of failure. A brick that has not kept up is one that has lost its
// connection, and is blamed for whatever it may lack.
//
// For example, a client queues "mkdir d" and "create d/f", and then syncs. If the mkdir fails for lack of space, the
// create is dropped, and the sync returns ENOTCONN.
//
// Other clients do see that the brick is behind. It is for the set to store marks that tell them
// (cluster/lease/trailing.go).
package trail

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

const (
	// longest is how many requests may be queued. Beyond that the brick does set the pace, or it would never catch up.
	longest = 1024
	// lockPatience is how long the queue waits for a lock that another client has on this brick alone. That client is
	// about to give it up, unless its unlock is held up by a queue of its own that waits for us.
	lockPatience = 2 * time.Second
	// lockTries is how often it asks again for a lock on an inode that the brick lacks. Each time takes a round trip,
	// and another client's queue is usually behind by two at most.
	lockTries = 4
)

// A Connection is a translator that leads to one brick, and names its session in each xlator.ChildUp.
type Connection interface {
	xlator.Xlator
	xlator.Ejector
}

// A Queue is a Connection whose requests may trail. It is safe for concurrent use.
type Queue struct {
	xlator.Pass
	conn    Connection
	review  Review
	session atomic.Uint64        // the present one, or 0
	last    atomic.Pointer[step] // the end of steps, or nil; written with mu held
	sender  sync.WaitGroup       // runs while there are steps

	mu    sync.Mutex
	steps []*step // guarded by mu
	added uint64  // how many steps there have been; guarded by mu

	answered uint64 // the number of the last step that the brick has answered; only the sender uses it
}

// A step is a queued request, or the closing of a file.
type step struct {
	q    request // nil for a closing
	file *file   // that the step opens or closes
	done chan struct{}

	// These are for assertions.
	number uint64 // counted from 1
	failed bool   // on the brick
}

// request is a pointer to one of package fop's requests.
type request interface{ Header() *fop.Req }

// A Review is called once for each trailing request q, with the brick's answer, or ENOTCONN if it was dropped. If it
// returns an error, the request has failed (Q3). It must send nothing to that brick, since the queue is waiting for it.
type Review func(q, reply any, err error) error

// Over returns the queue for a connection. Closing it closes the connection.
func Over(conn Connection) *Queue {
	x := &Queue{Pass: xlator.Pass{Child: conn}, conn: conn}
	conn.Watch(func(e xlator.Event) {
		if e.Kind == xlator.ChildUp || e.Kind == xlator.ChildDown {
			x.session.Store(e.Session)
		}
	})
	if p, ok := conn.(xlator.Pauser); ok { // or the brick would be behind in every snapshot of a busy volume
		p.DelayPause(x.afterQueued)
	}
	return x
}

// SetReview must be called once, before the first trailing request.
func (x *Queue) SetReview(r Review) { x.review = r }

// Session returns the number of the present connection, or 0 without one. A trailing request has to name its session.
func (x *Queue) Session() uint64 { return x.session.Load() }

// Drain waits until the requests that have been queued so far are done or dropped. It returns EINTR if ctx ends first.
func (x *Queue) Drain(ctx context.Context) error {
	last := x.last.Load()
	if last == nil {
		return nil
	}
	select {
	case <-last.done:
		return nil
	case <-ctx.Done():
		return syscall.EINTR
	}
}

// afterQueued calls f once Drain would return. It does not block.
func (x *Queue) afterQueued(f func()) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if last := x.last.Load(); last != nil {
		x.sender.Go(func() { <-last.done; f() })
	} else {
		f()
	}
}

// Has waits for the queue, and reports whether the brick has performed all that was queued in a session.
func (x *Queue) Has(session uint64) bool {
	x.Drain(context.Background())
	return x.Session() == session
}

// Eject implements xlator.Ejector.
func (x *Queue) Eject(reason string) { x.conn.Eject(reason) }

// Close waits for the queue, and closes the connection.
func (x *Queue) Close() error {
	x.sender.Wait()
	return x.conn.Close()
}

// post queues a request, once there is room for it. f is the file that it opens, or nil.
func (x *Queue) post(q request, f *file) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for len(x.steps) >= longest {
		first := x.steps[0]
		x.mu.Unlock()
		<-first.done
		x.mu.Lock()
	}
	if x.add(&step{q: q, file: f}); len(x.steps) == 1 {
		x.sender.Go(x.send)
	}
}

// closeLater queues the closing of f, and reports whether there was anything for it to wait for.
func (x *Queue) closeLater(f *file) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	if len(x.steps) > 0 {
		x.add(&step{file: f})
	}
	return len(x.steps) > 0
}

// add appends a step. mu is held.
func (x *Queue) add(s *step) {
	x.added++
	s.done, s.number = make(chan struct{}), x.added
	x.steps = append(x.steps, s)
	x.last.Store(s)
}

// send works on the steps until there are none.
func (x *Queue) send() {
	for steps := x.remove(0); len(steps) > 0; {
		done := steps[:x.advance(steps)]
		for _, s := range done {
			if s.q == nil {
				s.file.closeNow()
			}
		}
		x.assertEjected(done)
		steps = x.remove(len(done)) // first, so that those who wait for room find it
		for _, s := range done {
			close(s.done)
		}
	}
}

// remove takes the first n steps from the queue, and returns the others.
func (x *Queue) remove(n int) []*step {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.steps = x.steps[n:]; len(x.steps) == 0 {
		x.steps = nil
		x.last.Store(nil)
	}
	return x.steps
}

// advance sends the first requests among steps in one compound, and returns how many steps it has dealt with.
func (x *Queue) advance(steps []*step) int {
	if steps[0].q == nil {
		return 1
	}
	session := steps[0].q.Header().Session
	var at []int // the positions of the session's requests
	for k, s := range steps {
		if s.q != nil && s.q.Header().Session != session {
			break
		} else if s.q != nil {
			at = append(at, k)
		}
	}
	if session != x.Session() {
		return x.drop(steps, at)
	}
	qs := make([]any, len(at))
	for n, k := range at {
		qs[n] = withoutWaiting(steps[k].q)
	}
	results := xlator.Compound(context.Background(), x.conn, qs)
	var refusal error
	for n, r := range results {
		s := steps[at[n]]
		r = x.awaitLock(s.q, r)
		x.assertInOrder(s)
		err := x.answer(s, r)
		if s.failed = err != nil || fop.MayHaveChanged(r.Err); s.failed && refusal == nil {
			refusal = fmt.Errorf("it has failed a request that the other bricks performed, and will be healed: %w",
				cmp.Or(err, r.Err))
		}
	}
	if refusal == nil {
		return at[len(results)-1] + 1
	}
	if x.session.CompareAndSwap(session, 0) { // ChildDown may come later
		x.conn.Eject(refusal.Error())
	}
	return max(at[len(results)-1]+1, x.drop(steps, at[len(results):]))
}

// drop fails the requests at these positions among steps, and returns the position after the last.
func (x *Queue) drop(steps []*step, at []int) int {
	if len(at) == 0 {
		return 0
	}
	xlator.Each(len(at), func(n int) (struct{}, error) { // each may store blame on the other bricks
		return struct{}{}, x.answer(steps[at[n]], xlator.Result[any]{Err: syscall.ENOTCONN})
	})
	return at[len(at)-1] + 1
}

// answer notes the brick's answer to a step, and returns the result of its review.
func (x *Queue) answer(s *step, r xlator.Result[any]) error {
	if r.Err == nil {
		switch reply := r.Reply.(type) {
		case *xlator.CreateReply:
			s.file.child = reply.File
		case *xlator.OpenReply:
			s.file.child = reply.File
		}
	}
	return x.review(s.q, r.Reply, r.Err)
}

// withoutWaiting returns q as it can be in a compound.
func withoutWaiting(q request) request {
	switch q := q.(type) {
	case *fop.InodelkReq:
		try := *q
		try.Cmd = fop.LockTry
		return &try
	case *fop.EntrylkReq:
		try := *q
		try.Cmd = fop.LockTry
		return &try
	}
	return q
}

// awaitLock returns r, the answer to q in a compound, unless q is for a lock and another client is in the way. That
// client may have the lock, or the inode may still be in its queue.
func (x *Queue) awaitLock(q request, r xlator.Result[any]) xlator.Result[any] {
	for try := 0; try < lockTries && (fop.Errno(r.Err) == syscall.EAGAIN || fop.IsGone(r.Err)); try++ {
		ctx, cancel := context.WithTimeout(context.Background(), lockPatience)
		switch q := q.(type) {
		case *fop.InodelkReq:
			r.Reply, r.Err = x.conn.Inodelk(ctx, q)
		case *fop.EntrylkReq:
			r.Reply, r.Err = x.conn.Entrylk(ctx, q)
		}
		cancel()
	}
	return r
}
