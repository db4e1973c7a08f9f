package index

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// maxConflicts bounds the index of conflict files, because any user can create such names. Further ones are not
// recorded.
const maxConflicts = 1024

// A conflictSet records the names of conflict files (fop.IsConflictName), so that gofs doctor can report them without
// searching the brick. Each is an empty file gofs-conflicts/PARENT/NAME. PARENT is a GFID, so the record survives a
// rename of the directory. It does not matter who creates a name, so healing and rebalancing carry the records along.
//
// A record is written before its name is created, and removed once a lookup has shown that the name is gone.
type conflictSet struct {
	dir   string
	brick xlator.Xlator
	log   *slog.Logger

	// mu guards names and the contents of dir. It is held across lookups on the brick, but not across changes.
	mu    sync.Mutex
	names map[fop.Link]int // the value counts the operations that are creating the name right now
}

// newConflictSet reads the records in the index directory root.
func newConflictSet(root string, brick xlator.Xlator, log *slog.Logger) *conflictSet {
	s := &conflictSet{dir: root + "/gofs-conflicts", brick: brick, log: log, names: map[fop.Link]int{}}
	for _, dir := range s.readDir(s.dir) {
		parent, err := fop.ParseGFID(dir.Name())
		if err != nil {
			continue
		}
		for _, file := range s.readDir(s.dir + "/" + dir.Name()) {
			if fop.IsConflictName(file.Name()) && len(s.names) < maxConflicts {
				s.names[fop.Link{Parent: parent, Name: file.Name()}] = 0
			}
		}
	}
	return s
}

// readDir only logs errors, since the brick can serve without this index.
func (s *conflictSet) readDir(path string) []fs.DirEntry {
	entries, err := os.ReadDir(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		s.log.Warn("cannot read the index of conflict files; gofs doctor may miss some", "error", err)
	}
	return entries
}

func (s *conflictSet) recordOf(l fop.Link) string {
	return filepath.Join(s.dir, l.Parent.String(), l.Name)
}

// creating records a name that is about to be created, if it is that of a conflict file. The caller calls done after
// the operation, whether or not that has succeeded.
func (s *conflictSet) creating(ctx context.Context, parent fop.GFID, name string) (done func()) {
	l := fop.Link{Parent: parent, Name: name}
	// The brick has not validated the name yet, and one with a slash could lead out of the index.
	if !fop.IsConflictName(name) || len(name) > unix.NAME_MAX || checkNames([]string{name}) != nil || !s.add(l) {
		return func() {}
	}
	return func() {
		s.mu.Lock()
		s.names[l]--
		s.mu.Unlock()
		s.verify(ctx, l)
	}
}

// add records a name and counts an operation on it. It returns false if the index is full.
func (s *conflictSet) add(l fop.Link) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, known := s.names[l]; !known && len(s.names) >= maxConflicts {
		return false
	}
	s.names[l]++
	record := s.recordOf(l)
	err := os.MkdirAll(filepath.Dir(record), 0o700)
	if err == nil {
		err = os.WriteFile(record, nil, 0o600)
	}
	if err != nil { // the user's data matters more than its record
		s.log.Warn("cannot record a conflict file on disk; gofs doctor may miss it after a restart", "error", err)
	}
	return true
}

// verify reports whether l is a recorded name that exists, and removes its record if it is gone.
func (s *conflictSet) verify(ctx context.Context, l fop.Link) bool {
	if !fop.IsConflictName(l.Name) {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	creators, known := s.names[l]
	if !known {
		return false
	}
	_, err := s.brick.Lookup(ctx, &fop.LookupReq{Req: fop.Req{Caller: &fop.Caller{}}, Parent: l.Parent, Name: l.Name})
	if creators == 0 && (fop.IsGone(err) || errors.Is(err, unix.ENOTDIR)) {
		delete(s.names, l)
		_ = os.Remove(s.recordOf(l))               // one that stays is verified again after a restart
		_ = os.Remove(filepath.Dir(s.recordOf(l))) // fails while it has other records
	}
	return err == nil
}

// Conflicts returns the names of up to limit conflict files on the brick, and whether it knows of more. Replicas that
// have the same files return the same ones. It is safe for concurrent use.
func (x *Index) Conflicts(ctx context.Context, limit int) (found []fop.Link, more bool) {
	s := x.conflicts
	s.mu.Lock()
	recorded := slices.SortedFunc(maps.Keys(s.names), fop.Link.Compare)
	s.mu.Unlock()
	for _, l := range recorded {
		if !s.verify(ctx, l) { // it may have gone with a whole tree, or while GlusterFS served the brick
			continue
		}
		if len(found) == limit {
			return found, true
		}
		found = append(found, l)
	}
	return found, false
}
