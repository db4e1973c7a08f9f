package placement

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
)

// filled returns open sets that are so many percent full.
func filled(percents ...uint64) (ss Sets) {
	for _, p := range percents {
		ss = append(ss, Set{Open: true, Size: 100 << 30, Free: (100 - p) << 30})
	}
	return ss
}

func (ss Sets) closed(sets ...int) Sets {
	for _, i := range sets {
		ss[i].Open = false
	}
	return ss
}

func (ss Sets) loaded(loads ...float64) Sets {
	for i, load := range loads {
		ss[i].Load = load
	}
	return ss
}

func TestHome(t *testing.T) {
	old, young, cur := NewDir{Name: "d"}, NewDir{Name: "d", Young: true}, NewDir{Name: "cur"}
	for _, c := range []struct {
		name string
		sets Sets
		dir  NewDir // hashes to set 0
		want []int  // with all lots
	}{
		{"even", filled(50, 50, 50), old, []int{0}},
		{"slightly fuller", filled(51, 50, 50), old, []int{0}},
		{"sizes unknown", Sets{{Open: true}, {Open: true}}, old, []int{0}},
		{"ahead", filled(53, 50, 51, 55), old, []int{1, 2}},
		{"ahead of a closed set only", filled(54, 10, 53).closed(1), old, []int{0}},
		{"ahead, young parent", filled(53, 50), young, []int{0}},
		{"far ahead, young parent", filled(55, 50), young, []int{1}},
		{"far ahead, maildir", filled(80, 10), cur, []int{0}},
		{"closed, maildir", filled(50, 50).closed(0), cur, []int{1}},
		{"closed, young parent", filled(50, 50, 50).closed(0, 1), young, []int{2}},
		{"all closed", filled(95, 95).closed(0, 1), old, []int{Wide}},
		{"one busy client", filled(50, 50).loaded(1, 0), old, []int{0}},
		{"all busy", filled(50, 50, 50).loaded(12, 6, 7), old, []int{0}},
		{"overloaded", filled(50, 50, 50).loaded(8, 0, 1), old, []int{0, 1, 2}},
		{"overloaded, young parent", filled(50, 50).loaded(8, 0), young, []int{0}},
		{"ahead of an overloaded set", filled(50, 50, 1).loaded(1, 1, 9), old, []int{0}},
		{"closed, the other overloaded", filled(95, 50, 1).closed(0).loaded(0, 0, 9), old, []int{2}},
		{"its turn", filled(50, 50, 50), NewDir{Turn: 5}, []int{2}},
		{"its turn, without those ahead", filled(50, 60, 50), NewDir{Turn: 1}, []int{2}},
	} {
		got := map[int]bool{}
		for c.dir.Lot = 0; c.dir.Lot < 100; c.dir.Lot++ {
			got[c.sets.Home(c.dir)] = true
		}
		if homes := slices.Sorted(maps.Keys(got)); !slices.Equal(homes, c.want) {
			t.Errorf("%s: homes %v, want %v", c.name, homes, c.want)
		}
	}
}

func TestHomeIsOpen(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for range 20_000 {
		var ss Sets
		for range 1 + r.IntN(6) {
			size := r.Uint64N(3) * 1000
			ss = append(ss, Set{Open: r.IntN(4) > 0, Size: size, Free: r.Uint64N(size + 1), Load: r.Float64() * 9})
		}
		d := NewDir{Name: []string{"d", "cur"}[r.IntN(2)], Hashed: r.IntN(len(ss)), Young: r.IntN(2) == 0,
			Turn: r.Uint64N(3), Lot: r.Uint64()}
		anyOpen := slices.ContainsFunc(ss, func(s Set) bool { return s.Open })
		if home := ss.Home(d); (home != Wide) != anyOpen || home != Wide && !ss[home].Open {
			t.Fatalf("%+v goes to set %d of %+v", d, home, ss)
		}
	}
}

func TestWhatBeginsATree(t *testing.T) {
	for parent, want := range []bool{true, true, true, false, false} { // the root is 0, and each is in the one before
		if got := NearRoot(parent, 0, func(d int) (int, bool) { return d - 1, true }); got != want {
			t.Errorf("at depth %d: near the root = %v", parent+1, got)
		}
	}
	if NearRoot(1, 0, func(int) (int, bool) { return 0, false }) {
		t.Error("a directory with an unknown parent is near the root")
	}
	for d, want := range map[NewDir]bool{{Name: "anna"}: true, {Name: "anna", Young: true}: false,
		{Name: ".git"}: false, {Name: "new"}: false} {
		if got := filled(1, 1).MayBeginTree(d); got != want {
			t.Errorf("%+v may begin a tree = %v", d, got)
		}
	}
}

func TestWidens(t *testing.T) {
	l := Limits{Names: 1000, Bytes: 1 << 20}
	for _, c := range []struct {
		name         string
		sets         Sets
		names, bytes uint64
		want         bool
	}{
		{"below the limits", filled(50, 50), 999, 1<<20 - 1, false},
		{"many names", filled(50, 50), 1000, 0, true},
		{"a large file", filled(50, 50), 1, 1 << 20, true},
		{"ahead", filled(53, 50), 1, 1, false},
		{"far ahead", filled(55, 50), 1, 1, true},
		{"full", filled(95, 89).closed(0), 1, 1, true},
		{"all full", filled(99, 91).closed(0, 1), 1, 1, false},
		{"overloaded", filled(50, 50).loaded(4, 0), 100, 0, true},
		{"overloaded by others", filled(50, 50).loaded(4, 0), 99, 0, false},
	} {
		if got := l.Widens(c.sets, 0, c.names, c.bytes); got != c.want {
			t.Errorf("%s: widens = %v", c.name, got)
		}
	}
}

// TestCountsAreFew: a file that grows to many times the limit has its directory counted a few times, the last of them
// when it reaches the limit.
func TestCountsAreFew(t *testing.T) {
	l, r := Limits{DefaultNames, DefaultBytes}, rand.New(rand.NewPCG(1, 2))
	for range 100 {
		lot, counts, last := r.Uint64(), 0, uint64(0)
		for size := uint64(0); size < 8*l.Bytes; size += 1 << 20 {
			if l.GrowthIsDue(lot, size, size+1<<20) {
				counts, last = counts+1, size+1<<20
			}
		}
		if counts < 4 || counts > 5 || last != l.Bytes {
			t.Fatalf("lot %d: %d counts, the last at %d bytes", lot, counts, last)
		}
	}
	if l.NameIsDue(0, 4096) || !l.NameIsDue(0, 1<<20) || l.NameIsDue(1, 1<<20) {
		t.Error("a directory is to be counted if it may be crowded, and the lot falls on it")
	}
}
