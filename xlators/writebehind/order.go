package writebehind

import (
	"slices"
)

// Queues of different inodes go to the bricks side by side. After "cp a b; rm a" the removal could come there first,
// and a client that dies then would leave neither file. So an unlink, a rename and a truncation wait for all content
// that was answered before them.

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
		k := slices.Index(b.content, c)
		b.content = slices.Delete(b.content, k, k+1)
	}
}

// awaitContent returns when the bricks have all content that was answered until now, or never will.
func (b *writeBehind) awaitContent() {
	b.mu.Lock()
	unsent := slices.Clone(b.content)
	b.mu.Unlock()
	wait(unsent)
}
