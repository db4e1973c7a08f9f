package freeze

import (
	"sync"
	"time"
)

// A Gate lets changes pass unless somebody holds it. The zero value is open. Its methods are safe for concurrent use.
type Gate struct {
	mu       sync.Mutex // guards the fields below, and those of the holds
	holds    map[any]*hold
	opened   chan struct{} // closed when the last hold ends
	changing int           // changes in flight
}

type hold struct {
	expiry  *time.Timer
	drained func() // nil once it has been called
}

// Hold keeps new changes back until Thaw, but for at most d. It replaces the holder's previous hold, and does not wait.
// When the changes in flight have ended it calls drained, which must neither block nor use the Gate.
func (g *Gate) Hold(holder any, d time.Duration, drained func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(g.holds) == 0 {
		g.holds, g.opened = map[any]*hold{}, make(chan struct{})
	}
	h := &hold{drained: drained}
	g.holds[holder], h.expiry = h, time.AfterFunc(d, func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		if g.holds[holder] == h {
			g.end(holder)
		}
	})
	g.tellIfDrained()
}

// Pin keeps a hold from expiring. It reports false unless the hold has drained and lasted until now.
func (g *Gate) Pin(holder any) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	h := g.holds[holder]
	return h != nil && h.drained == nil && h.expiry.Stop()
}

// Thaw ends a hold, if there is one.
func (g *Gate) Thaw(holder any) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.end(holder)
}

func (g *Gate) end(holder any) {
	if h := g.holds[holder]; h != nil {
		h.expiry.Stop()
		if delete(g.holds, holder); len(g.holds) == 0 {
			close(g.opened)
		}
	}
}

// Enter waits until the gate is open, and begins a change that lasts until Leave. Since holds expire, it cannot be
// cancelled; applications do not expect EINTR from a write.
func (g *Gate) Enter() {
	g.mu.Lock()
	defer g.mu.Unlock()
	for len(g.holds) > 0 {
		opened := g.opened
		g.mu.Unlock()
		<-opened
		g.mu.Lock()
	}
	g.changing++
}

// Leave ends a change.
func (g *Gate) Leave() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.changing--
	g.tellIfDrained()
}

func (g *Gate) tellIfDrained() {
	if g.changing > 0 || len(g.holds) == 0 {
		return
	}
	for _, h := range g.holds {
		if h.drained != nil {
			h.drained()
			h.drained = nil
		}
	}
}
