package names

import (
	"context"

	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
)

// Retract has bricks forget that a request was done, before the client undoes it. id may be nil. It fails only if one
// is offline, so a brick that is too old for this step goes on saying what it did.
func (r *Recovery) Retract(ctx context.Context, on quorum.Set, id *fop.RequestID) error {
	if id == nil {
		return nil
	}
	for i := range on.Each {
		if _, err := r.send(ctx, i, fop.JournalReq{Req: fop.Req{ID: id}, Step: fop.JournalRetract}); fop.IsDown(err) {
			return err
		}
	}
	return nil
}
