package store

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"

	"github.com/gofs/gofs/internal/durable"
)

// currentTerm is where Raft keeps its term in the log's variables.
const currentTerm = "CurrentTerm"

// repairLog makes a damaged log anew from the saved state, if this node is alone. Otherwise a damaged file would keep
// the daemon from starting, and an empty one would look like a node without volumes. A member of a pool must not do
// that: it would forget what it has voted for. Raft does not run.
func (s *Store) repairLog() error {
	path := filepath.Join(s.cfg.Dir, LogName)
	st, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return s.withoutLog(path)
	}
	if err != nil {
		return err
	}
	now := s.shown.Load()
	if st.Size() > 0 || now.index == 0 {
		l, err := openLog(path)
		if err == nil {
			return l.Close()
		}
		if !errors.Is(err, errDamaged) {
			return err
		}
	}
	if _, own := now.state.Nodes[s.cfg.Node]; s.cfg.Member || now.index == 0 || !own {
		return damaged(path, errors.New("it cannot be rebuilt from state.json"))
	}
	s.cfg.Log.Error("the configuration log is damaged; rebuilding it from state.json and keeping the old one as "+
		path+".damaged. If the last change to a volume is missing, run that command again", "file", path)
	if err := durable.Rename(path, path+".damaged"); err != nil {
		return err
	}
	return s.seed(path, now)
}

// withoutLog prepares a start after the log was taken away. A new log counts from 1, and its changes would stay hidden
// behind the saved state until it has outgrown that. So a node's own configuration begins the new log, and that of a
// pool or of another node is set aside. A member does not start: it has forgotten what it voted for.
func (s *Store) withoutLog(path string) error {
	now := s.shown.Load()
	if now.index == 0 {
		return nil
	}
	if s.cfg.Member {
		return fmt.Errorf("%w: %s is missing, and starting with an empty one could make the pool lose changes. "+
			"Restore it; or move pool.json and snapshots aside, start the daemon and probe this node from one "+
			"of its peers",
			errDamaged, path)
	}
	if _, own := now.state.Nodes[s.cfg.Node]; own && len(now.state.Nodes) == 1 {
		s.cfg.Log.Warn("the configuration log is missing; rebuilding it from state.json", "file", path)
		return s.seed(path, now)
	}
	s.cfg.Log.Warn("the configuration log is missing; starting with an empty configuration. The previous one is in "+
		"state.json.old", "file", path)
	return s.setFilesAside("snapshots", "state.json")
}

// seed makes a log at path that begins with the state of v.
func (s *Store) seed(path string, v *view) (err error) {
	l, err := openLog(path)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, l.Close()) }()
	snapshots, err := s.openSnapshots()
	if err != nil {
		return err
	}
	term := uint64(1)
	old, err := snapshots.List()
	if err != nil {
		return err
	}
	for _, o := range old {
		term = max(term, o.Term+1) // the newest one is what Raft starts with
	}
	if err := l.SetUint64([]byte(currentTerm), term); err != nil {
		return err
	}
	own := v.state.Nodes[s.cfg.Node]
	alone := raft.Configuration{Servers: []raft.Server{{ID: raft.ServerID(s.cfg.Node), Address: address(&own)}}}
	_, none := raft.NewInmemTransport(raft.ServerAddress(s.cfg.Node))
	sink, err := snapshots.Create(raft.SnapshotVersionMax, v.index, term, alone, v.index, none)
	if err != nil {
		return fmt.Errorf("rebuilding the configuration log: %w", err)
	}
	if err := json.NewEncoder(sink).Encode(&snapshot{v.index, v.state}); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	return sink.Close()
}
