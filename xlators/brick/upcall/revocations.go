package upcall

import (
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gofs/gofs/internal/rules/timeouts"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// revocations has the write delegations that the brick has ended without their holders. Such a holder may carry on with
// the other bricks, which makes this one stale without any mark to show it. That lasts until the holder must have given
// up on this brick and blamed it (timeouts.Distrust), and the inode is suspect until then.
//
// Invariant: a client is warned before it gets a reply that shows a suspect inode. It then discards the replies in
// flight and consults all bricks, of which the others still wait for the holder.
//
// Nothing else is in doubt. The holder buffers only under these delegations, or below a directory that has one, and it
// cannot take another without blaming this brick. So a client that keeps away from those inodes is never told.
type revocations struct {
	ping atomic.Int64   // a time.Duration; see SetPingTimeout
	over xlator.Instant // the latest time in suspect, for reading without mu

	mu      sync.Mutex
	suspect map[fop.GFID]time.Time // guarded by mu; until when
	warned  map[uint64]time.Time   // guarded by mu; until when each client must not rely on this brick alone
	holders map[uint64]time.Time   // guarded by mu; when each last lost a delegation, for timeouts.SilentLocks
}

func (r *revocations) init() {
	r.suspect, r.warned, r.holders = map[fop.GFID]time.Time{}, map[uint64]time.Time{}, map[uint64]time.Time{}
}

// SetPingTimeout says how long the volume's clients take to give up a silent brick, if that is not timeouts.Ping. It
// may be called at any time, and applies to the write delegations that are revoked from then on.
func (x *Upcall) SetPingTimeout(d time.Duration) { x.revoked.ping.Store(int64(d)) }

// add makes the inodes suspect. It comes before holder's delegations on them are removed, so that a request always
// finds one or the other.
func (r *revocations) add(holder uint64, gs ...fop.GFID) {
	if len(gs) == 0 {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	maps.DeleteFunc(r.suspect, func(_ fop.GFID, until time.Time) bool { return !now.Before(until) })
	maps.DeleteFunc(r.warned, func(_ uint64, until time.Time) bool { return !now.Before(until) })
	maps.DeleteFunc(r.holders, func(_ uint64, at time.Time) bool { return now.Sub(at) > timeouts.SilentLocks })
	if until := now.Add(timeouts.Distrust(time.Duration(r.ping.Load()))); until.After(r.over.Get()) {
		r.over.Set(until)
	}
	for _, g := range gs {
		r.suspect[g] = r.over.Get()
	}
	r.holders[holder] = now
}

// some reports whether any inode is suspect.
func (r *revocations) some() bool {
	over := r.over.Get()
	return !over.IsZero() && time.Now().Before(over)
}

// isSuspect reports whether the brick may lack acknowledged changes of g.
func (r *revocations) isSuspect(g fop.GFID) bool {
	if !r.some() {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return time.Now().Before(r.suspect[g])
}

// warn warns a client that is about to see the inodes gs, if one has become suspect since its last warning. The event
// is sent under the lock, or the reply to a second request of that client could overtake it.
func (x *Upcall) warn(client uint64, gs ...fop.GFID) {
	r := &x.revoked
	if client == 0 || !r.some() {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, g := range gs {
		if until := r.suspect[g]; time.Now().Before(until) && r.warned[client].Before(until) {
			r.warned[client] = until
			x.w.Tell(xlator.Event{Kind: xlator.Invalidate, Client: client})
		}
	}
}

// isWarned reports whether a client must not rely on this brick alone.
func (r *revocations) isWarned(client uint64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return time.Now().Before(r.warned[client])
}

// disconnect forgets that a client was warned. If it comes back, it is warned again.
func (r *revocations) disconnect(client uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.warned, client)
}

// recentHolders returns when each client has last lost a delegation.
func (r *revocations) recentHolders() map[uint64]time.Time {
	r.mu.Lock()
	defer r.mu.Unlock()
	return maps.Clone(r.holders)
}
