package server

import (
	"math"
	"sync"
	"time"

	"github.com/gofs/gofs/protocol/wire"
)

// loadMemory is the time constant of the load average.
const loadMemory = 5 * time.Second

// A loadAverage is how many clients have lately been waiting for the brick. It counts clients and not calls, since one
// client's queue is no reason to send its work to another set. The zero value is ready to use.
type loadAverage struct {
	mu      sync.Mutex
	clients int       // guarded by mu; those that are waiting now
	average float64   // guarded by mu
	at      time.Time // guarded by mu; the moment of average
}

// add changes the number of clients that are waiting, and returns the average until now.
func (l *loadAverage) add(clients int) float64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	l.average += (float64(l.clients) - l.average) * -math.Expm1(-now.Sub(l.at).Seconds()/loadMemory.Seconds())
	l.clients, l.at = l.clients+clients, now
	return max(l.average, 0)
}

// beginWaiting enters an application's call.
func (c *conn) beginWaiting() {
	if c.programs.Add(1) == 1 {
		c.s.load.add(1)
	}
}

// endWaiting follows beginWaiting.
func (c *conn) endWaiting() {
	if c.programs.Add(-1) == 0 {
		c.s.load.add(-1)
	}
}

// statfs handles Statfs, and adds the load, which only the server can know.
func statfs(q *request) {
	m := parse(q, &wire.Statfs)
	if m == nil {
		return
	}
	r, err := q.c.top.Statfs(q.ctx, m)
	if err == nil {
		r.Load = uint32(100 * q.c.s.load.add(0))
	}
	reply(q, &wire.Statfs, r, err, nil)
}
