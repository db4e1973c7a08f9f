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
	outcome, journaled, err := OutcomeOn(ctx, b, q)
	if err != nil {
		return nil, err
	} else if journaled && outcome == fop.OutcomeUnrecorded {
		outcome = fop.OutcomeUnknown
	}
	return &fop.Answer{Outcome: outcome}, nil
}

// OutcomeOn returns what one brick's journal says to a fop.DecideOutcome. A graph without a journal, such as a
// snapshot's, leaves it unrecorded.
func OutcomeOn(ctx context.Context, b Brick, q *fop.DecideReq) (_ fop.Outcome, journaled bool, _ error) {
	h := fop.Req{Caller: &fop.Caller{Role: fop.Translator}, ID: q.ID}
	r, err := b.Journal(ctx, &fop.JournalReq{Req: h, Step: fop.JournalOutcome, Except: q.Except})
	switch {
	case fop.Errno(err) == syscall.ENODATA:
		return fop.OutcomeUnrecorded, false, nil
	case err != nil:
		return fop.OutcomeUnrecorded, true, err
	}
	beganEarlier := q.Began.Before(fop.TimeOf(time.Now().Add(-time.Duration(r.Reach))))
	if r.Outcome == fop.OutcomeNotDone && beganEarlier || !q.Except.IsZero() && (r.Reach == 0 || !beganEarlier) {
		return fop.OutcomeUnknown, true, nil
	}
	return r.Outcome, true, nil
}
