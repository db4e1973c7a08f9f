package writebehind

import (
	"cmp"
	"fmt"
	"slices"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
)

// Queues of different inodes go to the bricks side by side. After "cp a b; rm a" the removal could come there first,
// and a client that dies then would leave neither file. So an unlink, a rename and a truncation wait for all content
// that was answered before them. If some of that is lost, they are not made.

// contentLost returns the error of such a change; why is that of the content. EIO would send people to the disks, so
// bricks that are away are told as such. Other errors would pass for the change's own: "rm -f" ignores ENOENT.
func contentLost(why error) error {
	errno := syscall.EIO
	if fop.IsDown(why) {
		errno = syscall.ENOTCONN
	}
	return fmt.Errorf("an earlier write to another file was lost: %w", errno)
}

// hasContent reports whether the change makes a file, or writes to one.
func (c *change) hasContent() bool { return c.create != nil || c.write != nil }

// noteContent notes a change that was put into a queue. mu is held.
func (b *writeBehind) noteContent(c *change) {
	if c.hasContent() {
		b.content = append(b.content, c)
	}
}

// contentSent ends what noteContent began. mu is held.
func (b *writeBehind) contentSent(c *change) {
	if c.hasContent() {
		b.content = without(b.content, c)
	}
}

// without takes c from the changes, if it is among them.
func without(cs []*change, c *change) []*change {
	if k := slices.Index(cs, c); k >= 0 {
		return slices.Delete(cs, k, k+1)
	}
	return cs
}

// awaitContent returns when the bricks have all content that was answered until now, or never will. The error is as for
// checkContent.
func (b *writeBehind) awaitContent(q *fop.Req, goes fop.GFID) error {
	b.mu.Lock()
	unsent := slices.Clone(b.content)
	b.mu.Unlock()
	wait(unsent)
	return cmp.Or(q.Fence.Err(), checkContent(unsent, goes))
}

// checkContent returns contentLost if one of some changes, which are done, has lost content. That of the file which
// goes does not count.
func checkContent(cs []*change, goes fop.GFID) error {
	for _, c := range cs {
		if c.err != nil && c.hasContent() && c.in.gfid != goes {
			return contentLost(c.err)
		}
	}
	return nil
}
