package heal

import (
	"context"

	"github.com/gofs/gofs/cluster/healing"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// The questions about inodes that all steps of a name's healing put to the bricks.

// linksOn returns the names of an inode on child i: none if that does not have it, or does not answer.
func (n *nameHealing) linksOn(ctx context.Context, i int, g fop.GFID) []fop.Link {
	return xlator.LinksOn(ctx, n.h.children[i], healing.Caller(), g)
}

// copiesOf looks, once, on which children an inode exists, with marks and attributes.
func (n *nameHealing) copiesOf(ctx context.Context, g fop.GFID) *copies {
	n.mu.Lock()
	c := n.looked[g]
	n.mu.Unlock()
	if c == nil {
		c = n.h.look(ctx, n.dir.held, g)
		n.mu.Lock()
		n.looked[g] = c
		n.mu.Unlock()
	}
	return c
}
