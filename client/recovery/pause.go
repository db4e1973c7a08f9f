package recovery

import (
	"context"
	"fmt"
	"syscall"
	"time"

	"github.com/gofs/gofs/internal/rules/timeouts"
	"github.com/gofs/gofs/internal/sleep"
	"github.com/gofs/gofs/xlators/fop"
)

// An outage pauses programs instead of failing them. A request that finds no quorum, or that must not overtake a
// retained change (replay_log.go), is attempted again until it has a real answer. The bricks may have carried out an
// attempt whose reply was lost, so the next one looks for its effect first (repeat.go).
//
// A paused request ends with:
//
//   - ENOTCONN after Options.OutageTimeout, unless the client is hard. From then on, new requests fail without waiting,
//     until a brick connects or disconnects. Otherwise one dead replica set would cost "ls -l" that time for each file.
//   - ENOTCONN at once if the bricks refuse this client.
//   - EINTR if its context ends.
//
// There is no timeout where it would lose acknowledged data: see RequestKind.

// DefaultOutageTimeout is the usual Options.OutageTimeout.
const DefaultOutageTimeout = timeouts.Outage

// The time between two attempts doubles from the first of these to the second.
const shortestPause, longestPause = 5 * time.Millisecond, 200 * time.Millisecond

// ErrRefused is the ENOTCONN of a client that the bricks no longer admit.
var ErrRefused = fmt.Errorf("the servers refuse this client; its access may have been revoked, or the volume restored "+
	"from a snapshot: %w", syscall.ENOTCONN)

// IsTransient reports whether a request that has failed with err is to be paused.
func IsTransient(err error) bool { return fop.IsDown(err) || fop.IsHeldBack(err) }

// A RequestKind says how long a request may be paused.
type RequestKind uint8

const (
	// Ordinary requests time out.
	Ordinary RequestKind = iota
	// FullSync is a call of SyncFS. It does not time out while it is waiting for the replay log.
	FullSync
	// UnattendedSync is a FullSync for which no program may be waiting. It does not time out at all, because its error
	// would go to a later caller.
	UnattendedSync
	// CacheFlush is a write that the front end has acknowledged from a cache of its own. It does not time out, unless
	// Options.OutageTimeout is 0.
	CacheFlush
	// LockWait is a wait for a lock. It may last through several outages, and each of them has its own timeout.
	LockWait
)

// A Pacer decides whether and when one request is attempted again. It is used by one goroutine.
type Pacer struct {
	c         *Client
	before    connectivity // when the latest attempt began
	backoff   sleep.Backoff
	wait      time.Duration // the length of the next pause; 0: there has been none
	resumed   time.Time     // when the latest pause ended
	deadline  time.Time
	hopeless  bool // another request had timed out in this outage already
	mayBeDone bool
}

// NewPacer is called before a request's first attempt. It neither allocates nor locks.
func (c *Client) NewPacer() Pacer { return Pacer{c: c, before: c.opts.Connections.now()} }

// Pause is called after an attempt has failed with an error that IsTransient. It returns nil when it is time for the
// next attempt, and otherwise the error with which the request ends: ENOTCONN, or EINTR if ctx has ended.
func (p *Pacer) Pause(ctx context.Context, kind RequestKind, failure error) error {
	c := p.c
	heldBack, now := fop.IsHeldBack(failure), c.opts.Connections.now()
	hadQuorum := kind == LockWait && time.Since(p.resumed) > timeouts.Frame // without one it would have failed sooner
	if p.wait == 0 || hadQuorum {
		p.backoff = sleep.Doubling(shortestPause, longestPause)
		p.wait, p.deadline = p.backoff.NextBackOff(), time.Now().Add(c.opts.OutageTimeout)
		p.hopeless = c.expired.Load() == now.changes+1
	}
	if c.opts.OnOutage != nil && !heldBack {
		c.opts.OnOutage()
	}
	p.mayBeDone = p.mayBeDone || !heldBack && (p.before.connected > 0 || p.before.changes != now.changes)
	if err := p.giveUp(kind, heldBack, now); err != nil {
		return err
	}
	if sleep.For(ctx, p.wait) != nil {
		return syscall.EINTR
	}
	c.opts.Connections.awaitStragglers()
	p.before, p.resumed, p.wait = c.opts.Connections.now(), time.Now(), p.backoff.NextBackOff()
	return nil
}

// giveUp returns the error with which a paused request ends, or nil if it goes on waiting.
func (p *Pacer) giveUp(kind RequestKind, heldBack bool, now connectivity) error {
	c := p.c
	// A request that waits for the replay log need not be in an outage, and a full sync waits for it in any case.
	isSync := kind == FullSync || kind == UnattendedSync
	if heldBack && (c.replayLog.isTripped() || c.replayLog.holds.Load() == nil || isSync) {
		return nil
	}
	if now.refused && now.reached() == 0 {
		return ErrRefused
	}
	hasNoTimeout := c.opts.Hard || kind == UnattendedSync || kind == CacheFlush && c.opts.OutageTimeout > 0
	justHeldBack := heldBack && p.wait < longestPause // the breaker may have stopped it for another file's sake
	if hasNoTimeout || justHeldBack || !p.hopeless && !time.Now().After(p.deadline) {
		return nil
	}
	if c.expired.Swap(now.changes+1) != now.changes+1 {
		c.log.Error("the bricks are still unreachable; calls that need them now fail with ENOTCONN",
			"outage-timeout", c.opts.OutageTimeout)
	}
	return syscall.ENOTCONN
}

// MayBeDone reports whether one of the failed attempts may have reached a brick. The next one is then Repeated.
func (p *Pacer) MayBeDone() bool { return p.mayBeDone }
