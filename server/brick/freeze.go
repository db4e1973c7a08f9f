package brick

import (
	"context"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/xlators/posix"
)

// freeze answers mgmt.AskFreeze.
func (b *process) freeze(ctx context.Context, q *mgmt.FreezeAsk) error {
	x, lasted := b.xlators.freeze, true
	if x == nil {
		return mgmt.Errorf("the brick does not belong to a provisioned volume")
	}
	if why := b.whyQuarantined(); why != "" { // its clone would not know what it may have forgotten
		return mgmt.Errorf("%s", why)
	}
	switch q.Step {
	case mgmt.FreezeGather:
		b.xlators.upcall.HoldEarly(ctx, mgmt.FreezeTime)
	case mgmt.FreezeBegin:
		x.Hold(q.Order, mgmt.FreezeTime)
		posix.Flush(b.xlators.posix)
	case mgmt.FreezeRenew:
		lasted = x.Renew(q.Order, mgmt.FreezeTime)
	case mgmt.FreezeEnd:
		lasted = x.Thaw(q.Order)
	default:
		return mgmt.BadRequest("unknown freeze step %q", q.Step)
	}
	if !lasted {
		return mgmt.Errorf("the brick is no longer frozen")
	}
	return nil
}
