// Package witness lets one brick of a set of two serve alone, after the pool's log has recorded that the other is
// behind. The log breaks the tie, as an arbiter would. The record is Kafka's set of in-sync replicas.
//
// The log lists the bricks of the pair that are current, which means that they have every acknowledged change. A client
// needs both bricks, unless one has granted it the right to use it alone:
//
//  1. A client that has lost one brick asks the other for that right.
//  2. That brick claims the set: its daemon has the log strike its partner off, provided that the brick is current
//     itself. It then grants the right to any client that asks, and these blame the partner for what it misses.
//  3. When the partner is back and healed, the daemon has the brick recall the right, and then has the log readmit the
//     partner.
//
// Only these transitions involve a daemon. Reads and writes never do.
//
// Invariants (tests/model/witness.pml):
//
//	W1. A brick grants the right only after its own process has made a claim, and until the next recall.
//	W2. A client's right ends with its connection to that brick, or when it has answered a recall.
//	W3. A brick is readmitted only if its partner has no holder of the right and blames it for nothing, and the record
//	    has not changed since before that was checked.
//	W4. A brick that has lost power leaves quarantine only by resigning or by making a claim. What its partner has
//	    blamed it for meanwhile would otherwise be missing from a brick that counts as current.
//
// For example, A stops, and B claims the set and takes a write. B stops too, and A returns. Its claim is refused, so
// programs wait for B instead of reading old data. If the link between two running bricks is cut, the first claim wins.
//
// A brick that has lost power takes itself off the list, with two exceptions. If both have lost power, one that was
// serving alone stays, and is the source for everything that is dirty. If the other is offline, a current brick claims
// the set, since it has all that was synced.
//
// A pair of which nothing is known, as after an upgrade or a restore, has no current brick. Each is readmitted as soon
// as the other blames it for nothing.
//
// Intercepts: Brick.Witness, Brick.Journal and Disconnect. Nothing is refused here: clients count the quorum
// (cluster/quorum).
//
// Volfile: none; the brick process puts it in its graph.
package witness

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"syscall"
	"time"

	"github.com/gofs/gofs/internal/rules/timeouts"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A Log is one brick's access to the pool's log. After an error other than ErrRefused, the change may have been made.
type Log interface {
	// Claim makes the brick the only current one of its pair. It is refused unless the brick is current, and with
	// onlyIfAlone also if its partner is.
	Claim(ctx context.Context, onlyIfAlone bool) error
	// Resign records that the brick is not current.
	Resign(ctx context.Context) error
}

// ErrRefused is wrapped by the error of a Log whose record does not allow a claim.
var ErrRefused = errors.New("the pool has refused")

// Witness is the translator. Its methods are safe for concurrent use.
type Witness struct {
	xlator.Pass
	pool Log
	log  *slog.Logger

	// deciding has a token during a claim or a recall, so that a claim's late answer cannot undo a recall. It is taken
	// before mu.
	deciding chan struct{}
	said     string // why the last claim failed; guarded by deciding

	mu       sync.Mutex
	paired   bool            // guarded by mu; see SetPaired
	alone    bool            // guarded by mu; the right is being granted
	caughtUp time.Time       // guarded by mu; when CaughtUp was last called
	holders  map[uint64]bool // guarded by mu; by fop.Caller.Client, whether it cannot reach the other brick
}

// Over creates the translator over child. It grants nothing until SetPaired is called, and pool may be nil if it never
// is.
func Over(child xlator.Xlator, pool Log, log *slog.Logger) *Witness {
	return &Witness{Pass: xlator.Pass{Child: child}, pool: pool, log: log, deciding: make(chan struct{}, 1),
		holders: map[uint64]bool{}}
}

// SetPaired says whether the brick is in a set of two that has the pool as its witness.
func (w *Witness) SetPaired(paired bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.paired, w.alone = paired, w.alone && paired
}

// Paired returns what SetPaired has said.
func (w *Witness) Paired() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.paired
}

