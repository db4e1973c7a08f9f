package server

import (
	"sync/atomic"
	"time"

	"github.com/gofs/gofs/protocol/wire"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// lately is for how long after its call a program counts as being at work.
const lately = 100 * time.Millisecond

// programs knows whether programs are at work on the brick, for healers, which give way to
// them (xlator.Brick.Busy). gofs's own requests do not count.
type programs struct {
	calls atomic.Int64   // being performed, without the ones that may wait for locks
	last  xlator.Instant // when one came or ended
}

// begin is called when a call begins. counts: end is to be called after it.
func (p *programs) begin(op wire.Op, caller *fop.Caller) (counts bool) {
	if caller.Role != fop.Program {
		return false
	}
	p.last.Set(time.Now())
	if mayWait(op) {
		return false
	}
	p.calls.Add(1)
	return true
}

func (p *programs) end() {
	p.calls.Add(-1)
	p.last.Set(time.Now())
}

func (p *programs) atWork() bool {
	return p.calls.Load() > 0 || time.Since(p.last.Get()) < lately
}

// Busy reports whether applications are using the brick, or were a moment ago.
func (s *Server) Busy() bool { return s.programs.atWork() }

// busy answers xlator.Brick.Busy, which only the server can know.
func busy(q *request) {
	if parse(q, &wire.Busy) != nil {
		reply(q, &wire.Busy, &fop.Answer{Yes: q.c.s.programs.atWork()}, nil, nil)
	}
}
