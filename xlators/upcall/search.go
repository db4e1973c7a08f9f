package upcall

import "github.com/gofs/gofs/xlators/fop"

// A search is a lookup or a listing. It learns only from the disk which inodes it is about, so it cannot call back
// before it reads them. What it has read is old if an early change was on its way then.
//
// That change may have arrived before the search ends. Example: a listing reads the size of f, and waits for the disk
// at the next name. Meanwhile a third client has the writer of f yield. So the search is told of each such arrival.
type search struct {
	writers *writers
	client  uint64
	watched bool              // it is in writers.searches
	arrived map[fop.GFID]bool // guarded by writers.mu; other clients have ceased to answer early about these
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

// end ends the search. Else it would be told of all later arrivals, and keep them.
func (s *search) end() {
	if s.watched {
		s.writers.mu.Lock()
		defer s.writers.mu.Unlock()
		delete(s.writers.searches, s)
	}
}

// noteArrived notes that all early changes of g by a client are here. writers.mu is held.
func (s *search) noteArrived(g fop.GFID, by uint64) {
	if by == s.client {
		return
	}
	if s.arrived == nil {
		s.arrived = map[fop.GFID]bool{}
	}
	s.arrived[g] = true
}

// mayBeOld reports whether what the search has read of g may lack a change that a program was told of.
func (s *search) mayBeOld(g fop.GFID) bool {
	if len(s.writers.others(g, s.client)) > 0 { // first: an inode leaves these for arrived, never the other way
		return true
	}
	if !s.watched {
		return false
	}
	s.writers.mu.Lock()
	defer s.writers.mu.Unlock()
	return s.arrived[g]
}

// hide takes away what a listing says of inodes that may be old, but for their type. A client that needs the rest looks
// them up.
func (s *search) hide(entries []fop.Dirent) {
	for i := range entries {
		if a := &entries[i].Iatt; s.mayBeOld(a.GFID) {
			*a = fop.Iatt{GFID: a.GFID, Type: a.Type}
		}
	}
}
