package locks

import (
	"cmp"
	"iter"
	"math"
	"slices"

	"github.com/gofs/gofs/xlators/fop"
)

// plocks are the granted program locks of one inode. They are sorted by kind and type, so that a request does not have
// to look at those that it cannot conflict with.
type plocks [4]fop.RangeTree[plock]

func (s *plocks) tree(flock bool, typ fop.LkType) *fop.RangeTree[plock] {
	i := 0
	if typ != fop.LkWrite {
		i++
	}
	if flock {
		i += 2
	}
	return &s[i]
}

func (s *plocks) isEmpty() bool { return s[0].Len()+s[1].Len()+s[2].Len()+s[3].Len() == 0 }

func (s *plocks) add(k plock) { s.tree(k.flock, k.typ).Add(k.start, k.end, k) }

// within yields the locks of one kind that have any byte from start to end.
func (s *plocks) within(flock bool, start, end uint64) iter.Seq[*plock] {
	return func(yield func(*plock) bool) {
		for _, typ := range [...]fop.LkType{fop.LkWrite, fop.LkRead} {
			for k := range s.tree(flock, typ).Within(start, end) {
				if !yield(k) {
					return
				}
			}
		}
	}
}

func (s *plocks) all() iter.Seq[*plock] {
	return func(yield func(*plock) bool) {
		for i := range s {
			for k := range s[i].All() {
				if !yield(k) {
					return
				}
			}
		}
	}
}

// take removes the chosen locks of one kind between start and end, and returns them ordered by their start.
func (s *plocks) take(flock bool, start, end uint64, pick func(*plock) bool) []plock {
	taken := append(s.tree(flock, fop.LkWrite).Take(start, end, pick),
		s.tree(flock, fop.LkRead).Take(start, end, pick)...)
	slices.SortStableFunc(taken, func(a, b plock) int { return cmp.Compare(a.start, b.start) })
	return taken
}

// drop is take for both kinds and all bytes.
func (s *plocks) drop(pick func(*plock) bool) []plock {
	return append(s.take(false, 0, math.MaxUint64, pick), s.take(true, 0, math.MaxUint64, pick)...)
}

// conflict returns the first lock in the way of k, or nil.
func (s *plocks) conflict(k *plock) *plock {
	first := s.conflictAmong(fop.LkWrite, k)
	if k.typ == fop.LkWrite {
		if read := s.conflictAmong(fop.LkRead, k); read != nil && (first == nil || read.start < first.start) {
			return read
		}
	}
	return first
}

func (s *plocks) conflictAmong(typ fop.LkType, k *plock) *plock {
	for g := range s.tree(k.flock, typ).Within(k.start, k.end) {
		if g.conflicts(k) {
			return g
		}
	}
	return nil
}
