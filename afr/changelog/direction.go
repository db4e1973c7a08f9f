package changelog

import (
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/quorum"
)

// A Direction says which copies to heal from which, for one class of one inode.
type Direction struct {
	// Sources have all changes that were ever acknowledged.
	Sources quorum.Set
	// Sinks are the other children that replied.
	Sinks quorum.Set
	// Differ is set if a change was interrupted. Only some sources may have it, so they must be compared.
	Differ bool
	// Doubt is why there is no source, if so.
	Doubt Doubt
}

// Doubt is why there is no source.
type Doubt int

const (
	Certain    Doubt = iota
	Wait             // a child that did not reply may be one
	SplitBrain       // all copies have missed changes
)

// Direct finds the sources and sinks for class k.
//
//  1. Copies that no child blames are sources.
//  2. Failing that, so are those that less than a quorum can be blaming (fewBlame). A change is acknowledged only once
//     a quorum blames every copy that missed it, so their blame comes from failed changes.
//  3. There are no sources if the children that are offline or have unreadable marks are a quorum (unknowing), since
//     they may have acknowledged changes that all others missed.
//  4. For entries, the copies of BlamedInDoubt are sources too. If different bricks decided the two names of an
//     unrecorded, interrupted rename, both could be removed (TestDenseFaults).
//  5. There are no sources once a full heal has marked the copies as Diverged, or for the data of a Lost file.
//
// TestDirectionKeepsWhatWasAcknowledged checks with random changes that no source lacks one.
func (m *Matrix) Direct(k changes.Class) Direction {
	src := m.Replied & m.holders(k) &^ m.Blamed(k)
	switch _, blind := m.unknowing(); {
	case blind, m.HasDiverged(k), k == changes.Data && m.ChangesLost():
		src = 0
	case src == 0:
		src = m.fewBlame(k, m.Replied&m.holders(k))
	case k == changes.Entry:
		src |= m.BlamedInDoubt(k)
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
		d.Doubt = SplitBrain
	}
	return d
}

// PossibleSources returns the children that are sources or could become so, because less than a quorum blames them. If
// only brick 1 blames brick 0, for example, brick 0 looks good once brick 1 goes offline.
func (m *Matrix) PossibleSources(k changes.Class) (s quorum.Set) {
	for j := range (m.Replied & m.holders(k)).Each {
		by := m.blamers(j, k)
		if by == 0 || m.Pending[j][j][k] == 0 && !m.Quorum.Met(by) {
			s |= quorum.Of(j)
		}
	}
	return s
}

// fewBlame returns the children in among that less than a quorum blames, counting unknown counters as blame. It
// excludes copies that blame themselves, other than for restarts.
func (m *Matrix) fewBlame(k changes.Class, among quorum.Set) (s quorum.Set) {
	unknowing, _ := m.unknowing()
	for j := range among.Each {
		if m.Pending[j][j][k]%Restarted == 0 && !m.Quorum.Met((m.blamers(j, k)|unknowing)&^quorum.Of(j)) {
			s |= quorum.Of(j)
		}
	}
	return s
}

// Restarted is the self-blame that an unlinked but open copy gets when its brick starts. It may have missed changes
// whose blame vanished with other copies. It can still be a source while too few are gone for that (fewBlame).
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

// Lost is added to the count with which each copy blames its own data, when a file's latest data has gone with a dead
// disk. Only the user may then make a stale copy the source.
const Lost = 1 << 28

// MarkedLost returns the copies that carry the Lost mark. Healers that race may each add it, but a count near the
// maximum is a damaged counter, and so ordinary blame.
func (m *Matrix) MarkedLost() (s quorum.Set) {
	for i := range m.Replied.Each {
		if n := m.Pending[i][i][changes.Data]; n >= Lost && n < 4*Lost {
			s |= quorum.Of(i)
		}
	}
	return s
}

// ChangesLost reports whether a copy of the current generation carries the Lost mark.
func (m *Matrix) ChangesLost() bool { return m.MarkedLost()&^m.Superseded != 0 }

// BlameBySources returns 1 for each class in which a source blames child j. A new copy must start with this blame, or
// it could form a quorum with j in which j's stale copy looks good.
func (m *Matrix) BlameBySources(j int) (c changes.Counters) {
	for k := range changes.Class(changes.Classes) {
		if s := m.Direct(k).Sources; !s.Has(j) && m.blamers(j, k)&s != 0 {
			c[k] = 1
		}
	}
	return c
}

// LostBlame returns the children that a lost copy may have blamed, if that would decide which is good. Its replacement
// must blame them, or Direct would attribute the remaining blame to failed changes.
//
// For example, A blames B, which is healed while A is offline. Then B and C blame A, and C is lost. C could have blamed
// either, so an operator has to choose.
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

// BlamedInDoubt returns the children of fewBlame whose accusers are all blamed by a quorum themselves. Such an accuser
// may have missed the heal, or lost the clearing of its counter in a power failure. Any other accuser is believed,
// since it may be the only one that knows what a brick lost in a power failure (heal.Confirm).
func (m *Matrix) BlamedInDoubt(k changes.Class) (s quorum.Set) {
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
	if m.Arbiter.Has(j) {
		s = m.Trailed(k)
	}
	for i := range (m.Replied &^ m.Superseded).Each {
		if m.Pending[i][j][k] != 0 || (m.Superseded | m.Versions.Behind[k]).Has(j) {
			s |= quorum.Of(i)
		}
	}
	return s
}

// Marked reports whether anything is counted in class k.
func (m *Matrix) Marked(k changes.Class) bool {
	for i := range m.Replied.Each {
		if m.Dirty[i][k] != 0 || (m.Versions.Dirty | m.Versions.Behind[k]).Has(i) {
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
