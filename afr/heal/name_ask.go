package heal

import (
	"context"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// The questions about inodes that all steps of a name's healing put to the bricks.

// linksOn returns the names of an inode on child i: none if that does not have it, or does not answer.
func (n *nameHealing) linksOn(ctx context.Context, i int, g fop.GFID) []fop.Link {
	links, err := xlator.AskLinks(ctx, n.h.children[i], caller(), g)
	if err != nil {
		n.noteUnanswered(only(i))
	}
	return links
}

// noteUnanswered is called with the children that have failed a question. Else their silence would pass for "no such
// name", and a stranded inode would be removed (mayBeStranded).
func (n *nameHealing) noteUnanswered(by set) {
	if by&n.dir.copies.m.Replied != 0 {
		n.unanswered.Store(true)
	}
}

// copiesOf looks, once, on which children an inode exists, with marks and attributes.
func (n *nameHealing) copiesOf(ctx context.Context, g fop.GFID) *copies {
	n.mu.Lock()
	c := n.looked[g]
	n.mu.Unlock()
	if c == nil {
		c = n.h.look(ctx, n.dir.held, g)
		n.noteUnanswered(n.h.unheard(c))
		n.mu.Lock()
		n.looked[g] = c
		n.mu.Unlock()
	}
	return c
}

// lookAgain has the next copiesOf ask the children about an inode. Else it would tell the marks from before a lock was
// taken, or a mark added.
func (n *nameHealing) lookAgain(g fop.GFID) {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.looked, g)
}
