package server

import (
	"context"

	"github.com/gofs/gofs/xlators/xlator"
)

// Pause asks the mounts to finish their changes in flight, and to hold back new ones until Resume. It returns when
// they have done so, or when ctx ends, and reports whether one is unresponsive. Mounts resume by themselves after a
// while. Calls must not overlap.
func (s *Server) Pause(ctx context.Context) (unresponsive bool) {
	round := s.pauses.Add(1)
	for _, c := range s.tellMounts(&xlator.Event{Kind: xlator.Pause, Callback: round}) {
		for c.paused.Load() != round && c.ctx.Err() == nil && ctx.Err() == nil {
			select {
			case <-c.reported:
			case <-c.ctx.Done():
			case <-ctx.Done():
			}
		}
		unresponsive = unresponsive || c.paused.Load() != round && c.ctx.Err() == nil
	}
	return unresponsive
}

// Resume ends a Pause.
func (s *Server) Resume() { s.tellMounts(&xlator.Event{Kind: xlator.Resume}) }

func (s *Server) tellMounts(e *xlator.Event) (told []*conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range s.conns {
		if c.hello.Mount != 0 && c.hello.Snapshot == 0 {
			c.upcall(e)
			told = append(told, c)
		}
	}
	return told
}
