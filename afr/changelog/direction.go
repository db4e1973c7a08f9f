package changelog

import (
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/quorum"
)

// A Direction says, for one class of one inode, which copies are right.
type Direction struct {
	// Sources have all changes that were ever acknowledged.
	Sources quorum.Set
	// Sinks are the other children that replied.
	Sinks quorum.Set
	// Differ: a change was interrupted, so that some sources may have it, and others not. They have to be compared.
	Differ bool
	// Doubt is why there is no source, if so.
	Doubt Doubt
}

// Doubt is why there is no source.
type Doubt int

const (
	Certain Doubt = iota
	Wait          // a child that did not reply may be one
	Split         // all copies have missed changes
)

// Direct judges class k by what the children say.
//
//  1. The copies that no child blames are sources.
//  2. If there is none, those are that fewer than a quorum may blame (fewBlame). A change is acknowledged only when a
//     quorum blames all copies that missed it. So such a copy has missed nothing that was acknowledged: its blame comes
//     from changes that failed.
//  3. There are no sources if too many children do not say which copies they blame, since they are away or their marks
//     cannot be read. If these are a quorum, they may have acknowledged changes that all others missed.
//  4. If different bricks decided the two names of a cut rename, both could go. So for names, the copies of
//     blamedInDoubt are sources, too (tests/sim: TestDenseFaults, seeds 586 and 880).
//  5. There are no sources once a full heal has marked the copies as Diverged.
//
// TestDirectionKeepsWhatWasAcknowledged makes random changes, and looks for a source that lacks one.
func (m *Matrix) Direct(k changes.Class) Direction {
	src := m.Replied & m.holders(k) &^ m.Blamed(k)
	switch _, blind := m.unknowing(); {
	case blind, m.HasDiverged(k):
		src = 0
	case src == 0:
		src = m.fewBlame(k, m.Replied&m.holders(k))
	case k == changes.Entry:
		src |= m.blamedInDoubt(k)
	}
	d := Direction{Sources: src, Sinks: m.Replied &^ src}
	for i := range src.Each {
		d.Differ = d.Differ || m.Dirty[i][k] != 0
	}
	switch {
	case src != 0:
	case m.Replied != quorum.All(m.N):
		d.Doubt = Wait
	default:
		d.Doubt = Split
	}
	return d
}

// PossibleSources returns the children whose copy is a source, or may become one when others go away: no child blames
// it, or fewer than a quorum do. Example: brick 1 alone blames brick 0. When brick 1 is away, nothing speaks against
// brick 0.
func (m *Matrix) PossibleSources(k changes.Class) (s quorum.Set) {
	for j := range (m.Replied & m.holders(k)).Each {
		by := m.blamers(j, k)
		if by == 0 || m.Pending[j][j][k] == 0 && !m.Quorum.Met(by) {
			s |= quorum.Of(j)
		}
	}
	return s
}

// fewBlame returns the children of a set that fewer than a quorum may blame. A child that does not say counts as a
// blamer. A copy that blames itself is none of them, unless that is only for restarts.
func (m *Matrix) fewBlame(k changes.Class, among quorum.Set) (s quorum.Set) {
	unknowing, _ := m.unknowing()
	for j := range among.Each {
		if m.Pending[j][j][k]%Restarted == 0 && !m.Quorum.Met((m.blamers(j, k)|unknowing)&^quorum.Of(j)) {
			s |= quorum.Of(j)
		}
	}
	return s
}

// Restarted is what a copy without a name adds to its blame of itself when its brick starts. It may have missed changes
// of which the blame has gone with other copies. While too few are gone for that, it can still be a source (fewBlame).
const Restarted = 1 << 16

// Diverged is the count with which each copy blames itself when a full heal finds a difference that neither marks nor a
// majority can decide. One such mark is enough for a split-brain. With an ordinary count, a healer that was interrupted
// after marking the first copy would have made the second one the source.
const Diverged = 1<<20 + 1

// HasDiverged reports whether a copy carries the Diverged mark for class k.
func (m *Matrix) HasDiverged(k changes.Class) bool {
	for i := range m.Replied.Each {
		if m.Pending[i][i][k] == Diverged {
			return true
		}
	}
	return false
}

// BlameBySources returns the classes for which a source blames child j, each counted once. A new copy has to begin with
// this blame. Else it and child j would be a quorum that takes j's stale copy for a good one.
func (m *Matrix) BlameBySources(j int) (c changes.Counters) {
	for k := range changes.Class(changes.Classes) {
		if s := m.Direct(k).Sources; !s.Has(j) && m.blamers(j, k)&s != 0 {
			c[k] = 1
		}
	}
	return c
}

// LostBlame returns the children that a copy which is lost may have blamed, where that decides which is right. A new
// copy has to blame them, or Direct would take the blame that is left for that of changes which failed.
//
// Example: A blames B, which was healed while A was away. Then B and C blame A, and C is lost. C may
// have blamed either, and a person has to choose.
func (m *Matrix) LostBlame(k changes.Class) quorum.Set {
	if m.Direct(k).Sources != 0 {
		return 0
	}
	rivals := m.PossibleSources(k)
	if rivals.Len() < 2 {
		return 0
	}
	return rivals
}

// blamedInDoubt returns the children of fewBlame that only doubtful children blame: those that a quorum blames in turn.
// Such a child may have missed the healing, or lost power and forgotten that it took its blame back. Any other child is
// believed: of a brick that lost power, a single child may know what it has forgotten (heal.Confirm).
func (m *Matrix) blamedInDoubt(k changes.Class) (s quorum.Set) {
	var doubtful quorum.Set
	for i := range m.Replied.Each {
		if m.Quorum.Met(m.blamers(i, k) &^ quorum.Of(i)) {
			doubtful |= quorum.Of(i)
		}
	}
	for j := range m.fewBlame(k, m.Replied).Each {
		if m.blamers(j, k)&^doubtful == 0 {
			s |= quorum.Of(j)
		}
	}
	return s
}

// blamers returns the children that blame child j.
func (m *Matrix) blamers(j int, k changes.Class) (s quorum.Set) {
	for i := range (m.Replied &^ m.Superseded).Each {
		if m.Pending[i][j][k] != 0 || m.Superseded.Has(j) {
			s |= quorum.Of(i)
		}
	}
	return s
}

// Marked reports whether anything is counted in class k.
func (m *Matrix) Marked(k changes.Class) bool {
	for i := range m.Replied.Each {
		if m.Dirty[i][k] != 0 {
			return true
		}
		for j := range m.N {
			if m.Pending[i][j][k] != 0 {
				return true
			}
		}
	}
	return false
}

// NotDirty returns the children whose dirty count of class k is zero.
func (m *Matrix) NotDirty(k changes.Class) (s quorum.Set) {
	for i := range m.Replied.Each {
		if m.Dirty[i][k] == 0 {
			s |= quorum.Of(i)
		}
	}
	return s
}
