// Package throttle makes background work yield to applications: healing, scrubs, moves, rebalancing and the like.
//
// A job works in pieces. After each it tells the bricks how long the piece took, and rests for as long as they say. The
// bricks on a disk know how long applications have waited for it, and have one rule:
//
//	As much of a piece as applications have spent waiting is charged to the job, which pays with a rest. All lazy jobs
//	on the disk rest together, and so do all others. Time in which several have worked is charged once.
//
// So applications that keep a disk busy have it to themselves for all but the jobs' share of the time, however many
// jobs, workers and heal daemons there are, and whether the bottleneck is the disk, the network or a processor. If they
// wait for less than that share, as on an idle disk or a fast one, jobs run at full speed.
//
// A job has to sync what a piece has written while applications are active, or the piece would not include its cost. It
// must not rest under a lock that applications need.
//
// Only a brick sees all its applications and jobs, but the job does the resting. A brick that delayed a job's requests
// would do so while the job holds locks. I/O priorities have the same flaw, and do not cover the network or the
// processors. Bricks on one filesystem share their account in a mapped file without a lock, so that it needs no daemon,
// and a frozen brick holds up no other.
package throttle

import (
	"context"
	"time"

	"github.com/gofs/gofs/internal/sleep"
	"github.com/gofs/gofs/xlators/fop"
)

// A job that competes with applications gets one part of the time in so many (fop.BusyReq.Parts).
const (
	Lazy       = 10
	Normal     = 6
	Aggressive = 1
)

// PartsOf returns the parts for a value of cluster.rebal-throttle or features.scrub-throttle.
func PartsOf(mode string) uint8 {
	switch mode {
	case "lazy":
		return Lazy
	case "aggressive":
		return Aggressive
	}
	return Normal
}

const (
	// shortestRest is worth a sleep. The brick adds a shorter one to the next.
	shortestRest = 10 * time.Millisecond
	// shortestPiece is how long a Job works at least, since after each piece it waits for the rests of all others.
	shortestPiece = 100 * time.Millisecond
	// askEvery is how often a job that rests asks whether the applications have gone.
	askEvery = time.Second
)

// An Ask tells a job's bricks how long a piece took, or 0 during a rest, and returns their answer.
type Ask func(ctx context.Context, took time.Duration) fop.BusyReply

// Rest reports a piece of work, and waits until the next may begin or ctx ends. It returns whether applications are
// active.
//
// The rest is extended by the pieces that end meanwhile, so that all workers begin again together. One after another,
// eight workers that mostly wait for the network would get an eighth of their share.
func Rest(ctx context.Context, ask Ask, took time.Duration) (beside bool) {
	return RestAtMost(ctx, ask, took, longestRest)
}

// RestAtMost is Rest for a job that cannot wait longer than that.
func RestAtMost(ctx context.Context, ask Ask, took, longest time.Duration) (beside bool) {
	r := ask(ctx, took)
	last := time.Now().Add(min(longest, longestRest))
	for left := min(r.Rest, time.Until(last)); left >= shortestRest; {
		nap := min(left, askEvery)
		if sleep.For(ctx, nap) != nil || time.Until(last) < shortestRest {
			break
		}
		if r = ask(ctx, 0); !r.Yes {
			return false
		}
		left = min(max(left-nap, r.Rest), time.Until(last))
	}
	return r.Yes
}

// Join adds a brick's answer to q to those of others, which begin as the zero value.
//
// A brick of an earlier release keeps no account, so the job then pays for the whole piece by itself.
func Join(q *fop.BusyReq, others, r fop.BusyReply) fop.BusyReply {
	if r.Yes && !r.Booked {
		r.Rest = min(q.Took, longestPiece) * time.Duration(max(q.Parts, 1)-1)
	}
	return fop.BusyReply{Yes: others.Yes || r.Yes, Booked: true, Rest: max(others.Rest, r.Rest)}
}

// A Job times the pieces of work that one goroutine does one after another.
type Job struct {
	ask   Ask
	began time.Time
}

// Begin begins a job's first piece.
func Begin(ask Ask) *Job { return &Job{ask: ask, began: time.Now()} }

// Next is called where the job can rest. If the piece is long enough, it ends it. It returns ctx.Err().
func (j *Job) Next(ctx context.Context) error {
	if time.Since(j.began) >= shortestPiece {
		j.EndPiece(ctx)
	}
	return ctx.Err()
}

// EndPiece ends a piece, rests, and begins another.
func (j *Job) EndPiece(ctx context.Context) {
	Rest(ctx, j.ask, time.Since(j.began))
	j.began = time.Now()
}
