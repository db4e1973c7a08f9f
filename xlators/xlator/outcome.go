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
	switch a, err := OutcomeOn(ctx, b, q); {
	case fop.Errno(err) == syscall.ENODATA: // the graph has no journal
		return &fop.Answer{}, nil
	case err == nil && a.Outcome == fop.OutcomeUnrecorded:
		return &fop.Answer{Outcome: fop.OutcomeUnknown}, nil
	default:
		return a, err
	}
}

// OutcomeOn returns what one brick's journal says to a fop.DecideOutcome.
func OutcomeOn(ctx context.Context, b Brick, q *fop.DecideReq) (*fop.Answer, error) {
	h := fop.Req{Caller: &fop.Caller{Role: fop.Translator}, ID: q.ID}
	r, err := b.Journal(ctx, &fop.JournalReq{Req: h, Step: fop.JournalOutcome})
	switch {
	case err != nil:
		return nil, err
	case r.Outcome == fop.OutcomeNotDone && q.Began.Before(fop.TimeOf(time.Now().Add(-time.Duration(r.Reach)))):
		return &fop.Answer{Outcome: fop.OutcomeUnknown}, nil
	}
	return &fop.Answer{Outcome: r.Outcome}, nil
}
