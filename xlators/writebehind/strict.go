package writebehind

// Queues of different inodes go to the bricks side by side. After "cp a b; touch done" a client that dies could leave
// done without b. With option strict-write-ordering no change is begun before the bricks have all that were answered
// before it. So what is there after a client's death is a prefix of what it did.
//
// Changes still go in one request if no other one was answered between them: writes to a file, all that makes a small
// file, and files of one directory. Programs that work at the same time break each other's runs, and wait for each
// other. That is why the option is off unless it is set (docs/benchmarks.md).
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
// waits for calls it first.
func (b *writeBehind) awaitLine() {
	b.mu.Lock()
	last := b.newest()
	b.mu.Unlock()
	if last != nil {
		last.await()
	}
}

// awaitPrevious returns when the change before c in the line is done. If it is already, the next change of its inode is
// not hurried.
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

// awaitShortLine returns when another change may be put into the line. Another client that looks at the newest change
// waits for all of them, and bricks give up a mount that takes too long.
func (b *writeBehind) awaitShortLine() {
	for {
		b.mu.Lock()
		longest := 2 * mostNames // a small file takes three places
		if b.distributed {
			longest = mostTurns
		}
		if len(b.line) < longest {
			b.mu.Unlock()
			return
		}
		first := b.line[0]
		b.mu.Unlock()
		first.await()
	}
}

// comesRightAfter reports whether no change of another inode was answered between an earlier change and c. Only then
// can one request make both. mu is held.
func (c *change) comesRightAfter(earlier *change) bool {
	return c.previous == nil || c.previous == earlier
}

// awaitTurn returns when c may join the gathering at a place: the change before it is in there, or done. mu is held,
// and is let go meanwhile.
func (b *writeBehind) awaitTurn(c *change, at gatherPlace) {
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
	if g := b.gatherings[at]; g == nil || g != previous.in.gathered.Load() {
		b.mu.Unlock()
		c.awaitPrevious()
		b.mu.Lock()
	}
}

// tellGathered lets the change behind these go on in awaitTurn. mu is held.
func tellGathered(cs []*change) {
	for _, c := range cs {
		if c.gathered != nil {
			close(c.gathered)
		}
	}
}
