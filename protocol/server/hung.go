package server

import (
	"time"

	"github.com/gofs/gofs/protocol/wire"
	"github.com/gofs/gofs/xlators/xlator"
)

// LongestWait returns for how long the oldest call has been in progress. Calls that wait for a program's lock do not
// count: that may take days. Other locks do, since a brick writes a dirty mark as it grants one.
func (s *Server) LongestWait() (longest time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	for _, c := range s.conns {
		longest = max(longest, c.longestWait(now))
	}
	return longest
}

func (c *conn) longestWait(now time.Time) (longest time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for q := c.last; q != nil; q = q.prev {
		if !q.waits || q.h.Op != wire.OpLk {
			longest = max(longest, now.Sub(q.since))
		}
	}
	return longest
}

// TellHung sends xlator.ChildHung to all clients, even to those whose calls are no longer read. It does not block.
func (s *Server) TellHung(reason string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range s.conns {
		c.upcall(&xlator.Event{Kind: xlator.ChildHung, Reason: reason})
	}
}