// Alone reports whether the brick grants the right to use it alone.
func (w *Witness) Alone() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.alone
}

// Claim has the brick serve alone, unless it does already. It takes timeouts.Claim at most, and its errors are those
// of Log.Claim.
func (w *Witness) Claim(ctx context.Context, onlyIfAlone bool) error {
	ctx, cancel := context.WithTimeout(ctx, timeouts.Claim)
	defer cancel()
	select {
	case w.deciding <- struct{}{}:
		defer func() { <-w.deciding }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if !w.Paired() {
		return ErrRefused
	} else if w.Alone() {
		return nil
	}
	if err := w.pool.Claim(ctx, onlyIfAlone); err != nil {
		if !onlyIfAlone && err.Error() != w.said {
			w.said = err.Error()
			w.log.Warn("the brick may not serve without the other brick of its set; run gofs doctor", "reason", err)
		}
		return err
	}
	w.log.Info("the brick serves alone; the pool has recorded that the other brick of its set is behind")
	w.mu.Lock()
	defer w.mu.Unlock()
	w.alone, w.said = w.paired, ""
	return nil
}

// Recall stops granting the right, and reports whether all clients have given it back, which they do within
// timeouts.WitnessPoll. It does nothing while one of them cannot reach the other brick, and would claim the set again.
func (w *Witness) Recall() (returned bool) {
	select {
	case w.deciding <- struct{}{}:
		defer func() { <-w.deciding }()
	default:
		return false
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, needs := range w.holders {
		if needs {
			return false
		}
	}
	w.alone = false
	return len(w.holders) == 0
}

// CaughtUp is called before the brick is readmitted. It knows nothing of the requests that its partner took until now.
func (w *Witness) CaughtUp() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.caughtUp = time.Now()
}

// BeforeQuarantineEnds keeps W4. The quarantine has to go on after an error.
func (w *Witness) BeforeQuarantineEnds() error {
	if !w.Paired() || w.Alone() {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeouts.Claim)
	defer cancel()
	return w.pool.Resign(ctx)
}

// Disconnect ends the client's right (W2). By the end of its grace period it may have a new one.
func (w *Witness) Disconnect(ctx context.Context, q *fop.DisconnectReq) (*fop.Empty, error) {
	if q.Programs != fop.DropLostLocks {
		w.mu.Lock()
		delete(w.holders, q.Client)
		w.mu.Unlock()
	}
	return w.Child.Disconnect(ctx, q)
}

// control adds this translator's part of xlator.Brick to its child's.
type control struct {
	xlator.Brick
	w *Witness
}

// Brick implements xlator.Xlator.
func (w *Witness) Brick() xlator.Brick { return control{w.Child.Brick(), w} }

func (c control) Witness(ctx context.Context, q *fop.WitnessReq) (*fop.Answer, error) {
	w := c.w
	if q.Do != fop.FollowAlone {
		if err := w.Claim(ctx, q.Do == fop.ResumeAlone); err != nil && !errors.Is(err, ErrRefused) && !q.Holds {
			return nil, syscall.ENOTCONN // the answer is not known; the client asks again
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case q.Caller.Role == fop.Healer: // it acknowledges nothing, and would never give the right back
	case w.alone:
		w.holders[q.Caller.Client] = q.Do == fop.ClaimAlone
	case !q.Holds:
		delete(w.holders, q.Caller.Client)
	}
	return &fop.Answer{Yes: w.alone}, nil
}

// Journal keeps a brick that serves alone from denying a request that is older than its readmission. Its partner may
// have carried that out, and cannot be asked.
func (c control) Journal(ctx context.Context, q *fop.JournalReq) (*fop.JournalReply, error) {
	r, err := c.Brick.Journal(ctx, q)
	c.w.mu.Lock()
	defer c.w.mu.Unlock()
	if err == nil && q.Step == fop.JournalOutcome && c.w.alone {
		r.Reach = min(r.Reach, int64(time.Since(c.w.caughtUp)))
	}
	return r, err
}
