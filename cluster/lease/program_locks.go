package lease

// Two applications that ask all bricks for a lock in parallel could each get some, and both be refused. So bricks are
// normally asked in order, at a round trip each.
//
// That is unnecessary under a write delegation, as for a database file. Bricks recall it before serving another client,
// and our acknowledgement waits for the request in flight. That request therefore has no competitor, and can go to all
// bricks at once.
//
// The price is that another client's F_SETLK waits for a frozen writer, as its stat does.

// lockRequests tracks this client's application lock requests that are in flight for one inode.
type lockRequests struct {
	inOrder int           // how many ask one brick after the other
	atOnce  chan struct{} // closed when the parallel request ends; nil if there is none
}

// BeginLockAtOnce starts an application's lock request to all bricks in parallel. It returns nil unless it can exclude
// competing requests until end is called. The request must not block, since other clients wait for end.
func (in *Inode) BeginLockAtOnce() (end func()) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.contents.state != held || in.locking.inOrder > 0 || in.locking.atOnce != nil {
		return nil
	}
	e := in.contents.lease.delegation.Load()
	if !e.holds() {
		return nil
	}
	e.unsent.Add(1)
	ended := make(chan struct{})
	in.locking.atOnce = ended
	return func() {
		in.mu.Lock()
		defer in.mu.Unlock()
		in.locking.atOnce = nil
		close(ended)
		e.unsent.Done()
	}
}

// BeginLockInOrder starts an application's lock request to one brick after another. It waits for any parallel request,
// since both could otherwise be refused. The caller must call end.
func (in *Inode) BeginLockInOrder() (end func()) {
	in.mu.Lock()
	in.locking.inOrder++
	ended := in.locking.atOnce
	in.mu.Unlock()
	if ended != nil {
		<-ended
	}
	return func() {
		in.mu.Lock()
		defer in.mu.Unlock()
		in.locking.inOrder--
	}
}

// OnRecall has f called when the file's write delegation ends, in place of any earlier function. The delegation is
// returned only after f has. If there is no delegation, OnRecall returns false.
func (in *Inode) OnRecall(f func()) bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.contents.onRecall(f) != nil
}
