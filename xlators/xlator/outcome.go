package xlator

import (
	"context"
	"syscall"
	"time"

	"github.com/gofs/gofs/xlators/fop"
)

// DecideAlone is Decide for one brick. A single copy has nothing to settle, so only fop.DecideOutcome sends a request.
// Its errors are those of fop.JournalOutcome.
func DecideAlone(ctx context.Context, b Brick, q *fop.DecideReq) (*fop.Answer, error) {
	if q.What != fop.DecideOutcome {
		return &fop.Answer{}, nil
	}
	h := fop.Req{Caller: &fop.Caller{Role: fop.Translator}, ID: q.ID}
	r, err := b.Journal(ctx, &fop.JournalReq{Req: h, Step: fop.JournalOutcome})
	switch {
	case fop.Errno(err) == syscall.ENODATA: // the graph has no journal
		return &fop.Answer{}, nil
	case err != nil:
		return nil, err
	case r.Outcome == fop.OutcomeNotDone && q.Began.Before(fop.TimeOf(time.Now().Add(-time.Duration(r.Reach)))):
		return &fop.Answer{Outcome: fop.OutcomeUnknown}, nil
	}
	return &fop.Answer{Outcome: r.Outcome}, nil
}
