package store

import (
	"context"
	"fmt"

	"github.com/gofs/gofs/internal/rules/feature"
)

// raiseLevel gives the pool and its volumes a higher feature level, which every node must support.
func (s *State) raiseLevel(level feature.Level) (*State, error) {
	if level <= s.Level {
		return nil, refuse("the pool is already at feature level %v", s.Level)
	}
	for _, id := range s.NodeIDs() {
		if n := s.Nodes[id]; n.Levels.Newest < level {
			return nil, refuse("%s runs gofs %s, which does not support feature level %v; upgrade it first", n.Name(),
				n.Version, level)
		}
	}
	next := s.clone()
	next.Level = level
	for name, v := range s.Volumes {
		raised := *v
		raised.Level = level
		next.Volumes[name] = &raised
	}
	return next, nil
}

// CheckNode returns an error unless a node supports the pool's level.
func (s *State) CheckNode(n *Node) error {
	if err := n.Levels.Check("the pool", s.Level, fmt.Sprintf("gofs %s on %s", n.Version, n.Name())); err != nil {
		return refuse("%v", err)
	}
	return nil
}

// AwaitsMigration reports whether s is that of a pool at level 0, which this build opens but cannot serve. A state
// without nodes is not yet that of a pool.
func (s *State) AwaitsMigration() bool {
	return s.Level == 0 && len(s.Nodes) > 0 && feature.Supported().Oldest > 0
}

// checkLevel returns an error unless this build may open s. Level 0 is that of an empty state, or is migrated.
func (s *State) checkLevel() error {
	if s.Level == 0 {
		return nil
	}
	return feature.Supported().Check("the pool", s.Level, "this gofs")
}

// Halted returns a channel that is closed when the log has reached a feature level that this build does not support.
// The State then stays as it was before, and the daemon has to stop; Err says why. That takes a downgrade which the
// pool has not heard of when it raises its level.
func (s *Store) Halted() <-chan struct{} { return s.halted.Done() }

// Err returns nil until the store has Halted.
func (s *Store) Err() error { return context.Cause(s.halted) }

// haltAt halts the store if next is too new for this build, and returns Err.
func (s *Store) haltAt(next *State) error {
	if next.Level > feature.Supported().Newest {
		s.halt(next.checkLevel())
	}
	return s.Err()
}
