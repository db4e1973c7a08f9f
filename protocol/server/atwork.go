package server

import (
	"github.com/gofs/gofs/protocol/wire"
	"github.com/gofs/gofs/xlators/fop"
)

// callBegins enters a call in the throttle's account, and reports whether its end has to be entered too. gofs's own
// requests do not count, and neither does the wait for a lock, which says nothing about the brick.
func (s *Server) callBegins(op wire.Op, caller *fop.Caller) (counts bool) {
	if caller.Role != fop.Program {
		return false
	}
	if s.cfg.Throttle.CallBegins(); mayWait(op) {
		s.cfg.Throttle.CallEnds()
		return false
	}
	return true
}

// busy answers xlator.Brick.Busy, which only the server can know. A client must not be able to hold up healing, so only
// the pool's servers are charged for their work.
func busy(q *request) {
	m := parse(q, &wire.Busy)
	if m == nil {
		return
	}
	if !q.c.isServer {
		m.Parts = 0
	}
	r := q.c.s.cfg.Throttle.Book(m)
	r.Booked = q.c.isServer
	reply(q, &wire.Busy, &r, nil, nil)
}
