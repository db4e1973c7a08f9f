package store

import (
	"cmp"
	"slices"

	"github.com/gofs/gofs/internal/rules/feature"
)

// A LockList is a mgmt.LockList.
type LockList struct {
	Client      string   `json:"client"`
	Incarnation uint64   `json:"incarnation"`
	Serial      uint64   `json:"serial"`
	Machine     string   `json:"machine"`
	Files       []string `json:"files,omitempty"`
	AnyFile     bool     `json:"anyFile,omitempty"`
	Orphan      bool     `json:"orphan,omitempty"`
}

// A gateway cannot tell a client that has exited with locks from one that is cut off and will return, so its list stays
// until it is crowded out by those of the same machine.
const (
	maxOrphanedLists = 256
	maxListedFiles   = 8192 // beyond which its lists say "any file"
	maxLockLists     = 2048 // more than a machine can have sessions at three gateways
)

// These bound the lists of all machines together, to a few megabytes.
const maxListsInPool, maxListedFilesInPool = 1 << 14, 1 << 16

// LockListOf returns the list of one of GlusterFS's clients, which is empty if it has none.
func (s *State) LockListOf(client string) LockList {
	if i := slices.IndexFunc(s.LockLists, func(l LockList) bool { return l.Client == client }); i >= 0 {
		return s.LockLists[i]
	}
	return LockList{}
}

// LockListFor is LockListOf for a client that returns from a machine. If its list may have been dropped, it may have
// had locks on any file.
func (s *State) LockListFor(client, machine string) LockList {
	l := s.LockListOf(client)
	if l.Client == "" && machine != "" {
		l.AnyFile = s.hasDroppedListOf(machine)
	}
	return l
}

// hasDroppedListOf is true of all machines once there are too many to name.
func (s *State) hasDroppedListOf(machine string) bool {
	return len(s.DroppedLockLists) >= maxListsInPool || slices.Contains(s.DroppedLockLists, machine)
}

// listLocks refuses a list that a later one has overtaken, since it may lack files that have been locked since.
func (s *State) listLocks(l *LockList) (*State, error) {
	old := s.LockListOf(l.Client)
	switch {
	case s.Level < feature.Takeover:
		return nil, refuse("lists of locks need feature level %v", feature.Takeover)
	case cmp.Or(cmp.Compare(l.Incarnation, old.Incarnation), cmp.Compare(l.Serial, old.Serial)) < 0:
		return nil, refuse("the client has moved on")
	}
	next := s.clone()
	next.LockLists = slices.DeleteFunc(slices.Clone(s.LockLists),
		func(o LockList) bool { return o.Client == l.Client })
	if len(l.Files) == 0 && !l.AnyFile {
		return next, nil
	}
	added, files, ofMachine := *l, len(l.Files), len(l.Files)
	for _, o := range next.LockLists {
		files += len(o.Files)
		if o.Machine == l.Machine {
			ofMachine += len(o.Files)
		}
	}
	if files > maxListedFilesInPool || ofMachine > maxListedFiles {
		added.Files, added.AnyFile = nil, true
	}
	next.LockLists = append(next.LockLists, added)
	next.limitLockLists(maxOrphanedLists, func(o LockList) bool { return o.Machine == l.Machine && o.Orphan })
	next.limitLockLists(maxLockLists, func(o LockList) bool { return o.Machine == l.Machine })
	next.limitLockLists(maxListsInPool/2, func(o LockList) bool { return o.Orphan })
	if len(next.LockLists) > maxListsInPool {
		return nil, refuse("%d of GlusterFS's clients are using locks already", maxListsInPool)
	}
	return next, nil
}

// limitLockLists drops the oldest list of a kind, if there are too many.
func (s *State) limitLockLists(most int, isOfKind func(LockList) bool) {
	for _, l := range s.LockLists {
		if isOfKind(l) {
			most--
		}
	}
	if most >= 0 {
		return
	}
	oldest := slices.IndexFunc(s.LockLists, isOfKind)
	machine := s.LockLists[oldest].Machine
	s.LockLists = slices.Delete(s.LockLists, oldest, oldest+1)
	if s.Level >= feature.DroppedLockLists && !s.hasDroppedListOf(machine) {
		s.DroppedLockLists = append(slices.Clip(s.DroppedLockLists), machine)
	}
}
