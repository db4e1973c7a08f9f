// Package quarantine keeps clients from a brick whose machine lost power. All that was not on its disk is gone, marks
// too. Such a brick would give old answers that look good, and a quorum with it would know less than was acknowledged.
//
// The other bricks know, by their dirty marks, in which inodes that may be. A healer has them blame this brick for
// these, and confirms that (heal.Confirm). Until then only healers are let in, however long that takes.
//
// Intercepts: Brick.Quarantine. Nothing is refused here:
// the brick process lets clients in, and asks Active before.
//
// Volfile: none; the brick process puts it on top of its graph.
package quarantine

import (
	"context"
	"sync"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// Quarantine is the translator. Its methods are safe for concurrent use.
type Quarantine struct {
	xlator.Pass
	ended func() error

	mu     sync.Mutex
	active bool // guarded by mu, and so are calls of ended
}

// Over creates the translator over child. ended is called, once, when the quarantine ends; if it fails, the quarantine
// goes on.
func Over(child xlator.Xlator, active bool, ended func() error) *Quarantine {
	return &Quarantine{Pass: xlator.Pass{Child: child}, active: active, ended: ended}
}

// Active reports whether the brick is in quarantine.
func (x *Quarantine) Active() bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.active
}

// End ends the quarantine: the other bricks blame this one for all that it may have forgotten.
func (x *Quarantine) End() error {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.active {
		if err := x.ended(); err != nil {
			return err
		}
	}
	x.active = false
	return nil
}

// control adds this translator's part of xlator.Brick to its child's.
type control struct {
	xlator.Brick
	x *Quarantine
}

// Brick implements xlator.Xlator.
func (x *Quarantine) Brick() xlator.Brick { return control{x.Child.Brick(), x} }

func (c control) Quarantine(_ context.Context, q *fop.QuarantineReq) (*fop.Answer, error) {
	if q.Do == fop.EndQuarantine {
		if err := c.x.End(); err != nil {
			return nil, err
		}
	}
	return &fop.Answer{Yes: c.x.Active()}, nil
}

// Journal keeps a quarantined brick out of recoveries: it has forgotten its records and the verdicts that it accepted.
func (c control) Journal(ctx context.Context, q *fop.JournalReq) (*fop.JournalReply, error) {
	if c.x.Active() {
		return nil, syscall.ENOTCONN
	}
	return c.Brick.Journal(ctx, q)
}
