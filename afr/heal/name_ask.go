package heal

import (
	"context"

	"github.com/gofs/gofs/cluster/healing"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// Inode queries that all steps of healing a name share.

// linksOn returns the names of an inode on child i: none if that does not have it, or does not answer.
func (n *nameHealing) linksOn(ctx context.Context, i int, g fop.GFID) []fop.Link {
	return xlator.LinksOn(ctx, n.h.children[i], healing.Caller(), g)
}

// copiesOf returns an inode's marks and attributes on all children, and caches the result.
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
