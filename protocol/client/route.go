package client

import (
	"sync"
	"time"
)

// A router decides whether the large writes to a replica set are relayed or sent directly. Relaying wins where the
// client's link is the narrowest, and loses where those between the servers are. Nothing tells a client which it is, so
// it tries both.
//
// It uses the route that it prefers, at first relaying, and adds up its regret: the time that the other route might
// have saved. When that reaches its patience, it gives the other route a short trial. If that is faster, it becomes the
// preferred one. If not, the patience grows, so that trials soon cost next to nothing.
//
// For example, a relayed write takes 44 ms, of which the first brick needs 42. Sending directly would not have made
// that brick faster, so the regret is 2 ms, and the first trial comes after 50 writes. If the first brick needs 1 ms of
// the 44, it comes after three.
//
// A trial lasts 0.1 s, or one write to each busy file. Each lost one makes the next pause four times as long, until
// trials cost less than 1 %. A brick that misses a payload ends relaying at once, and a change of the volume's
// configuration starts the measuring over.
//
// The zero value is ready, and safe for concurrent use.
type router struct {
	mu     sync.Mutex
	direct bool // the preferred route
	trying bool // the other one is on trial
	phase  int  // counts the changes of route
	losses int  // trials in a row that the other route has lost

	usual, trial tally // since the last trial, and in the present one
	regret       time.Duration

	// Concurrent writes share the link, so each is charged its share of the time. clock advances at 1/inFlight of the
	// speed of real time, and was last brought up to date at ticked.
	inFlight int
	clock    time.Duration
	ticked   time.Time
}

const (
	// trialTime is how long a trial lasts at least.
	trialTime = 100 * time.Millisecond
	// mostLosses bounds the patience at 256 times the length of a trial.
	mostLosses = 4
	// leastRegret is the part of a relayed write's time that always counts as regret. Relaying can slow the first
	// brick down too, as when servers share processors.
	leastRegret = 1.0 / 32
)

// A trip is the measurement of one write to all its bricks.
type trip struct {
	phase      int
	bytes      int
	cost       time.Duration // its share of the time
	first, all time.Duration // until the first brick of the chain had answered, and all had
	missed     bool          // a brick did not get the relayed payload
	failed     bool          // a brick returned an error
}

// A tally sums up trips.
type tally struct {
	trips, bytes int
	cost         time.Duration
}

func (t *tally) add(one *trip) {
	t.trips, t.bytes, t.cost = t.trips+1, t.bytes+one.bytes, t.cost+one.cost
}

func (t *tally) costPerByte() float64 { return float64(t.cost) / float64(t.bytes) }

// choose returns the route for a write, and the phase for its trip.
func (r *router) choose() (phase int, relayed bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.phase, r.direct == r.trying
}

// depart and arrive enclose the time in which a write is in flight.
func (r *router) depart(t *trip) { t.cost -= r.tick(+1) }
func (r *router) arrive(t *trip) { t.cost += r.tick(-1) }

// tick returns the clock, and changes the number of writes in flight.
func (r *router) tick(change int) time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	if r.inFlight > 0 {
		r.clock += now.Sub(r.ticked) / time.Duration(r.inFlight)
	}
	r.ticked = now
	r.inFlight += change
	return r.clock
}

// learn takes a completed trip into account.
func (r *router) learn(t *trip) {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case t.phase != r.phase || t.failed: // it says nothing about the present route
	case t.missed:
		r.prefer(true)
	case r.trying:
		// The first writes of a trial queue behind those of the other route, so it takes at least a round of them.
		if r.trial.add(t); r.trial.cost >= trialTime && r.trial.trips > r.inFlight {
			won := r.trial.costPerByte() < r.usual.costPerByte()
			r.prefer(r.direct != won)
		}
	default:
		r.usual.add(t)
		if r.regret += r.regretOf(t); r.regret >= r.patience() {
			r.trying = true
			r.phase++
		}
	}
}

// patience returns the regret at which a trial is due: about as much as the trial will take, times four for each one
// that was lost. mu is held.
func (r *router) patience() time.Duration {
	round := r.usual.cost / time.Duration(r.usual.trips) * time.Duration(r.inFlight+1)
	return max(trialTime, round) << (2 * r.losses)
}

// regretOf returns how much time the other route could have saved a trip on the preferred one, at best. mu is held.
func (r *router) regretOf(t *trip) time.Duration {
	if r.direct || t.all == 0 {
		return t.cost
	}
	return time.Duration(float64(t.cost) * max(1-float64(t.first)/float64(t.all), leastRegret))
}

// prefer ends the present phase with a verdict. mu is held.
func (r *router) prefer(direct bool) {
	if r.losses = min(r.losses+1, mostLosses); direct != r.direct {
		r.losses = 0
	}
	r.direct, r.trying, r.usual, r.trial, r.regret = direct, false, tally{}, tally{}, 0
	r.phase++
}
