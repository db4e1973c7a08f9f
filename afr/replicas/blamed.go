package replicas

import (
	"context"
	"fmt"
	"slices"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// AskBricks makes one call of xlator.Brick on all children in s at once.
func AskBricks[Q, R any](ctx context.Context, g *Group, s Set, call func(xlator.Brick, context.Context,
	Q) (R, error), q Q) Answers[R] {
	return Ask(s, func(i int) (R, error) { return call(g.Children[i].Brick(), ctx, q) })
}

// Blamed returns the children that some child in by blames for having missed a change of any inode. The error says
// which child did not answer.
func (g *Group) Blamed(ctx context.Context, by Set) (blamed Set, err error) {
	answers := AskBricks(ctx, g, by, xlator.Brick.Blamed, &fop.Req{Caller: Internal})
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
