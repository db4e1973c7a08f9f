package heal

import (
	"context"
	"fmt"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
)

// copies is what the children have of an inode.
type copies struct {
	m       changelog.Matrix
	iatt    []fop.Iatt // by child
	missing set        // these say that there is no such inode
	broken  string     // which marks cannot be read (those of m.Unread), and why

	receipts [quorum.MaxBricks][]byte // each child's fop.ReceiptsXattr
}

// newCopies returns copies of which nothing is known yet.
func (h *Healer) newCopies() *copies {
	c := &copies{m: changelog.NewMatrix(len(h.children), h.Quorum), iatt: make([]fop.Iatt, len(h.children))}
	c.m.Arbiter = h.all() &^ h.stores()
	return c
}

// look reads attributes and marks from the children that the lock is held on.
func (h *Healer) look(ctx context.Context, l *lock, g fop.GFID) *copies {
	c := h.newCopies()
	got := on(l.Held, func(i int) (*fop.LookupReply, error) {
		return h.children[i].Lookup(ctx, &fop.LookupReq{Req: l.Req(i), GFID: g, Want: h.want})
	})
	for i := range l.Held.Each {
		switch err := got[i].Err; {
		case err == nil:
			c.iatt[i] = got[i].Reply.Iatt
			h.row(c, i, got[i].Reply.Xattrs)
		case fop.IsGone(err):
			c.missing |= quorum.Of(i)
		}
	}
	return c
}

// lookUnlocked is look on all children without a lock, so the result may be out of date.
func (h *Healer) lookUnlocked(ctx context.Context, g fop.GFID) *copies {
	return h.look(ctx, h.newLock(g).unlocked(), g)
}

// row enters child i's marks into the matrix. c.iatt[i] must be set.
func (h *Healer) row(c *copies, i int, xs []fop.Xattr) {
	if c.iatt[i].Type == fop.TypeReg {
		c.m.Stores = h.stores() // for other types the arbiter has a full copy
	}
	c.receipts[i], _ = fop.XattrOf(xs, fop.ReceiptsXattr)
	err := c.m.Enter(i, h.Keys, func(key string) ([]byte, bool) { return fop.XattrOf(xs, key) })
	if err != nil {
		c.broken = fmt.Sprintf("cannot read the pending counters on %s: %v", h.Names[i], err)
	}
}

// unheard returns the children that have not said whether they have the inode.
func (h *Healer) unheard(c *copies) set { return h.all() &^ (c.m.Replied | c.missing) }

// voters returns the copies of a directory that have missed no namespace operation.
func (c *copies) voters() set { return c.m.Direct(changes.Entry).Sources }

// marked reports whether anything is marked: a child is blamed, or a copy is dirty.
func (c *copies) marked() bool {
	return c.m.Mixed() ||
		c.m.Marked(changes.Data) || c.m.Marked(changes.Metadata) || c.m.Marked(changes.Entry)
}

// blamed reports whether a child is blamed for anything, other than by the dirty mark of a lease that may be in use.
func (c *copies) blamed() bool {
	m := c.m
	m.Arbiter = 0
	return m.Blamed(changes.Data, changes.Metadata, changes.Entry) != 0
}

// waits reports whether the only marks are blame for children that lack the inode.
func (c *copies) waits() bool {
	if c.missing == 0 || c.blamesAny(c.m.Replied) || !c.blamesAny(c.missing) {
		return false
	}
	for i := range c.m.Replied.Each {
		if !c.m.Dirty[i].IsZero() {
			return false
		}
	}
	return true
}

// unlinked returns the copies that are unlinked but open.
func (c *copies) unlinked() (s set) {
	for i := range c.m.Replied.Each {
		if a := &c.iatt[i]; a.Type != fop.TypeDir && a.Nlink == 0 {
			s |= quorum.Of(i)
		}
	}
	return s
}

// disputed returns the copies that have the mark fop.Disputed.
func (c *copies) disputed() (s set) {
	for i := range c.m.Replied.Each {
		if int32(c.m.Dirty[i][changes.Data]) >= fop.Disputed {
			s |= only(i)
		}
	}
	return s
}

// isUnlinked reports whether all copies are unlinked but open. Such an inode cannot be recreated elsewhere.
func (c *copies) isUnlinked() bool { return c.m.Replied != 0 && c.unlinked() == c.m.Replied }

// needsUnlinked reports whether a child is offline and the others are a quorum only with an unlinked copy. Healing must
// wait then: that copy's marks vanish when it is closed, and the healed copy and the offline one would blame each other
// with nothing to break the tie.
func (h *Healer) needsUnlinked(c *copies) bool {
	named := c.m.Replied &^ c.unlinked()
	return h.unheard(c) != 0 && named != 0 && !h.Quorum.Met(named) && h.Quorum.Met(c.m.Replied)
}

// blamesAny reports whether some copy blames a child in s.
func (c *copies) blamesAny(s set) bool {
	return c.m.Blamed(changes.Data, changes.Metadata, changes.Entry)&s != 0
}

// oneTime reports whether all copies have the same times.
func (c *copies) oneTime() bool {
	for i := range c.m.Replied.Each {
		if !sameTimes(&c.iatt[i], &c.iatt[c.m.Replied.Lowest()]) {
			return false
		}
	}
	return true
}

// unfinished reports whether a copy in s is dirty for class k.
func (c *copies) unfinished(s set, k changes.Class) bool {
	for i := range (s & c.m.Replied).Each {
		if c.m.Dirty[i][k] != 0 {
			return true
		}
	}
	return false
}

// blamedBy reports whether a copy in blamers blames child j.
func (c *copies) blamedBy(j int, blamers set, k changes.Class) bool {
	for i := range blamers.Each {
		if c.m.Pending[i][j][k] != 0 {
			return true
		}
	}
	return false
}

func (c *copies) typ() fop.FileType {
	for i := range c.m.Replied.Each {
		return c.iatt[i].Type
	}
	return fop.TypeUnknown
}

// holdsSomething reports whether replacing an inode with one of another type would lose data.
func holdsSomething(a *fop.Iatt) bool {
	return a.Type == fop.TypeDir || a.Type == fop.TypeReg && a.Size > 0
}

// madeAnew reports whether copies of the wrong type can safely be recreated (makeAnew).
func (c *copies) madeAnew() bool {
	for i := range c.m.Replied.Each {
		if holdsSomething(&c.iatt[i]) {
			return false
		}
	}
	return true
}

// oneType reports whether all copies are of one type.
func (c *copies) oneType() bool {
	for i := range c.m.Replied.Each {
		if c.iatt[i].Type != c.typ() {
			return false
		}
	}
	return true
}

// ofWrongType returns the copies that have missed a change of attributes, and are of another type than a source.
func (c *copies) ofWrongType() (wrong set) {
	d := c.m.Direct(changes.Metadata)
	for i := range d.Sinks.Each {
		if d.Sources != 0 && c.iatt[i].Type != c.iatt[d.Sources.Lowest()].Type {
			wrong |= quorum.Of(i)
		}
	}
	return wrong
}
