package xlator

import (
	"slices"
	"sync"
	"sync/atomic"
)

// Crashes is a table of the bricks' crash numbers (wire.HelloReply.Crash), by the names of their translators. All
// graphs of a mount share one, because the graph that meets a crashed brick may not be the one that has written to it.
// The zero value is ready, and it is safe for concurrent use.
type Crashes struct {
	// Store has the numbers. It may be set before the first use, so that they outlive the process.
	Store CrashStore

	mu       sync.Mutex             // held while watchers are told, so that no other graph uses the brick before
	watchers map[string][]*Watchers // guarded by mu; by brick, oldest first
	met      atomic.Bool
}

// A CrashStore keeps crash numbers. Its methods do not block.
type CrashStore interface {
	CrashNumber(brick string) (number uint64, known bool)
	// SetCrashNumber is called for a brick that is new, or has crashed since its number was set.
	SetCrashNumber(brick string, number uint64, crashed bool)
}

// Watch has w told of a Rollback at each crash of the brick, until stop is called.
func (c *Crashes) Watch(brick string, w *Watchers) (stop func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.watchers == nil {
		c.watchers = map[string][]*Watchers{}
	}
	c.watchers[brick] = append(c.watchers[brick], w)
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.watchers[brick] = slices.DeleteFunc(c.watchers[brick], func(o *Watchers) bool { return o == w })
	}
}

// Note is called with the crash number of each new session, before its first fop.
func (c *Crashes) Note(brick string, number uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.Store == nil {
		c.Store = crashMap{}
	}
	if number != 0 {
		c.met.Store(true)
	}
	was, known := c.Store.CrashNumber(brick)
	crashed := known && number != 0 && number != was
	if crashed {
		c.tell(brick)
	}
	if crashed || !known { // last, so that the next process sees the crash if this one dies
		c.Store.SetCrashNumber(brick, number, crashed)
	}
}

// Assume has a brick count as crashed that may never come back to tell.
func (c *Crashes) Assume(brick string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.tell(brick)
}

// tell goes oldest first: only one graph reports a loss, and nobody may be listening to the newest yet. mu is held.
func (c *Crashes) tell(brick string) {
	for _, w := range c.watchers[brick] {
		w.Tell(Event{Kind: Rollback})
	}
}

// Any reports whether a brick has been met that had started after a power failure, however long ago.
func (c *Crashes) Any() bool { return c.met.Load() }

// A crashMap is a CrashStore that ends with its process.
type crashMap map[string]uint64

func (m crashMap) CrashNumber(brick string) (uint64, bool) {
	number, known := m[brick]
	return number, known
}

func (m crashMap) SetCrashNumber(brick string, number uint64, _ bool) { m[brick] = number }
