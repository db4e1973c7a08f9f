package fop

import (
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
)

// Sets names some of a volume's subvolumes, by their positions in the volfile. It says on which of them a delegation or
// a grant of space depends, and is never sent. Values are immutable and comparable: a string with one rune for each
// set, in ascending order.
type Sets string

// AllSets is the zero value, so that whatever says nothing depends on every set. There is no empty value.
const AllSets Sets = ""

// OneSet returns the set at position i.
func OneSet(i int) Sets { return Sets(rune(i)) }

// Has reports whether the set at position i is among s.
func (s Sets) Has(i int) bool { return s == AllSets || strings.ContainsRune(string(s), rune(i)) }

// Contains reports whether all of t are among s. Only AllSets contains AllSets.
func (s Sets) Contains(t Sets) bool {
	if s == AllSets || s == t {
		return true
	}
	return t != AllSets && !strings.ContainsFunc(string(t), func(i rune) bool { return !s.Has(int(i)) })
}

// Overlaps reports whether s and t have a set in common.
func (s Sets) Overlaps(t Sets) bool {
	return s == AllSets || t == AllSets || strings.ContainsAny(string(s), string(t))
}

// With returns the sets that are in s or in t.
func (s Sets) With(t Sets) Sets {
	switch {
	case s.Contains(t):
		return s
	case t.Contains(s):
		return t
	}
	both := []rune(s + t)
	slices.Sort(both)
	return Sets(slices.Compact(both))
}

// Each yields the positions of s in a volume of n sets.
func (s Sets) Each(n int) iter.Seq[int] {
	return func(yield func(int) bool) {
		for i := 0; s == AllSets && i < n; i++ {
			if !yield(i) {
				return
			}
		}
		for _, i := range s {
			if !yield(int(i)) {
				return
			}
		}
	}
}

func (s Sets) String() string {
	if s == AllSets {
		return "all"
	}
	return fmt.Sprint([]rune(s))
}

// SetsWhere returns those of a volume's n sets for which in is true. ok is false if there is none.
func SetsWhere(n int, in func(i int) bool) (s Sets, ok bool) {
	var some []rune
	for i := range n {
		if in(i) {
			some = append(some, rune(i))
		}
	}
	if len(some) == n {
		return AllSets, n > 0
	}
	return Sets(some), len(some) > 0
}

// Absent is the ENOENT of a lookup for a name that cannot appear without a change of its directory on the sets On.
type Absent struct {
	Why error
	On  Sets
}

func (a *Absent) Error() string { return a.Why.Error() }
func (a *Absent) Unwrap() error { return a.Why }

// AbsentOn returns the sets on which the ENOENT of a lookup depends.
func AbsentOn(err error) Sets {
	if a, is := errors.AsType[*Absent](err); is {
		return a.On
	}
	return AllSets
}
