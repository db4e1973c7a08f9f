package fop

import (
	"fmt"
	"sync/atomic"
	"syscall"
)

// A Breaker is a circuit breaker. It keeps requests from overtaking a buffered change that has failed. A caller that is
// going to send such a change again gives all its requests the same breaker, and trips it when Later reports the
// failure. From then on, a translator that buffers changes passes none of those requests on: they fail with
// ErrHeldBack, whether they were buffered themselves or waiting behind one that was. A breaker is never reset; the
// caller uses a new one when it has caught up.
//
// The zero value is not tripped. It is safe for concurrent use.
type Breaker struct{ tripped atomic.Bool }

// ErrHeldBack is the error of a request whose Breaker is tripped. Unlike ENOTCONN, it means that nothing was sent.
var ErrHeldBack = fmt.Errorf("an earlier change has not reached the bricks yet: %w", syscall.EINPROGRESS)

// IsHeldBack reports whether err is ErrHeldBack. It compares only the errno, which no other error of a fop has.
func IsHeldBack(err error) bool { return Errno(err) == syscall.EINPROGRESS }

// Trip trips the breaker.
func (b *Breaker) Trip() { b.tripped.Store(true) }

// Err returns ErrHeldBack if the breaker is tripped. A nil Breaker never is.
func (b *Breaker) Err() error {
	if b != nil && b.tripped.Load() {
		return ErrHeldBack
	}
	return nil
}

// A Guard stops a request with Err once Lost is tripped. Here the breaker stands for a lock: see LockReply.Lost.
type Guard struct {
	Lost *Breaker
	Err  error
}

// Guards are checked in order.
type Guards []Guard

// Err returns the error of the first guard whose breaker is tripped, or nil.
func (gs Guards) Err() error {
	for _, g := range gs {
		if g.Lost.Err() != nil {
			return g.Err
		}
	}
	return nil
}
