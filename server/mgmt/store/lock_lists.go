package store

import (
	"cmp"
	"slices"

	"github.com/gofs/gofs/internal/feature"
	"github.com/gofs/gofs/protocol/mgmt"
)

// A gateway cannot tell a client that has exited with locks from one that is cut off and will return, so its list stays
// until it is crowded out by those of the same machine.
const (
	maxOrphanedLists = 256
	maxLockLists     = 4096 // more than a machine can have sessions at two gateways
)

// LockListOf returns the list of one of GlusterFS's clients, which is empty if it has none.
func (s *State) LockListOf(client string) mgmt.LockList {
	if i := slices.IndexFunc(s.LockLists, func(l mgmt.LockList) bool { return l.Client == client }); i >= 0 {
		return s.LockLists[i]
	}
	return mgmt.LockList{}
}

// listLocks refuses a list that a later one has overtaken, since it may lack files that have been locked since.
func (s *State) listLocks(l *mgmt.LockList) (*State, error) {
	old := s.LockListOf(l.Client)
	switch {
	case s.Level < feature.Takeover:
		return nil, refuse("lists of locks need feature level %v", feature.Takeover)
	case cmp.Or(cmp.Compare(l.Incarnation, old.Incarnation), cmp.Compare(l.Serial, old.Serial)) < 0:
		return nil, refuse("the client has moved on")
	}
	next := s.clone()
	next.LockLists = slices.DeleteFunc(slices.Clone(s.LockLists),
		func(o mgmt.LockList) bool { return o.Client == l.Client })
	if !l.IsEmpty() {
		next.LockLists = append(next.LockLists, *l)
	}
	next.limitLockLists(maxOrphanedLists, func(o mgmt.LockList) bool { return o.Machine == l.Machine && o.Orphan })
	next.limitLockLists(maxLockLists, func(o mgmt.LockList) bool { return o.Machine == l.Machine })
	return next, nil
}

// limitLockLists drops the oldest list of a kind, if there are too many.
func (s *State) limitLockLists(most int, isOfKind func(mgmt.LockList) bool) {
	for _, l := range s.LockLists {
		if isOfKind(l) {
			most--
		}
	}
	if most < 0 {
		oldest := slices.IndexFunc(s.LockLists, isOfKind)
		s.LockLists = slices.Delete(s.LockLists, oldest, oldest+1)
	}
}
