package fop

import (
	"slices"
	"testing"
)

// Sets behave like the lists of their positions, also beyond those that fit into one byte.
func TestSets(t *testing.T) {
	const n = 1200
	lists := [][]int{{0}, {1}, {200}, {0, 200}, {1, 200, 1199}}
	of := func(list []int) Sets {
		s, _ := SetsWhere(n, func(i int) bool { return slices.Contains(list, i) })
		return s
	}
	for _, a := range lists {
		s := of(a)
		if !AllSets.Contains(s) || s.Contains(AllSets) || !s.Overlaps(AllSets) || s.With(AllSets) != AllSets {
			t.Errorf("%v and all sets", a)
		}
		for _, b := range lists {
			both := slices.Compact(slices.Sorted(slices.Values(slices.Concat(a, b))))
			if got := slices.Collect(of(a).With(of(b)).Each(n)); !slices.Equal(got, both) {
				t.Errorf("%v with %v is %v", a, b, got)
			}
			if of(a).Contains(of(b)) != (len(both) == len(a)) || of(a).Overlaps(of(b)) != (len(both) < len(a)+len(b)) {
				t.Errorf("%v and %v are compared wrongly", a, b)
			}
		}
	}
	if _, ok := SetsWhere(n, func(int) bool { return false }); ok || len(slices.Collect(AllSets.Each(n))) != n {
		t.Error("no sets and all sets are confused")
	}
}
