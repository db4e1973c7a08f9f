package writebehind

import (
	"cmp"
	"fmt"
	"slices"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
)

// The queues of different inodes are sent concurrently. After "cp a b; rm a" the unlink could arrive first, and a
// client crash at that moment would leave neither file. So unlinks, renames and truncations wait for all creations and
// writes that were acknowledged before them. If one of those fails, an operation that would destroy data fails too.
// A link counts as a creation: after "ln a b; rm a" the file must have one of the names.
//
// Other changes to different files are unordered, as on XFS and ext4. Ordering them all would mean sending one request
// at a time, which slowed two remote log writers to a fortieth.

// contentLost returns the error for such an operation, given that of the lost write. It is ENOTCONN if bricks were
// offline, since EIO would make people suspect the disks. Anything else becomes EIO, so that it is not mistaken for the
// operation's own error: "rm -f" ignores ENOENT.
func contentLost(why error) error {
	errno := syscall.EIO
	if fop.IsDown(why) {
		errno = syscall.ENOTCONN
	}
	return fmt.Errorf("an earlier write to another file was lost: %w", errno)
}

// hasContent reports whether the change creates, links or writes a file.
func (c *change) hasContent() bool { return c.create != nil || c.link || c.write != nil }

// noteContent adds a newly queued creation or write to b.content. mu is held.
func (b *writeBehind) noteContent(c *change) {
	if c.hasContent() {
		b.content = append(b.content, c)
	}
}

// contentSent removes it again. mu is held.
func (b *writeBehind) contentSent(c *change) {
	if c.hasContent() {
		b.content = without(b.content, c)
	}
}

// without removes c from cs, if it is there.
func without(cs []*change, c *change) []*change {
	if k := slices.Index(cs, c); k >= 0 {
		return slices.Delete(cs, k, k+1)
	}
	return cs
}

// awaitContent waits for all creations and writes that are buffered now. It fails if q is held back, or as checkContent
// does.
func (b *writeBehind) awaitContent(q *fop.Req, goes fop.GFID) error {
	b.mu.Lock()
	unsent := slices.Clone(b.content)
	b.mu.Unlock()
	wait(unsent)
	return cmp.Or(q.Breaker.Err(), checkContent(unsent, goes))
}

// checkContent returns contentLost if a creation or write among the finished changes cs has failed. It ignores the data
// of the file goes, which is the one being removed or truncated, but not the names that it was to keep.
func checkContent(cs []*change, goes fop.GFID) error {
	for _, c := range cs {
		if c.err != nil && c.hasContent() && (c.in.gfid != goes || c.link) {
			return contentLost(c.err)
		}
	}
	return nil
}
