package heal

import (
	"cmp"
	"context"
	"slices"

	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/healing"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// supersede makes ordinary stale copies of those that belong to a previous generation of g: they are blamed for
// everything, and what they say about the others is erased. The inode is locked. It returns the copies as they are
// afterwards.
func (h *Healer) supersede(ctx context.Context, l *lock, g fop.GFID, c *copies) (*copies, error) {
	if !c.m.Mixed() {
		return c, nil
	}
	current := h.currentGeneration(ctx, g, c)
	if current == 0 {
		return c, nil
	}
	for i := range (c.m.Replied &^ current).Each {
		var forget []fop.Xattr
		for j, key := range h.Keys {
			if j != i {
				forget = append(forget, fop.Xattr{Name: key, Value: c.m.Pending[i][j].Negated().Bytes()})
			}
		}
		blame := h.blameDeltas(h.blameOfNew(i, c.iatt[current.Lowest()].Type), only(i))
		if err := l.blameWithOwn(ctx, g, i, current, blame); err != nil {
			return c, err
		}
		if err := l.addMarks(ctx, g, only(i), forget); err != nil {
			return c, err
		}
	}
	return h.look(ctx, l, g), nil
}

// currentGeneration returns the copies of the generation that counts, or none if that cannot be told.
//
// It is the one that a majority has. Without a majority all bricks have to answer, and it is the only one with a name
// in a good copy of a directory. If there are several, as after concurrent creations, any will do if they are
// equivalent.
func (h *Healer) currentGeneration(ctx context.Context, g fop.GFID, c *copies) set {
	if c.m.Superseded != 0 {
		return c.m.Replied &^ c.m.Superseded
	}
	if h.unheard(c) != 0 {
		return 0
	}
	var live set
	for i := range (c.m.Replied &^ c.unlinked()).Each {
		links, err := xlator.AskLinks(ctx, h.children[i], healing.Caller(), g)
		if err != nil || len(links) == 0 {
			return 0
		}
		if slices.ContainsFunc(links, func(l fop.Link) bool { return h.lookUnlocked(ctx, l.Parent).voters().Has(i) }) {
			live |= only(i)
		}
	}
	if live == 0 {
		return 0
	}
	first := cmp.Or(live&^c.m.Blamed(changes.Metadata), live).Lowest()
	current := c.m.OfGeneration(c.m.Generation[first])
	for i := range (c.m.Replied &^ current).Each {
		a, b := &c.iatt[first], &c.iatt[i]
		equivalent := a.Type == b.Type && a.Mode == b.Mode && !holdsSomething(a) && !holdsSomething(b)
		// A copy that a healer has only begun may lack its generation. It is blamed, and does not blame in return.
		unfinished := c.blamedBy(first, only(i)|only(first), changes.Metadata) &&
			!c.blamedBy(i, current|only(i), changes.Metadata)
		if unfinished || live.Has(i) && !equivalent {
			return 0
		}
	}
	return current
}

// supersede is Healer.supersede for the inode that the name is to refer to. If it fails, the name has to wait.
func (n *nameHealing) supersede(ctx context.Context) bool {
	g := n.decision.GFID
	if g.IsZero() || !n.copiesOf(ctx, g).m.Mixed() {
		return true
	}
	free, ok := n.lockInode(ctx, n.decision.Seen)
	defer free()
	if !ok {
		n.dir.busy("a client is modifying the inode of an entry")
		return false
	}
	n.mu.Lock()
	delete(n.looked, g)
	n.mu.Unlock()
	if _, err := n.h.supersede(ctx, n.dir.held, g, n.h.look(ctx, n.dir.held, g)); err != nil {
		n.dir.postpone("pending counters could not be stored")
		return false
	}
	return true
}
