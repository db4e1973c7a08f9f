package fop

import (
	"fmt"
	"sync/atomic"
	"syscall"
)

// A Fence keeps requests from overtaking a buffered change that has failed. A caller that is going to send such a
// change again gives all its requests the same fence, and raises it when Later reports the failure. From then on, a
// translator that buffers changes passes none of those requests on: they fail with ErrFenced, whether they were
// buffered themselves or waiting behind one that was. A fence is never lowered; the caller uses a new one when it has
// caught up.
//
// The zero value is not raised. It is safe for concurrent use.
type Fence struct{ raised atomic.Bool }

// ErrFenced is the error of a request whose Fence is raised. Unlike ENOTCONN, it means that nothing was sent.
var ErrFenced = fmt.Errorf("an earlier change has not reached the bricks yet: %w", syscall.ERESTART)

// IsFenced reports whether err is ErrFenced. It compares only the errno, and so is also true of ErrRecover.
func IsFenced(err error) bool { return Errno(err) == syscall.ERESTART }

// Raise raises the fence.
func (f *Fence) Raise() { f.raised.Store(true) }

// Err returns ErrFenced if the fence is raised. A nil Fence never is.
func (f *Fence) Err() error {
	if f != nil && f.raised.Load() {
		return ErrFenced
	}
	return nil
}

// A Guard stops a request with Err once Lost is raised. Here the fence stands for a lock: see LockReply.Lost.
type Guard struct {
	Lost *Fence
	Err  error
}

// Guards are checked in order.
type Guards []Guard

// Err returns the error of the first guard whose fence is raised, or nil.
func (gs Guards) Err() error {
	for _, g := range gs {
		if g.Lost.Err() != nil {
			return g.Err
		}
	}
	return nil
}
