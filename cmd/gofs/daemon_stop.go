package main

import (
	"context"
	"sync"

	"github.com/gofs/gofs/server/mgmt/brickproc"
	"github.com/gofs/gofs/server/mgmt/bricks"
)

// A stoppingSupervisor runs the bricks of "gofs daemon --stop-bricks". When a container's first process exits, the
// kernel kills all others. A brick that ends so must assume at its next start that it has lost unsynced changes.
type stoppingSupervisor struct {
	*brickproc.Supervisor
	mu     sync.Mutex
	wanted []brickproc.Spec // guarded by mu
}

func newStoppingSupervisor(cfg brickproc.Config) bricks.Processes {
	return &stoppingSupervisor{Supervisor: brickproc.New(cfg)}
}

func (s *stoppingSupervisor) Want(specs []brickproc.Spec) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.wanted = specs
	s.Supervisor.Want(specs)
}

// Close stops the processes and waits for them. The supervisor kills one that takes too long.
func (s *stoppingSupervisor) Close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.Supervisor.Want(nil)
	ctx, cancel := context.WithTimeout(context.Background(), bricks.StartTime)
	defer cancel()
	for _, spec := range s.wanted {
		s.Gone(ctx, spec.Path) // the supervisor logs how each has ended
	}
	s.Supervisor.Close()
}
