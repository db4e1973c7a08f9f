package server

import "sync"

// This is a brick's part in a burst; protocol/client/burst.go describes the whole.
//
// Calls run concurrently, so the connection's reader lines up the parts as they arrive. A part waits only for parts
// that have arrived whole, and one whose payload is relayed for at most timeouts.Relay.

// bursts is the order of the parts on one handle.
type bursts struct {
	last *place // only the reader uses it

	// broken is the highest number of a burst with a part that was not written whole. Only the part whose turn it is
	// uses it.
	broken uint64
}

// A place is that of one part. The methods of a nil place, which other writes have, do not wait.
type place struct {
	all      *bursts
	burst    uint64
	before   progress // of the previous part; zero if there is none
	progress progress
	reserved sync.Once
	once     sync.Once
}

// progress is how far a part has come. Each channel is closed when it has come that far.
type progress struct {
	reserved chan struct{} // it has the buffer for a relayed payload, or needs none any more
	left     chan struct{}
}

// joinBurst returns the place behind all parts that have arrived for a handle, or nil if there is no such handle.
func (c *conn) joinBurst(id, burst uint64) *place {
	c.mu.Lock()
	h := c.handles[id]
	c.mu.Unlock()
	if h == nil {
		return nil
	}
	p := &place{all: &h.bursts, burst: burst, progress: progress{make(chan struct{}), make(chan struct{})}}
	if h.bursts.last != nil {
		p.before = h.bursts.last.progress
	}
	h.bursts.last = p
	return p
}

// reserveInTurn calls reserve once the earlier parts have their buffers. A part keeps its buffer while it waits for
// them, so it must not take the last one first. Only the first call has an effect.
func (p *place) reserveInTurn(reserve func()) {
	if p == nil {
		reserve()
		return
	}
	p.reserved.Do(func() {
		defer close(p.progress.reserved)
		if p.before.reserved != nil {
			<-p.before.reserved
		}
		reserve()
	})
}

// await waits for the earlier parts, and reports whether this one may be written.
func (p *place) await() bool {
	if p == nil {
		return true
	}
	if p.before.left != nil {
		<-p.before.left
	}
	return p.burst > p.all.broken
}

// leave gives the turn to the next part. Only the first call has an effect.
func (p *place) leave(written bool) {
	if p == nil {
		return
	}
	p.once.Do(func() {
		p.reserveInTurn(func() {})
		if p.await(); !written {
			p.all.broken = max(p.all.broken, p.burst)
		}
		close(p.progress.left)
	})
}
