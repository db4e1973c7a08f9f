package replicas

import (
	"context"
	"fmt"
	"slices"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/xlators/fop"
)

// AskState asks child i a question about the brick.
func (g *Group) AskState(ctx context.Context, i int, q fop.StateReq) (*fop.StateReply, error) {
	q.Req, q.GFID = fop.Req{Caller: Internal}, fop.RootGFID
	return g.Children[i].State(ctx, &q)
}

// Blamed returns the children that some child in by blames for having missed a change of any inode. The error says
// which child did not answer.
func (g *Group) Blamed(ctx context.Context, by Set) (blamed Set, err error) {
	answers := Ask(by, func(i int) (*fop.StateReply, error) {
		return g.AskState(ctx, i,
			fop.StateReq{Ask: fop.AskBlamed})
	})
	for i, a := range answers.Each {
		if a.Err != nil {
			return 0, fmt.Errorf("cannot get the pending heals of %s: %w", g.Names[i], a.Err)
		}
		for j, key := range g.Keys {
			if slices.Contains(a.Reply.Blamed, key) || slices.Contains(a.Reply.Blamed, fop.AllBlamed) {
				blamed |= changelog.Of(j)
			}
		}
	}
	return blamed, nil
}
