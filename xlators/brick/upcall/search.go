package upcall

import "github.com/gofs/gofs/xlators/fop"

// A search is a lookup or listing in progress. It learns which inodes it concerns only by reading them, so it cannot
// recall their write delegations first. Instead it checks afterwards whether changes may have been buffered.
//
// The table alone does not show that. Suppose a listing reads the size of f and then waits for the disk, while a third
// client has f recalled and flushed. The size is stale, although f is no longer delegated. So a search is told of every
// delegation that ends.
type search struct {
	writers *writers
	client  uint64
	watched bool              // it is in writers.searches
	arrived map[fop.GFID]bool // guarded by writers.mu; inodes whose delegation to another client has ended
}

// beginSearch begins a search of client's. search.end must follow.
func (e *writers) beginSearch(client uint64) *search {
	s := &search{writers: e, client: client, watched: client != 0 && e.some.Load() > 0}
	if s.watched {
		e.mu.Lock()
		defer e.mu.Unlock()
		e.searches[s] = true
	}
	return s
}

// end unregisters the search.
func (s *search) end() {
	if s.watched {
		s.writers.mu.Lock()
		defer s.writers.mu.Unlock()
		delete(s.writers.searches, s)
	}
}

// noteArrived records that the write delegation of client by on g has ended. writers.mu is held.
func (s *search) noteArrived(g fop.GFID, by uint64) {
	if by == s.client {
		return
	}
	if s.arrived == nil {
		s.arrived = map[fop.GFID]bool{}
	}
	s.arrived[g] = true
}

// mayBeOld reports whether what the search has read of g may lack an acknowledged change.
func (s *search) mayBeOld(g fop.GFID) bool {
	if len(s.writers.others(g, s.client)) > 0 { // first, since an inode moves from the table to arrived
		return true
	}
	if !s.watched {
		return false
	}
	s.writers.mu.Lock()
	defer s.writers.mu.Unlock()
	return s.arrived[g]
}

// hide reduces attributes that may be stale to the GFID and type. A client that needs the rest looks them up.
func (s *search) hide(entries []fop.Dirent, revoked *revocations) {
	for i := range entries {
		if a := &entries[i].Iatt; s.mayBeOld(a.GFID) || s.client != 0 && revoked.isSuspect(a.GFID) {
			*a = fop.Iatt{GFID: a.GFID, Type: a.Type}
		}
	}
}
