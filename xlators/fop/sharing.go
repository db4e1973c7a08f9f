package fop

import "syscall"

// A Sharing is a period during which several clients hold one internal lock together. The exclusive holder begins it
// with LockShare, others join it with Share.Join, and it ends when the last of them unlocks. The brick interprets only
// the ID, and passes the rest on to the clients that join. Package cluster/lease explains the protocol.
type Sharing struct {
	ID      uint64 // random; 0 means that there is no sharing
	Members uint32 // bit i is set if brick i of the set takes part
	// Identical and Interrupted are what the exclusive holder knew: that all copies were identical, or that they might
	// differ after an interrupted change. Those who join cannot tell, because they see each other's dirty marks.
	Identical, Interrupted bool
}

// Share is the part of a lock request that concerns sharing. The zero value asks for an ordinary lock.
type Share struct {
	// Join accepts a place in the current Sharing, if there is one, instead of the exclusive lock. It also asks an
	// exclusive holder to begin one.
	Join bool
	// Turn asks for a turn within Sharing: a lock that conflicts only with the other turns there. The request fails
	// with ErrBroken unless the client takes part in that Sharing and it is unbroken.
	Turn bool
	// Sharing is the one that LockShare begins, or the one that Turn refers to.
	Sharing Sharing
}

// ErrBroken refuses a turn because an earlier one did not end cleanly: its client was disconnected, or set
// ReleaseItem.Break. The sharers have to unlock and start over.
const ErrBroken = syscall.EIDRM
