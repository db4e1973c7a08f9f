package writebehind

// Queues of different inodes go to the bricks side by side. After "cp a b; touch done" a client that dies could leave
// done without b. With option strict-write-ordering no change is begun before the bricks have all that were answered
// before it. So what is there after a client's death is a prefix of what it did.
//
// For that each change stands in the line, which is one for the whole mount, besides the queue of its inode. Neighbours
// in the line still go in one request: writes to a file, all that makes a small file, and files of one directory.
// Programs that work at the same time get in between each other's changes, and wait for them. That is why the option
// is off unless it is set (docs/benchmarks.md).
//
// Without the option writeBehind.line is empty and change.previous is nil, so that nothing here waits.

// lineUp puts a change behind all that the bricks lack. mu is held.
func (b *writeBehind) lineUp(c *change) {
	if b.strict && (c.write != nil || c.attrs != nil || c.ofName) {
		c.previous, c.gathered = b.newest(), make(chan struct{})
		b.line = append(b.line, c)
	}
}

// leaveLine ends what lineUp began, when the change is made or lost. mu is held.
func (b *writeBehind) leaveLine(c *change) {
	b.line = without(b.line, c)
	c.previous = nil // else a line that is never empty would keep all changes that were ever in it
}

// newest returns the last change in the line, nil if that is empty. mu is held.
func (b *writeBehind) newest() *change {
	if len(b.line) == 0 {
		return nil
	}
	return b.line[len(b.line)-1]
}

// awaitLine returns when the bricks have all changes that are in the line now, or never will. A change that a program
// waits for would overtake them, so it calls this first.
func (b *writeBehind) awaitLine() {
	if !b.strict {
		return
	}
	b.mu.Lock()
	last := b.newest()
	b.mu.Unlock()
	if last != nil {
		last.await()
	}
}

// awaitPrevious returns when the change before c in the line is done. A wait hurries the inode's queue, so that fewer
// writes go together. So a change that is done already is not waited for.
func (c *change) awaitPrevious() {
	if c.previous == nil {
		return
	}
	select {
	case <-c.previous.done:
	default:
		c.previous.await()
	}
}

// awaitShortLine returns when another change may be put into the line.
func (b *writeBehind) awaitShortLine() {
	for b.strict {
		b.mu.Lock()
		if !b.lineIsFull() {
			b.mu.Unlock()
			return
		}
		first := b.line[0]
		b.mu.Unlock()
		first.await()
	}
}

// lineIsFull reports whether the line has as much work for the bricks as one inode's queue may. Another client that
// looks at the newest change waits for the whole line. Bricks let it go on after some seconds, and it would read old
// data (TestLongLine). mu is held.
func (b *writeBehind) lineIsFull() bool {
	bytes := 0
	for _, c := range b.line {
		bytes += c.bytes
	}
	return steps(b.line) >= mostSteps || bytes >= window || b.distributed && len(b.line) >= mostTurns
}

// comesRightAfter reports whether one request may make an earlier change and c: none is between them in the line. It
// is true for a change that is not in the line, such as a close. mu is held.
func (c *change) comesRightAfter(earlier *change) bool {
	return c.previous == nil || c.previous == earlier
}

// awaitGathered returns when c may join the gathering at a place. In another request than the previous change, c
// could overtake that. So the previous one has to be in this gathering, or done. mu is held, and is let go meanwhile.
func (b *writeBehind) awaitGathered(c *change, at gatherPlace) {
	previous := c.previous
	if previous == nil {
		return
	}
	b.mu.Unlock()
	select {
	case <-previous.gathered:
	case <-previous.done:
	}
	b.mu.Lock()
	if open := b.gatherings[at]; open == nil || open != previous.in.gathered.Load() { // it goes in another request
		b.mu.Unlock()
		c.awaitPrevious()
		b.mu.Lock()
	}
}

// tellGathered lets the change behind these go on in awaitGathered. mu is held.
func tellGathered(cs []*change) {
	for _, c := range cs {
		if c.gathered != nil {
			close(c.gathered)
		}
	}
}
