package names

import (
	"context"
	"syscall"

	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/internal/assert"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// Outcome answers fop.DecideOutcome for the set, after recovering the epochs that could change the answer.
//
//  1. The request is done if one brick says so, since bricks keep only final outcomes.
//  2. Otherwise a quorum has to answer, or the error is ENOTCONN.
//  3. It is not done if every quorum has a brick that says so, since all targets learn of a commit. The exception is
//     when a brick has left it to the healer. The brick of a witnessed pair that serves alone says so only if it has
//     been in every quorum since the request began.
//  4. Otherwise it is unknown. The names prove nothing, since another client may have done the same.
//
// A graph without journals, such as a snapshot's, leaves it unrecorded.
func (r *Recovery) Outcome(ctx context.Context, q *fop.DecideReq) (*fop.Answer, error) {
	says, answered := map[fop.Outcome]quorum.Set{}, quorum.Set(0)
	journaled := make([]bool, len(r.bricks))
	for i, a := range xlator.Each(len(r.bricks), func(i int) (fop.Outcome, error) {
		return Retry(ctx, r, i, func() (outcome fop.Outcome, err error) {
			outcome, journaled[i], err = xlator.OutcomeOn(ctx, r.bricks[i].Brick(), q)
			return outcome, err
		})
	}) {
		if !journaled[i] {
			return &fop.Answer{Outcome: a.Reply}, nil
		} else if a.Err == nil {
			says[a.Reply] |= quorum.Of(i)
			answered |= quorum.Of(i)
		}
	}
	a := &fop.Answer{Outcome: fop.OutcomeUnknown}
	switch {
	case says[fop.OutcomeDone] != 0:
		a.Outcome = fop.OutcomeDone
	case !r.quorum.Entitles(answered):
		return nil, syscall.ENOTCONN
	case r.quorum.Prevails(says[fop.OutcomeNotDone]) && says[fop.OutcomeUnrecorded] == 0:
		a.Outcome = fop.OutcomeNotDone
		assert.Reached("journal-says-not-done")
	}
	return a, nil
}
