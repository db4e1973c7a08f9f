// Package healing is the part of a healer that does not depend on how a set stores data: finding work in the bricks'
// indices, locking an inode against clients, yielding to applications, and reporting the outcome.
package healing

import (
	"log/slog"
	"sync/atomic"

	"github.com/gofs/gofs/cluster/names"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// Bricks are the bricks of one set as a healer uses them. The methods are safe for concurrent use.
type Bricks struct {
	*names.Recovery
	children []xlator.Xlator
	quorum   quorum.Rule
	urgent   bool
	// unreported is the time.Duration of the pieces that have ended since the bricks were last told of any.
	unreported atomic.Int64
}

// New returns the Bricks for children, which remain the caller's to close. If urgent is set, applications are waiting
// for the healer, so it does not yield to them.
func New(children []xlator.Xlator, q quorum.Rule, urgent bool, log *slog.Logger) *Bricks {
	return &Bricks{Recovery: names.NewRecovery(children, q, log), children: children, quorum: q, urgent: urgent}
}

// Caller returns the sender of a healer's requests. They leave mtimes alone, since backups would take a healed inode
// for a changed one (TestMoversLeaveTimes).
func Caller() *fop.Caller { return &fop.Caller{Role: fop.Healer, Time: fop.Unnoticed} }
