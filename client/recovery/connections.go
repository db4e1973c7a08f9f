package recovery

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/gofs/gofs/internal/rules/timeouts"
	"github.com/gofs/gofs/xlators/xlator"
)

// Connections follows a mount's connections to bricks, over all the graphs that it has in its life. The zero value is
// ready, and it is safe for concurrent use.
type Connections struct {
	mu    sync.Mutex                   // serializes changes of state
	state atomic.Pointer[connectivity] // nil: no connection is followed
	// bricks has each that has been connected, by its translator's name. It is guarded by mu.
	bricks map[string]brickConnections
}

// brickConnections are those to one brick. There are several while a graph is being replaced.
type brickConnections struct {
	open int
	lost uint64    // Connections.disconnects after the latest had ended
	back time.Time // when open last rose from 0
}

type connectivity struct {
	changes   uint64 // counts connects and disconnects
	connected int
	idled     int       // of those, how many have been idle, and so may be lost without anybody noticing
	most      int       // the highest that connected has been
	since     time.Time // when reached last rose from 0
	joined    time.Time // when the latest brick connected
	refused   bool      // a brick has refused this client, and none has admitted it since
}

// Follow adds the client of one brick, whose name is the same in each graph.
func (c *Connections) Follow(name string, brick xlator.Xlator) {
	up, idled := false, false // guarded by c.mu
	brick.Watch(func(e xlator.Event) {
		if e.Kind != xlator.ChildUp && e.Kind != xlator.ChildDown {
			return
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		var s connectivity
		if old := c.state.Load(); old != nil {
			s = *old
		} else {
			c.bricks = map[string]brickConnections{}
		}
		b := c.bricks[name]
		if idled {
			s.idled--
		}
		if idled = e.Kind == xlator.ChildUp && up; idled {
			s.idled++
		} else if e.Kind == xlator.ChildUp {
			if s.connected++; s.reached() == 1 {
				s.since = time.Now()
			}
			s.changes, s.most, s.refused, s.joined = s.changes+1, max(s.most, s.connected), false, time.Now()
			if b.open++; b.open == 1 {
				b.back = time.Now()
			}
		} else if up {
			s.changes, s.connected = s.changes+1, s.connected-1
			b.open, b.lost = b.open-1, s.disconnects()
		}
		c.bricks[name] = b
		up, s.refused = e.Kind == xlator.ChildUp, s.refused || e.Refused
		c.state.Store(&s)
	})
}

// now returns the current state. If nothing is known, it assumes that requests can reach a brick.
func (c *Connections) now() connectivity {
	if s := c.state.Load(); s != nil {
		return *s
	}
	return connectivity{connected: 1}
}

// disconnects counts the connections that have ended.
func (c *Connections) disconnects() uint64 {
	if s := c.state.Load(); s != nil {
		return s.disconnects()
	}
	return 0
}

// reached counts the bricks that are known to be connected.
func (s *connectivity) reached() int { return s.connected - s.idled }

func (s *connectivity) disconnects() uint64 { return (s.changes - uint64(s.connected)) / 2 }

// lostSince reports whether a brick that is offline now has been connected since disconnects returned before. One that
// has only just returned counts too, since its set may not be in use yet.
func (c *Connections) lostSince(before uint64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, b := range c.bricks {
		if b.lost > before && (b.open == 0 || time.Since(b.back) < reconnectTime) {
			return true
		}
	}
	return false
}

// reconnectTime is how far apart the bricks may be reconnected when the network has come back.
const reconnectTime = timeouts.Reconnect + 100*time.Millisecond

// awaitStragglers waits for the remaining bricks right after an outage. Work that resumed without them would have to be
// healed, and listings would lack their files.
func (c *Connections) awaitStragglers() {
	for s := c.now(); c.now().connected < s.most && time.Since(s.since) < reconnectTime; {
		time.Sleep(shortestPause)
	}
	// The translators may not have heard of the last brick yet. This also makes the end of the wait independent of
	// whether a poll came just before or after that brick, which a replay of the simulation needs.
	time.Sleep(time.Until(c.now().joined.Add(shortestPause)))
}
