package store

import (
	"log/slog"
	"os"
	"path/filepath"
)

// Seed writes the first configuration of a new pool into dir, which must have none. Every node of the pool is seeded
// with the same state and founder. The founder is the only voter until it has met the others.
func Seed(dir, founder string, state *State, log *slog.Logger) error {
	s := &Store{cfg: Config{Dir: dir, Node: founder, Log: log}}
	return s.seed(filepath.Join(dir, LogName), &view{1, state})
}

// applyDuringHandover freezes the configuration, except for what it takes to keep the pool together.
func (s *State) applyDuringHandover(c *Command) (*State, error) {
	switch {
	case c.SetNode != nil:
		return s.setNode(c.SetNode)
	case c.SetHandover != nil:
		next := s.clone()
		next.Handover = *c.SetHandover
		return next, nil
	}
	return nil, refuse("The pool is being moved between GlusterFS and gofs. If that was interrupted, run " +
		"'gofs adopt' or 'gofs adopt --undo' again")
}

// InUse reports whether dir has a configuration with more than a lone, empty node.
func InUse(dir string) bool {
	f, err := (&savedState{dir: dir}).read()
	if err != nil {
		_, err = os.Stat(filepath.Join(dir, LogName))
		return err == nil
	}
	return len(f.State.Nodes) > 1 || len(f.State.Volumes)+len(f.State.Devices) > 0
}
