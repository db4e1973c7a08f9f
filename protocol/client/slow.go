package client

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gofs/gofs/protocol/wire"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// longer is how many times the frame-timeout what waits for much of a disk may take.
const longer = 6

var _ xlator.Ejector = (*client)(nil)

// allowance is how many times the frame-timeout a brick may take for an op; 0: for ever,
// since the answer waits for other clients.
func allowance(op wire.Op) time.Duration {
	switch op {
	case wire.OpInodelk, wire.OpEntrylk, wire.OpLk:
		return 0
	case wire.OpRelease, wire.OpFsync, wire.OpFsyncdir, wire.OpFlush, wire.OpFallocate, wire.OpCopyFileRange,
		wire.OpRchecksum, wire.OpTruncate, wire.OpUnlink, wire.OpRename:
		return longer
	}
	return 1
}

// late returns how long the oldest call has waited that is above its allowance; 0: none is. doubt: a call
// without an allowance has waited for a while. It may wait for another client, or the disk hangs. A call
// that idles does not count.
func (s *session) late(now time.Time) (waited time.Duration, op wire.Op, doubt bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range s.pending {
		w, most := now.Sub(p.since), allowance(p.op)*s.c.frameTimeout
		if w > waited && p.op != 0 && most > 0 && w > most {
			waited, op = w, p.op
		}
		doubt = doubt || most == 0 && w > s.c.frameTimeout/4 && p.op != 0 && !p.idles
	}
	return waited, op, doubt
}

// An examiner asks a brick about its disk while calls wait that may take long: for other clients, or
// for much to be written. All that a client has under way may be of this kind. If the disk hangs, the
// answer is late, as that of any short call.
type examiner struct {
	s    *session
	ctx  context.Context // ends with the session's watch
	busy atomic.Bool
	wg   sync.WaitGroup
}

func (e *examiner) ask() {
	if !e.busy.CompareAndSwap(false, true) {
		return
	}
	e.wg.Go(func() {
		defer e.busy.Store(false)
		_ = askDisk(e.ctx, e.s) // tellSlow says if it takes too long
	})
}

// askDisk has the brick write to its disk.
func askDisk(ctx context.Context, s *session) error {
	q := &fop.Req{Caller: &fop.Caller{Role: fop.Translator}}
	_, err := do(ctx, s, &wire.ProbeDisk, q, transfer{})
	return err
}

// tellSlow tells of calls that take too long.
func (s *session) tellSlow(now time.Time, e *examiner) {
	s.clock.Set(now)
	if s.c.frameTimeout <= 0 || s.c.cur.Load() != s {
		return
	}
	waited, op, doubt := s.late(now)
	switch {
	case waited > 0:
		s.c.watchers.Tell(xlator.Event{Kind: xlator.ChildSlow,
			Reason: fmt.Sprintf("a request (%v) has waited for %v", op, waited.Round(100*time.Millisecond))})
	case doubt:
		e.ask()
	}
}

// Eject implements xlator.Ejector.
func (c *client) Eject(reason string) {
	s := c.cur.Load()
	if s == nil {
		return
	}
	c.ejected.Store(true)
	c.env.Log.Warn("treating the brick as offline until its disk completes a write", "reason", reason)
	s.conn.Close()
}

// probe asks a brick that was ejected to write to its disk, and is the reason why it is not
// used if it does not.
func (c *client) probe(ctx context.Context, s *session) error {
	if !c.ejected.Load() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, c.pingTimeout)
	defer cancel()
	if err := askDisk(ctx, s); err != nil {
		return errors.Join(errors.New(
			"the brick is treated as offline because its disk still does not complete writes"), err)
	}
	c.ejected.Store(false)
	return nil
}
