package lease

// Two programs that ask all bricks for a lock at once could each get it on some, and both be refused. So bricks are
// asked one after the other, at a round trip each.
//
// Exception: a file that this client is writing to, such as a database. While the lease allows early answers, bricks
// call back before they serve another client's program. The acknowledgement waits for the request that is under way.
// That request has no rival then, and may go to all bricks at once.

// lockRequests are the requests of this client's programs for locks on one inode that are under way.
type lockRequests struct {
	inOrder int           // how many ask one brick after the other
	atOnce  chan struct{} // closed when the one that asks all at once has ended; nil: there is none
}

// BeginLockAtOnce begins a program's request for a lock that goes to all bricks at once. Beside another request both
// could be refused. So end is nil unless no other one can reach a brick until end is called. The request must not wait
// for the lock, since other clients wait for end.
func (in *Inode) BeginLockAtOnce() (end func()) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.contents.state != held || in.locking.inOrder > 0 || in.locking.atOnce != nil {
		return nil
	}
	e := in.contents.lease.early.Load()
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

// BeginLockInOrder begins a program's request for a lock on the inode that asks one brick after the other. Beside a
// request that goes to all bricks at once, both could be refused. So it waits for that one. end must follow.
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
