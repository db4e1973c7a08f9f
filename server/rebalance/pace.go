package rebalance

import (
	"context"
	"sync"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
)

// A mode of cluster.rebal-throttle.
type mode struct {
	atOnce int // files that are moved at the same time
	// rest is how many times as long as some work took the mover rests, while programs are at work.
	rest int
}

var modes = map[string]mode{"lazy": {2, 15}, "normal": {8, 4}, "aggressive": {24, 0}}

// pace is how fast files may be moved. Its methods are safe for concurrent use.
type pace struct {
	mu      sync.Mutex
	how     mgmt.Throttle // guarded by mu
	goOn    chan struct{} // guarded by mu; closed when it is not paused any more; nil: it is not
	changed chan struct{} // guarded by mu; closed when the mode or the limit changes
	next    time.Time     // guarded by mu; when the next bytes may go, if their rate is limited
	rested  time.Time     // guarded by mu; when the rests for all work so far are over
	asked   time.Time     // guarded by mu; when beside was found out
	beside  bool          // guarded by mu; programs are at work
}

func (p *pace) set(how mgmt.Throttle) {
	if _, ok := modes[how.Mode]; !ok {
		how.Mode = "normal"
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if how.Mode != p.how.Mode || how.BytesPerSecond != p.how.BytesPerSecond {
		// Rests by a limit that was too low would last for hours. So they end with it.
		if p.changed != nil {
			close(p.changed)
		}
		p.changed, p.next, p.rested = make(chan struct{}), time.Time{}, time.Time{}
	}
	p.how = how
	switch {
	case how.Paused && p.goOn == nil:
		p.goOn = make(chan struct{})
	case !how.Paused && p.goOn != nil:
		close(p.goOn)
		p.goOn = nil
	}
}

func (p *pace) isPaused() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.how.Paused
}

func (p *pace) mode() mode {
	p.mu.Lock()
	defer p.mu.Unlock()
	return modes[p.how.Mode]
}

// askEvery is how old the knowledge may be whether programs are at work.
const askEvery = 250 * time.Millisecond

// rest waits after work that took so long and moved so many bytes. atWork finds out whether programs are at work.
func (p *pace) rest(ctx context.Context, took time.Duration, size uint64, atWork func(context.Context) bool) {
	p.mu.Lock()
	ask := time.Since(p.asked) >= askEvery
	if ask {
		p.asked = time.Now()
	}
	p.mu.Unlock()
	if ask {
		now := atWork(ctx)
		p.mu.Lock()
		p.beside = now
		p.mu.Unlock()
	}

	p.mu.Lock()
	wait, changed := time.Duration(0), p.changed
	if p.beside {
		wait = p.queueRest(took * time.Duration(modes[p.how.Mode].rest))
	}
	if rate := p.how.BytesPerSecond; rate > 0 {
		if now := time.Now(); p.next.Before(now) {
			p.next = now
		}
		p.next = p.next.Add(time.Duration(float64(size) / float64(rate) * float64(time.Second)))
		wait = max(wait, time.Until(p.next))
	}
	p.mu.Unlock()

	if wait > 0 {
		select {
		case <-time.After(wait):
		case <-changed:
		case <-ctx.Done():
		}
	}
}

// longestQueue bounds how long a worker waits for the rests of others. Their work may have been long only because it
// waited for a lock.
const longestQueue = 10 * time.Second

// queueRest returns how long a worker has to wait that owes a rest; mu is held. If each rested for itself, the many
// workers on large files would keep the bricks busy all the time. So rests follow one another.
func (p *pace) queueRest(owed time.Duration) time.Duration {
	wait := min(max(time.Until(p.rested), 0), longestQueue) + owed
	p.rested = time.Now().Add(wait)
	return wait
}

// awaitResume returns when the work is not paused, or ctx has ended.
func (p *pace) awaitResume(ctx context.Context) {
	p.mu.Lock()
	paused := p.goOn
	p.mu.Unlock()
	if paused != nil {
		select {
		case <-paused:
		case <-ctx.Done():
		}
	}
}
