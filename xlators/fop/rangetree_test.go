package fop

import (
	"cmp"
	"math/bits"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

func TestRangeTreeIsLikeAList(t *testing.T) {
	type entry struct {
		start, end uint64
		id         int
	}
	rapid.Check(t, func(t *rapid.T) {
		var tree RangeTree[entry]
		var list []entry
		for id := range rapid.IntRange(1, 200).Draw(t, "steps") {
			start := rapid.Uint64Range(0, 60).Draw(t, "start")
			end := start + rapid.Uint64Range(0, 12).Draw(t, "more")
			outside := func(e entry) bool { return e.end < start || e.start > end }
			var got []entry
			for e := range tree.Within(start, end) {
				got = append(got, *e)
			}
			if want := slices.DeleteFunc(slices.Clone(list), outside); !slices.Equal(got, want) {
				t.Fatalf("within %d-%d: %v, want %v", start, end, got, want)
			}
			covered := true
			for b := start; b <= end; b++ {
				covered = covered && slices.ContainsFunc(list, func(e entry) bool { return e.start <= b && b <= e.end })
			}
			if tree.Covers(start, end) != covered {
				t.Fatalf("whether %v cover %d-%d is not %v", list, start, end, covered)
			}
			if rapid.IntRange(0, 3).Draw(t, "take") == 0 {
				tree.Take(start, end, func(e *entry) bool { return e.id%2 == id%2 })
				list = slices.DeleteFunc(list, func(e entry) bool { return !outside(e) && e.id%2 == id%2 })
			} else {
				tree.Add(start, end, entry{start, end, id})
				list = append(list, entry{start, end, id})
				slices.SortStableFunc(list, func(a, b entry) int { return cmp.Compare(a.start, b.start) })
			}
			if tree.Len() != len(list) {
				t.Fatalf("%d entries, want %d", tree.Len(), len(list))
			}
		}
	})
}

// A search looks at a logarithmic number of entries, in whichever order they came and went, and although one of them
// spans all others.
func TestRangeTreeSteps(t *testing.T) {
	const n = 1 << 14
	for name, order := range map[string]func(uint64) uint64{
		"rising":    func(i uint64) uint64 { return i },
		"falling":   func(i uint64) uint64 { return n - 1 - i },
		"scattered": func(i uint64) uint64 { return i * 7919 % n },
	} {
		var tree RangeTree[uint64]
		tree.Add(0, 2*n, n)
		for i := range uint64(n) {
			tree.Add(2*order(i), 2*order(i), i)
		}
		for i := range uint64(n) {
			at, steps := 2*order(i), 0
			tree.root.visit(at, at, func(*rangeNode[uint64]) bool { return true }, &steps)
			if steps > 4*bits.Len(uint(tree.Len())) {
				t.Fatalf("%s: %d steps among %d entries", name, steps, tree.Len())
			}
			if taken := tree.Take(at, at, func(v *uint64) bool { return *v == i }); len(taken) != 1 {
				t.Fatalf("%s: took %v at %d", name, taken, at)
			}
		}
	}
}
