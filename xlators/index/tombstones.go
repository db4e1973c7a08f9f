package index

import (
	"sync"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/xlators/fop"
)

// An inode that is removed takes its blame of other bricks along. A healer would take this brick for one that never had
// it, and trust a stale copy (afr/heal/tombstones.go). So a pending inode that is gone leaves a tombstone.
//
// A tombstone goes when the inode is made again, or when a healer finds it on no brick (fop.TellDropTombstone).

// mostTombstones bounds the memory and the room on disk that a long outage takes. Later removals leave no tombstone.
const mostTombstones = 1 << 20

// tombstoneSet is the directory gofs-removed. It is made with the first tombstone: else a brick from GlusterFS could
// not start on a full disk.
type tombstoneSet struct {
	path, uuid string

	mu    sync.Mutex // guards all below, and the directory's content
	base  *base      // nil: the directory is not open
	gfids map[fop.GFID]bool
}

// newTombstoneSet reads the tombstones that there are.
func newTombstoneSet(root, uuid string) (*tombstoneSet, error) {
	s := &tombstoneSet{path: root + "/gofs-removed", uuid: uuid, gfids: map[fop.GFID]bool{}}
	if unix.Access(s.path, unix.F_OK) == unix.ENOENT {
		return s, nil
	}
	if err := s.open(); err != nil {
		return nil, err
	}
	err := s.base.each(func(name string) {
		if g, err := fop.ParseGFID(name); err == nil {
			s.gfids[g] = true
		}
	})
	if err != nil {
		s.close()
		return nil, err
	}
	return s, nil
}

// open opens the directory, unless that was done before. mu is held.
func (s *tombstoneSet) open() error {
	if s.base != nil {
		return nil
	}
	b := &base{}
	if err := b.open(s.path, "gofs-removed-", s.uuid); err != nil {
		return err
	}
	s.base = b
	return nil
}

func (s *tombstoneSet) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.base != nil {
		unix.Close(s.base.dir)
	}
}

// add makes a tombstone. After an error it is in memory only, and lasts as long as the process.
func (s *tombstoneSet) add(g fop.GFID) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.gfids[g] || len(s.gfids) >= mostTombstones {
		return nil
	}
	s.gfids[g] = true
	if err := s.open(); err != nil {
		return err
	}
	return s.base.link(s.base.dir, g.String())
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
	if s.gfids[g] && s.base != nil {
		if err := remove(s.base.dir, g.String()); err != nil && err != unix.ENOENT {
			return err
		}
	}
	delete(s.gfids, g)
	return nil
}

// hasTombstone answers fop.AskTombstone. Until Purge, the link of a pending inode stands for its tombstone.
func (x *Index) hasTombstone(g fop.GFID) bool { return x.sets[Pending].has(g) || x.tombstones.has(g) }

// leaveTombstone makes the tombstone of an inode that is gone, if it is pending. A full disk must not keep the inode
// pending, so an error is only logged.
func (x *Index) leaveTombstone(g fop.GFID) {
	if !x.sets[Pending].has(g) {
		return
	}
	if err := x.tombstones.add(g); err != nil {
		x.log.Warn("the tombstone of a removed inode is not on the disk", "gfid", g, "error", err)
	}
}
