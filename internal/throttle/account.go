package throttle

import (
	"sync"
	"time"

	"github.com/gofs/gofs/xlators/fop"
)

const (
	// roundTrip is added to each call, for what it waits in the network and in its client.
	roundTrip = 2 * time.Millisecond
	// lately is for how long after a call its application counts as active.
	lately = 100 * time.Millisecond
	// memory is how much waiting is kept for later pieces, and for how long after the last call. It covers applications
	// that have waited for a job's lock, or for another brick.
	memory = time.Second
	// credit is how much of a rest a job can earn beforehand, so that a single call does not stop it.
	credit = 100 * time.Millisecond
	// longestPiece and longestRest keep a job going after a piece has hung.
	longestPiece, longestRest = 5 * time.Second, 30 * time.Second
)

// An Account is a brick's side of the throttle. The zero value is ready to use, and safe for concurrent use.
type Account struct {
	mu      sync.Mutex    // guards all below
	calls   int           // of applications, in progress
	last    time.Time     // when one began or ended
	waited  time.Duration // the time with a call in progress for which no job has been charged
	counted time.Time     // up to when waited is known
	rested  time.Time     // when the rests for all pieces so far are over
}

// CallBegins is called when an application begins to wait for the brick, and CallEnds when it has its answer.
func (a *Account) CallBegins() { a.noteCalls(1) }

// CallEnds follows CallBegins.
func (a *Account) CallEnds() { a.noteCalls(-1) }

func (a *Account) noteCalls(more int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.last = a.count()
	a.calls += more
}

// count brings waited up to date, and returns the time. mu is held.
func (a *Account) count() (now time.Time) {
	now = time.Now()
	waiting := now.Sub(a.counted)
	if a.calls == 0 {
		waiting = min(waiting, a.last.Add(roundTrip).Sub(a.counted))
	}
	if !a.last.IsZero() {
		a.waited += max(waiting, 0)
	}
	a.counted = now
	return now
}

// Book charges a job for the piece in q, and tells it how long to rest.
func (a *Account) Book(q *fop.BusyReq) fop.BusyReply {
	a.mu.Lock()
	defer a.mu.Unlock()
	now, took := a.count(), min(max(q.Took, 0), longestPiece)
	idle := now.Sub(a.last)
	if a.calls > 0 {
		idle = 0
	}
	if idle > took+memory {
		a.waited, a.rested = 0, time.Time{}
	}
	r := fop.BusyReply{Yes: idle < lately, Booked: true}
	if q.Parts <= Aggressive {
		return r
	}
	if took > 0 {
		charge := min(took, a.waited)
		a.waited = min(a.waited-charge, memory)
		owed := max(a.rested.Sub(now), -took-credit) + charge*time.Duration(q.Parts)
		a.rested = now.Add(min(owed, longestRest))
	}
	r.Rest = max(a.rested.Sub(now), 0)
	return r
}
