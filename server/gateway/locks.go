package gateway

import (
	"context"
	"fmt"
	"hash/maphash"
	"math"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
)

// GlusterFS sends flock(2) as a POSIX lock on the whole file, whereas gofs keeps the two kinds apart as Linux does. We
// cannot tell which one a client means, so a lock on the whole file takes both, and any unlock releases the flock.

func (q *request) owner() fop.LkOwner { return fop.LkOwner(maphash.String(q.seed, q.user.Owner)) }

func (q *request) lock(ctx context.Context, h *handle) (err error) {
	lk, err := q.Lock.Request()
	if q.once = true; err != nil {
		return err
	}
	lk.Req, lk.Owner = q.header, q.owner()
	q.mu.Lock()
	if !h.locks {
		h.locks = true
		q.locking[h.gfid]++
	}
	q.mu.Unlock()
	if lk.Cmd == fop.LkWait && lk.Type != fop.LkUnlock {
		return q.await(ctx, h, lk)
	}
	return q.lockBoth(ctx, h, lk)
}

func (q *request) lockBoth(ctx context.Context, h *handle, lk *fop.LkReq) error {
	r, err := h.file.Lk(ctx, lk)
	if err != nil {
		return err
	} else if q.out.Lock = *r; lk.Cmd == fop.LkGet {
		return nil
	}
	// The client records what the reply says, in order to know which descriptors have locks.
	q.out.Lock = fop.LkReply{Type: lk.Type, PID: lk.PID, Start: lk.Start, End: lk.End}
	if lk.Type != fop.LkUnlock && (lk.Start != 0 || lk.End != math.MaxInt64) {
		return nil
	}
	flock := *lk
	flock.Flock, flock.Start, flock.End = true, 0, math.MaxInt64
	if _, err = h.file.Lk(ctx, &flock); err != nil && lk.Type != fop.LkUnlock {
		for _, undo := range lk.Undo(r) {
			h.file.Lk(context.WithoutCancel(ctx), &undo) // if this fails, the lock has gone with the bricks
		}
	}
	return err
}

// unlockAll releases an owner's locks on a file, as close(2) does.
func (q *request) unlockAll(ctx context.Context, h *handle) error {
	q.mu.Lock()
	locking := q.locking[h.gfid] > 0
	q.mu.Unlock()
	if q.once = true; !locking {
		return nil
	}
	return q.lockBoth(ctx, h,
		&fop.LkReq{Req: q.header, Cmd: fop.LkSet, Type: fop.LkUnlock, Owner: q.owner(), End: math.MaxInt64})
}

// maxWaiters limits the requests of one client that are waiting for locks.
const maxWaiters = 4096

// A waiter is such a request.
type waiter struct {
	fd     int64
	span   string // as the client writes it when it interrupts the wait
	cancel func()
	done   chan struct{}
	err    error // is set before done is closed
}

func (q *request) await(ctx context.Context, h *handle, lk *fop.LkReq) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	w := &waiter{fd: q.FD, span: fmt.Sprintf("%d,%d-%d", q.Lock.Whence, q.Lock.Start, q.Lock.Len), cancel: cancel,
		done: make(chan struct{}), err: syscall.ENOLCK}
	defer close(w.done)
	q.mu.Lock()
	q.waiting[w] = struct{}{}
	room := len(q.waiting) <= maxWaiters
	q.mu.Unlock()
	if room {
		q.stepAside() // or the waiters could keep out the unlock that they are waiting for
		w.err = q.lockBoth(ctx, h, lk)
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	delete(q.waiting, w)
	return w.err
}

// interrupt ends the waits for a span of the request's descriptor, after a program has got a signal. It fails unless
// one ends without its lock, because after a success the client tells the program that it has not got it.
func (q *request) interrupt(span string) error {
	var ended []*waiter
	q.mu.Lock()
	for w := range q.waiting {
		if w.fd == q.FD && w.span == span {
			w.cancel()
			ended = append(ended, w)
		}
	}
	q.mu.Unlock()
	for _, w := range ended {
		if <-w.done; w.err != nil {
			return nil
		}
	}
	return syscall.ENODATA
}
