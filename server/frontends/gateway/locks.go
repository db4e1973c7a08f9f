package gateway

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"sync"
	"syscall"

	"github.com/gofs/gofs/client/recovery"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// GlusterFS sends flock(2) as a POSIX lock on the whole file, whereas gofs keeps the two kinds apart as Linux does. We
// cannot tell which one a client means, so a lock on the whole file takes both, and any unlock releases the flock.

// owner is the same in all sessions of a client.
func (q *request) owner() fop.LkOwner {
	sum := sha256.Sum256([]byte(q.user.Owner))
	return fop.LkOwner(binary.BigEndian.Uint64(sum[:]))
}

func (q *request) lock(ctx context.Context, h *handle) (err error) {
	lk, err := q.Lock.Request()
	if err != nil {
		return err
	}
	lk.Req, lk.Owner = q.header, q.owner()
	if q.account.Locks.Full() && q.addsLock(h, lk) {
		return syscall.ENOLCK
	}
	q.mu.Lock()
	q.useForLocks(h)
	q.mu.Unlock()
	if lk.Cmd != fop.LkGet && lk.Type != fop.LkUnlock {
		done, err := q.listFirst(ctx, h.gfid)
		if err != nil {
			return err
		}
		defer done()
	}
	if lk.Cmd == fop.LkWait && lk.Type != fop.LkUnlock {
		return q.await(ctx, h, lk)
	}
	if xlator.IsForWALByte(lk) && lk.Type != fop.LkUnlock {
		return q.lockWALByte(ctx, h, lk)
	}
	q.out.Lock, err = q.lockBoth(ctx, h, q.FD, lk)
	return err
}

// lockWALByte lets one client at a time use the index of a SQLite database (xlator.WALIndex). The file's mutex keeps
// the client's other programs from unlocking while this one relies on their lock.
func (q *request) lockWALByte(ctx context.Context, h *handle, lk *fop.LkReq) (err error) {
	turn, _ := q.indexes.LoadOrStore(h.gfid, new(sync.Mutex))
	turn.(*sync.Mutex).Lock()
	defer turn.(*sync.Mutex).Unlock()
	if len(xlator.WALByteLocks(&q.held, h.gfid)) == 0 {
		if _, isIndex, err := xlator.AskWALDatabase(ctx, q.graph, h.gfid); err != nil {
			return err
		} else if isIndex {
			h = &handle{gfid: h.gfid, file: xlator.WALIndex{File: h.file}}
		}
	}
	q.out.Lock, err = q.lockBoth(ctx, h, q.FD, lk)
	return err
}

// useForLocks counts a handle in session.locking. mu is held.
func (s *session) useForLocks(h *handle) {
	if !h.locks {
		h.locks = true
		s.locking[h.gfid]++
	}
}

// addsLock reports whether lk can leave the client with more locks. An unlock in the middle of a lock does.
func (s *session) addsLock(h *handle, lk *fop.LkReq) bool {
	splits := func(k fop.HeldLock) bool { return k.Owner == lk.Owner && k.Start < lk.Start && lk.End < k.End }
	return lk.Cmd != fop.LkGet &&
		(lk.Type != fop.LkUnlock || slices.ContainsFunc(s.held.Within(h.gfid, lk.Start, lk.Start), splits))
}

// countLocks makes a change to the held locks of a file, and puts the difference on the machine's account.
func (s *session) countLocks(g fop.GFID, change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	before := s.held.Count(g)
	change()
	s.account.Locks.Add(s.held.Count(g) - before)
}

