package names

import (
	"context"
	"syscall"

	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// Outcome answers fop.DecideOutcome for the set, after recovering the epochs that could change the answer.
//
//  1. The request is done if one brick says so, since bricks keep only final outcomes.
//  2. Otherwise a quorum has to answer, or the error is ENOTCONN.
//  3. It is not done if every quorum has a brick that says so, since all targets learn of a commit. The exception is
//     when a brick has left it to the names. The brick of a witnessed pair that serves alone says so only if it has
//     been in every quorum since the request began.
//  4. It is unknown if a brick has lost records. If none has, bricks may serve alone, and only the names can tell.
func (r *Recovery) Outcome(ctx context.Context, q *fop.DecideReq) (*fop.Answer, error) {
	says, answered := map[fop.Outcome]quorum.Set{}, quorum.Set(0)
	for i, a := range xlator.Each(len(r.bricks), func(i int) (*fop.Answer, error) {
		return Retry(ctx, r, i, func() (*fop.Answer, error) { return xlator.DecideAlone(ctx, r.bricks[i].Brick(), q) })
	}) {
		if a.Err == nil {
			says[a.Reply.Outcome] |= quorum.Of(i)
			answered |= quorum.Of(i)
		}
	}
	a := &fop.Answer{}
	switch {
	case says[fop.OutcomeDone] != 0:
		a.Outcome = fop.OutcomeDone
	case !r.quorum.Entitles(answered):
		return nil, syscall.ENOTCONN
	case r.quorum.Prevails(says[fop.OutcomeNotDone]) && says[fop.OutcomeUnrecorded] == 0:
		a.Outcome = fop.OutcomeNotDone
	case says[fop.OutcomeUnknown] != 0:
		a.Outcome = fop.OutcomeUnknown
	}
	return a, nil
}
