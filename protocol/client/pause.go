package client

import (
	"time"

	"github.com/gofs/gofs/protocol/wire"
	"github.com/gofs/gofs/xlators/xlator"
)

// A Gate can hold back a mount's changes. Its methods do not block.
type Gate interface {
	// Hold stops new changes for at most d, and calls drained once those in flight have ended.
	Hold(holder any, d time.Duration, drained func())
	Thaw(holder any)
}

// Pausing wraps New for a mount, whose clients close the gate when a brick asks them to, each time for at most d.
func Pausing(make xlator.New, gate Gate, d time.Duration) xlator.New {
	return func(env xlator.Env, opts xlator.Options, subvols []xlator.Xlator) (xlator.Xlator, error) {
		x, err := make(env, opts, subvols)
		if c, ok := x.(*client); ok {
			c.gate.Store(&timedGate{gate, d})
		}
		return x, err
	}
}

type timedGate struct {
	Gate
	limit time.Duration
}

// DelayPause implements xlator.Pauser.
func (c *client) DelayPause(after func(report func())) { c.pauseAfter.Store(&after) }

func (s *session) pause(round uint64) {
	post := func() { s.postStatus(&wire.Status{Paused: round}) }
	report := post
	if after := s.c.pauseAfter.Load(); after != nil {
		report = func() { (*after)(post) }
	}
	if gate := s.c.gate.Load(); gate != nil {
		gate.Hold(s, gate.limit, report)
	} else {
		report()
	}
}

func (s *session) resume() {
	if gate := s.c.gate.Load(); gate != nil {
		gate.Thaw(s)
	}
}

func (s *session) postStatus(status *wire.Status) {
	head := s.c.pool.Get(wire.HeaderSize)
	head.B = wire.Statuses.Append(head.B, status)
	s.w.Post(wire.Header{Kind: wire.KindPing}, head)
}
