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
	all    *bursts
	burst  uint64
	before <-chan struct{} // the left of the previous part; nil if there is none
	left   chan struct{}
	once   sync.Once
}

// joinBurst returns the place behind all parts that have arrived for a handle, or nil if there is no such handle.
func (c *conn) joinBurst(id, burst uint64) *place {
	c.mu.Lock()
	h := c.handles[id]
	c.mu.Unlock()
	if h == nil {
		return nil
	}
	p := &place{all: &h.bursts, burst: burst, left: make(chan struct{})}
	if h.bursts.last != nil {
		p.before = h.bursts.last.left
	}
	h.bursts.last = p
	return p
}

// await waits for the earlier parts, and reports whether this one may be written.
func (p *place) await() bool {
	if p == nil {
		return true
	}
	if p.before != nil {
		<-p.before
	}
	return p.burst > p.all.broken
}

// leave gives the turn to the next part. Only the first call has an effect.
func (p *place) leave(written bool) {
	if p == nil {
		return
	}
	p.once.Do(func() {
		if p.await(); !written {
			p.all.broken = max(p.all.broken, p.burst)
		}
		close(p.left)
	})
}
