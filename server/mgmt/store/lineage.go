package store

import (
	"slices"

	"github.com/gofs/gofs/internal/rules/feature"
)

// A Lineage tells which of two copies of a configuration is newer. The log's index cannot: it starts over after an
// import, and two sites that have both been recovered count the same numbers.
type Lineage struct {
	// Pool is a UUID from the first volume or device on, which outlasts an import.
	Pool string `json:"pool,omitempty"`
	// Generation counts the changes of State.Portable, other than the progress of jobs and addresses.
	Generation uint64 `json:"generation,omitempty"`
	// Forks are the points from which another copy of the pool may have gone its own way, oldest first.
	Forks []Fork `json:"forks,omitempty"`
}

// A Fork is an import, or a node's new life, as after a recovery.
type Fork struct {
	ID    string `json:"id"`
	After uint64 `json:"after"` // the last Generation before it
}

// Includes reports whether l has every change that earlier has.
func (l Lineage) Includes(earlier Lineage) bool {
	n := len(earlier.Forks)
	if l.Pool != earlier.Pool || n > len(l.Forks) || !slices.Equal(l.Forks[:n], earlier.Forks) {
		return false
	} else if n < len(l.Forks) {
		return earlier.Generation <= l.Forks[n].After
	}
	return earlier.Generation <= l.Generation
}

// IsAfter reports whether l has every change that earlier has, and more.
func (l Lineage) IsAfter(earlier Lineage) bool { return l.Includes(earlier) && !earlier.Includes(l) }

// advance updates the Lineage of s, which c has just made of before.
func (s *State) advance(before *State, c *Command) {
	l := &s.Lineage
	if l.Pool == "" && s.Level >= feature.Import && len(s.Volumes)+len(s.Devices) > 0 {
		l.Pool = c.ID
	}
	if l.Pool == "" || c.isRoutine(s) {
		return
	}
	if c.Import != nil && c.Import.Configuration != nil ||
		c.SetNode != nil && c.SetNode.Life > before.Nodes[c.SetNode.UUID].Life {
		l.Forks = append(slices.Clip(l.Forks), Fork{c.ID, l.Generation})
	}
	l.Generation++
}

// isRoutine reports whether c, which has led to s, is of a kind that may come every second and that an import can do
// without.
func (c *Command) isRoutine(s *State) bool {
	if c.ChangeJob != nil && c.ChangeJob.Do == ReportJob {
		j := s.JobWithID(c.ChangeJob.Volume, c.ChangeJob.Job)
		return j != nil && j.Active()
	}
	return c.ChangeProblems != nil || c.NoteDelivery != nil || c.Monitor != nil || c.ListLocks != nil ||
		c.ChangeAddress != nil && c.ChangeAddress.Do == NoteConnections ||
		c.AddInvitation != nil || c.UseInvitation != nil || c.SetClient != nil
}