// lockBoth performs a request through the handle with the descriptor fd, and returns the reply for the client.
func (s *session) lockBoth(ctx context.Context, h *handle, fd int64, lk *fop.LkReq) (fop.LkReply, error) {
	if lk.Type == fop.LkUnlock && xlator.HasWALByte(fop.HeldLock{LkReq: *lk}) {
		if turn, ok := s.indexes.Load(h.gfid); ok { // see lockWALByte
			turn.(*sync.Mutex).Lock()
			defer turn.(*sync.Mutex).Unlock()
		}
	}
	r, err := h.file.Lk(ctx, lk)
	reportsLoss := lk.Type == fop.LkUnlock && fop.Errno(err) == syscall.EIO // the lock has gone all the same
	if err != nil && lk.Cmd == fop.LkGet || !lk.IsInEffect(err) && !reportsLoss {
		return fop.LkReply{}, err
	} else if lk.Cmd == fop.LkGet {
		return *r, nil
	}
	record := func(lk *fop.LkReq) { s.countLocks(h.gfid, func() { s.held.Record(h.gfid, uint64(fd), lk) }) }
	record(lk)
	// The client records what the reply says, in order to know which descriptors have locks.
	reply := fop.LkReply{Type: lk.Type, PID: lk.PID, Start: lk.Start, End: lk.End}
	if lk.Type != fop.LkUnlock && !lk.IsWhole() {
		return reply, nil
	}
	flock := *lk
	flock.Flock, flock.Start, flock.End = true, 0, math.MaxInt64
	_, flockErr := h.file.Lk(ctx, &flock)
	if flockErr != nil && lk.Type != fop.LkUnlock {
		for _, undo := range lk.Undo(r) {
			h.file.Lk(context.WithoutCancel(ctx), &undo) // if this fails, the lock has gone with the bricks
			record(&undo)
		}
	}
	return reply, cmp.Or(err, flockErr)
}

// underLocks returns the context for a truncation, which does not go through the open file.
func (q *request) underLocks(ctx context.Context, h *handle) context.Context {
	q.mu.Lock()
	defer q.mu.Unlock()
	if !h.locks {
		return ctx
	}
	return recovery.UnderLocks(ctx, h.file)
}

// unlockAll releases an owner's locks on a file, as close(2) does.
func (q *request) unlockAll(ctx context.Context, h *handle) error {
	q.mu.Lock()
	locking := q.locking[h.gfid] > 0
	q.mu.Unlock()
	if !locking {
		return nil
	}
	_, err := q.lockBoth(ctx, h, q.FD,
		&fop.LkReq{Req: q.header, Cmd: fop.LkSet, Type: fop.LkUnlock, Owner: q.owner(), End: math.MaxInt64})
	return err
}

// A waiter is a request that is waiting for a lock.
type waiter struct {
	fd      int64
	span    string // as the client writes it when it interrupts the wait
	request *request
	cancel  func()
	done    chan struct{}
	err     error // is set before done is closed
}

func (q *request) await(connected context.Context, h *handle, lk *fop.LkReq) error {
	ctx, cancel := q.whileServing(connected)
	defer cancel()
	w := &waiter{fd: q.FD, span: fmt.Sprintf("%d,%d-%d", q.Lock.Whence, q.Lock.Start, q.Lock.Len), cancel: cancel,
		request: q, done: make(chan struct{}), err: syscall.ENOLCK}
	defer close(w.done)
	if !q.account.Waiters.Take() {
		return w.err
	}
	defer q.account.Waiters.Return()
	q.mu.Lock()
	q.waiting[w] = struct{}{}
	q.mu.Unlock()
	q.stepAside() // or the waiters could keep out the unlock that they are waiting for
	q.out.Lock, w.err = q.lockBoth(ctx, h, q.FD, lk)
	if w.err != nil && cmp.Or(q.serving.Err(), connected.Err()) != nil {
		w.err = dismissal(q.Fop)
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	delete(q.waiting, w)
	return w.err
}

// interrupt ends the waits for a span of the request's descriptor, after a program has got a signal. It fails unless
// one ends without its lock, because after a success the client tells the program that it has not got it.
//
// The waits are answered after the interrupt. Otherwise each would block one of the mount's event threads until then,
// and the last of those would deadlock it.
func (q *request) interrupt(span string) error {
	var ended []*waiter
	q.answered = make(chan struct{})
	q.mu.Lock()
	for w := range q.waiting {
		if w.fd == q.FD && w.span == span {
			w.cancel()
			w.request.after = append(w.request.after, q.answered)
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
