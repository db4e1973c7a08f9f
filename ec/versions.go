// Package ec is the data path of a dispersed set, in which each brick stores one erasure-coded fragment of every file.
//
// Names and attributes are replicated on all bricks of such a set. Package ec/disperse therefore runs it like a replica
// set whose quorum is the number of data fragments, K, and calls this package for what is different:
//
//   - Choosing the version of a file from those that the bricks have (States.Choose).
//   - Reading K fragments of one version and decoding them (Reader).
//   - Turning a write, truncate or fallocate into a change of whole stripes (Writer).
//
// Nothing here takes locks or records blame. docs/design/dispersal.md has the protocol and its invariants.
package ec

import (
	"cmp"
	"maps"
	"slices"
	"syscall"
	"time"

	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

type set = quorum.Set

// States is what the bricks have of one file.
type States struct {
	Of       []*fop.FragmentState // by brick; nil unless it is in Answered
	Errs     []error              // by brick; ENOTCONN if it was not asked
	Answered set
	Missing  set // the bricks that say that they lack the file
	need     int
}

// Query has ask send a step to the bricks in on, in parallel. Their older versions are fetched only if it is possible
// that the newest ones will not do.
func Query(g fop.Geometry, on set, ask func(i int, step fop.FragmentStep) (*fop.FragmentState, error)) *States {
	s := query(g, on, func(i int) (*fop.FragmentState, error) { return ask(i, fop.FragmentNewest) })
	if v, holders := s.Choose(0); holders != 0 && holders|s.Following(v)|s.NotBeyond(v) == s.Answered {
		return s
	}
	return query(g, on, func(i int) (*fop.FragmentState, error) { return ask(i, fop.FragmentQuery) })
}

func query(g fop.Geometry, on set, ask func(i int) (*fop.FragmentState, error)) *States {
	s := &States{Of: make([]*fop.FragmentState, g.Bricks), Errs: make([]error, g.Bricks), need: g.Data}
	for i := range (quorum.All(g.Bricks) &^ on).Each {
		s.Errs[i] = syscall.ENOTCONN
	}
	answers := xlator.EachOf(g.Bricks, on.Each, ask)
	for i := range on.Each {
		if s.Errs[i] = answers[i].Err; s.Errs[i] == nil {
			s.Of[i], s.Answered = answers[i].Reply, s.Answered|quorum.Of(i)
		} else if fop.IsGone(s.Errs[i]) {
			s.Missing |= quorum.Of(i)
		}
	}
	return s
}

// Where returns the bricks whose state satisfies is.
func (s *States) Where(is func(*fop.FragmentState) bool) (found set) {
	for i := range s.Answered.Each {
		if is(s.Of[i]) {
			found |= quorum.Of(i)
		}
	}
	return found
}

// Complete reports whether every brick has said what it has.
func (s *States) Complete() bool { return s.Answered|s.Missing == quorum.All(len(s.Of)) }

// Following returns the bricks that are being rebuilt and have followed all changes up to v.
func (s *States) Following(v fop.Version) set {
	return s.Where(func(f *fop.FragmentState) bool { return f.Following != nil && *f.Following == v })
}

// NotBeyond returns the bricks whose newest version is v or an earlier one.
func (s *States) NotBeyond(v fop.Version) set {
	return s.Where(func(f *fop.FragmentState) bool {
		return len(f.Versions) > 0 && f.Versions[len(f.Versions)-1].Number <= v.Number
	})
}

// Choose returns the file's current version and the bricks that have it, or no bricks if there is none. good are the
// bricks that are not blamed for its data.
//
// It is the newest version that K bricks have, provided that no later one can have been acknowledged. That is certain
// if K of them are good, since a good brick has every acknowledged version. It is also certain if too few bricks can
// have had a later one, whatever blame failed writes have left.
func (s *States) Choose(good set) (fop.Version, set) {
	holders := s.holders()
	newestFirst := func(a, b fop.Version) int { return cmp.Compare(b.Number, a.Number) }
	for _, v := range slices.SortedFunc(maps.Keys(holders), newestFirst) {
		if h := holders[v]; (h&good).Len() >= s.need || h.Len() >= s.need && len(s.Of)-s.NotBeyond(v).Len() < s.need {
			return v, h
		} else if h.Len() >= s.need && s.Complete() {
			break // the healer is going to salvage v, so an older version must not be served meanwhile
		}
	}
	return fop.Version{}, 0
}

// Salvage is Choose for a healer, which holds the lock. Once all bricks have answered, blame does not matter, and the
// newest version that can be decoded is the current one. The exception is when bricks have lost their fragments, and a
// later version may have been acknowledged with their help. Going back is then the administrator's decision.
func (s *States) Salvage(good set) (fop.Version, set) {
	v, holders := s.Choose(good)
	if holders != 0 {
		return v, holders
	}
	v, holders = s.Decodable()
	lost := s.Missing | s.Where(func(f *fop.FragmentState) bool { return len(f.Versions) == 0 && f.Following == nil })
	for later, left := range s.holders() {
		if later.Number > v.Number && (left|lost).Len() >= s.need {
			return fop.Version{}, 0
		}
	}
	return v, holders
}

// Decodable returns the newest version that K bricks have, with those bricks. It returns none unless all have answered.
func (s *States) Decodable() (fop.Version, set) {
	if !s.Complete() {
		return fop.Version{}, 0
	}
	return s.Choose(s.Answered)
}

// holders returns the bricks that have each version.
func (s *States) holders() map[fop.Version]set {
	holders := map[fop.Version]set{}
	for i := range s.Answered.Each {
		for _, v := range s.Of[i].Versions {
			holders[v] |= quorum.Of(i)
		}
	}
	return holders
}

// Healable reports whether a healer can make a file readable for which Choose finds nothing.
func (s *States) Healable() bool {
	_, holders := s.Salvage(0)
	return holders != 0 || s.NeverWritten()
}

// NeverWritten reports whether a file for which Choose finds nothing is an interrupted creation, whose contents never
// became durable. Such a file is empty, as it would be on a local disk after a crash.
func (s *States) NeverWritten() bool {
	young := s.Where(func(f *fop.FragmentState) bool {
		return f.Fresh || len(f.Versions) > 0 && f.Versions[0] == fop.Version{}
	})
	blank := s.Where(func(f *fop.FragmentState) bool { return len(f.Versions) == 0 && !f.Damaged })
	return s.Complete() && young != 0 && young|blank == s.Answered
}

// NextNumber returns a number for the version after prev.
//
// A counter would not do. If a write reaches one brick, which then goes offline, the next client gives the same number
// to a different write, and GlusterFS's format has no place for a ballot number. So we use the time in nanoseconds. In
// case this clock is behind, we also skip a random amount, which is large for a client's first change.
func NextNumber(prev uint64, first bool) uint64 {
	random := uint64(fop.NewGeneration())
	skip := random % (1 << 10)
	if first {
		skip = random % (1 << 26)
	}
	now := min(max(time.Now().UnixNano(), 0), fop.Rebuilding/4*3)
	return max(prev, uint64(now)) + 1 + skip
}
