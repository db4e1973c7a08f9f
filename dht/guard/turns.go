package guard

import (
	"context"

	"github.com/gofs/gofs/xlators/fop"
)

// Statfs adds the number by which clients deal new trees to the subvolumes in turn (package placement). It is kept only
// in memory: if the count starts again, one round is uneven.
func (x *Guard) Statfs(ctx context.Context, q *fop.StatfsReq) (*fop.StatfsReply, error) {
	r, err := x.Child.Statfs(ctx, q)
	if err == nil && q.TakeTurn {
		r.Turn = x.turns.Add(1)
	}
	return r, err
}
