package fuse

import (
	"time"

	"github.com/gofs/gofs/client/recovery"
	"github.com/gofs/gofs/xlators/fop"
)

// frontEnd is the Bridge as a recovery.FrontEnd.
type frontEnd struct{ b *Bridge }

func (f frontEnd) Inode(g fop.GFID) *recovery.Inode {
	if n := f.b.nodes.find(g); n != nil {
		return &n.Inode
	}
	return nil
}

func (f frontEnd) Changes() uint64        { return f.b.nodes.clock.Load() }
func (f frontEnd) IsOpen(g fop.GFID) bool { return f.b.isOpen(g) }
func (f frontEnd) KeepOpen(g fop.GFID)    { f.b.reopenOf(g) }

func (f frontEnd) Stale(g fop.GFID) {
	if n := f.b.nodes.find(g); n != nil {
		n.stale()
	}
}

func (f frontEnd) Discard(g fop.GFID) {
	if n := f.b.nodes.find(g); n != nil {
		n.forgetAttributes()
		n.mixed.Store(true)
		f.b.notices.addInvalid(g)
	}
}

// forgetAttributes is for attributes that programs were told, and that the bricks never got. They are newer than the
// bricks' own, and would be preferred for ever (notOlder).
func (n *node) forgetAttributes() {
	n.mu.Lock()
	n.iatt, n.until = fop.Iatt{}, time.Time{}
	n.mu.Unlock()
	n.stale()
}

func (f frontEnd) CheckLocks(g fop.GFID, fh uint64) error { return f.b.checkLocks(g, fh) }

// MayBeSubject reports whether the kernel has an inode in its cache, as it does any that is being removed or renamed.
func (f frontEnd) MayBeSubject(g fop.GFID) bool { return f.b.invalidateAttrs(g.Head()) }
