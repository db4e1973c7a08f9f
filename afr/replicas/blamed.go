package replicas

import (
	"context"
	"fmt"

	"github.com/gofs/gofs/cluster/members"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// Blamed returns the children that some child in by blames for having missed a change of any inode. The error says
// which child did not answer.
func (g *Group) Blamed(ctx context.Context, by quorum.Set) (blamed quorum.Set, err error) {
	answers := members.AskBricks(ctx, g.Group, by, xlator.Brick.Blamed, &fop.Req{Caller: members.Internal})
	for i, a := range answers.Each {
		if a.Err != nil {
			return 0, fmt.Errorf("cannot get the pending heals of %s: %w", g.Names[i], a.Err)
		}
		blamed |= g.Named(a.Reply.Blamed)
	}
	return blamed, nil
}
