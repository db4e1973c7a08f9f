package index

import (
	"sync"

	"github.com/gofs/gofs/xlators/fop"
)

// An inode that is removed takes its blame of other bricks along. A healer would take this brick for one that never had
// it, and trust a stale copy (afr/heal/tombstones.go). So a pending inode that is gone leaves a tombstone.
//
// A tombstone goes when the inode is made again, or when a healer finds it on no brick (xlator.Brick.Tombstone).

// mostTombstones bounds the memory and the room on disk that a long outage takes. Later removals leave no tombstone.
const mostTombstones = 1 << 20

// tombstoneSet is the directory gofs-removed.
type tombstoneSet struct {
	mu    sync.Mutex // guards all below, and the directory's content
	dir   lazyDir
	gfids map[fop.GFID]bool
}

// newTombstoneSet reads the tombstones that there are.
func newTombstoneSet(root, uuid string) (*tombstoneSet, error) {
	s := &tombstoneSet{dir: lazyDir{path: root + "/gofs-removed", uuid: uuid}, gfids: map[fop.GFID]bool{}}
	err := s.dir.read(func(name string) {
		if g, err := fop.ParseGFID(name); err == nil {
			s.gfids[g] = true
		}
	})
	if err != nil {
		return nil, err
	}
	return s, nil
}

func (s *tombstoneSet) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.dir.close()
}

// add makes a tombstone. After an error it is in memory only, and lasts as long as the process.
func (s *tombstoneSet) add(g fop.GFID) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.gfids[g] || len(s.gfids) >= mostTombstones {
		return nil
	}
	s.gfids[g] = true
	return s.dir.add(g.String())
}

func (s *tombstoneSet) has(g fop.GFID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.gfids[g]
}

// drop removes a tombstone, if there is one.
func (s *tombstoneSet) drop(g fop.GFID) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.gfids[g] {
		if err := s.dir.remove(g.String()); err != nil {
			return err
		}
	}
	delete(s.gfids, g)
	return nil
}

// hasTombstone answers xlator.Brick.Tombstone. Until Purge, the link of a pending inode stands for its tombstone.
func (x *Index) hasTombstone(g fop.GFID) bool { return x.sets[Pending].has(g) || x.tombstones.has(g) }

// leaveTombstone makes the tombstone of an inode that is gone, if it is pending. A full disk must not keep the inode
// pending, so an error is only logged.
func (x *Index) leaveTombstone(g fop.GFID) {
	if !x.sets[Pending].has(g) {
		return
	}
	if err := x.tombstones.add(g); err != nil {
		x.log.Warn("cannot write the tombstone of a removed inode to disk", "gfid", g, "error", err)
	}
}
