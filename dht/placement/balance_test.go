package placement

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

func dir(name string, home int, own uint64, children ...*Dir) *Dir {
	return &Dir{Name: name, Was: home, Home: home, Own: own, Children: children}
}

func (d *Dir) each(f func(*Dir)) {
	f(d)
	for _, c := range d.Children {
		c.each(f)
	}
}

// A volume is a tree on sets, whose wide directories spread exactly.
type volume struct {
	root   *Dir
	shares []Share
}

func newVolume(sizes []uint64, trees ...*Dir) *volume {
	v := &volume{root: dir("", Wide, 0, trees...)}
	for _, size := range sizes {
		v.shares = append(v.shares, Share{Size: size, Room: math.MaxUint32 << 20})
	}
	return v
}

func (v *volume) spread(d *Dir) (parts []uint64) {
	sizes := uint64(0)
	for _, s := range v.shares {
		sizes += s.Size
	}
	for _, s := range v.shares {
		parts = append(parts, d.Own*s.Size/sizes)
	}
	return parts
}

// rebalance applies Balance, and returns the changes with the weight that they move.
func (v *volume) rebalance(onlyDrain bool) (changes []string, moved uint64) {
	Balance(v.root, v.shares, onlyDrain, v.spread)
	v.root.each(func(d *Dir) {
		if d.Home == d.Was {
			return
		}
		changes, moved = append(changes, fmt.Sprint(d.Name, ">", d.Home)), moved+d.Own
		if d.Home == Wide {
			moved -= v.spread(d)[d.Was]
			for i, part := range v.spread(d) {
				v.shares[i].Fixed += part
			}
		}
		d.Was = d.Home
	})
	return changes, moved
}

func (v *volume) weights() (on []float64) {
	for _, s := range v.shares {
		on = append(on, float64(s.Fixed))
	}
	v.root.each(func(d *Dir) {
		if d.Home != Wide {
			on[d.Home] += float64(d.Own)
		}
	})
	return on
}

func TestBalance(t *testing.T) {
	maildir := func(name string) *Dir { return dir(name, 0, 0, dir("cur", 0, 300), dir("new", 0, 200)) }
	cramped := newVolume([]uint64{1, 1}, dir("a", 0, 100), dir("b", 0, 400), dir("c", 0, 500))
	cramped.shares[1].Room = 100
	skewed := newVolume([]uint64{1, 1}, dir("a", 0, 100), dir("b", 1, 100))
	skewed.shares[0].Fixed = 200
	for _, c := range []struct {
		name  string
		v     *volume
		drain bool
		want  []string
	}{
		{"nearly even", newVolume([]uint64{1, 1}, dir("a", 0, 500), dir("b", 0, 15), dir("c", 1, 485)), false, nil},
		{"a whole tree", newVolume([]uint64{1, 1}, dir("a", 0, 300, dir("b", 0, 200)), dir("c", 0, 500)), false,
			[]string{"a>1", "b>1"}},
		{"one tree is cut", newVolume([]uint64{1, 1}, dir("a", 0, 500, dir("b", 0, 200, dir("c", 0, 300)))), false,
			[]string{"b>1", "c>1"}},
		{"one directory is widened", newVolume([]uint64{1, 1}, dir("a", 0, 1000)), false, []string{"a>-1"}},
		{"by size", newVolume([]uint64{3, 1}, dir("a", 0, 750), dir("b", 0, 250)), false, []string{"b>1"}},
		{"maildirs", newVolume([]uint64{1, 1}, dir("m", 0, 0, maildir("a"), maildir("b"))), false,
			[]string{"a>1", "cur>1", "new>1"}},
		{"little room", cramped, false, []string{"a>1"}},
		{"wide directories count", skewed, false, []string{"a>1"}},
		{"a drain moves nothing else", newVolume([]uint64{0, 1, 1}, dir("a", 0, 10, dir("b", 0, 10)), dir("c", 1, 400),
			dir("d", 1, 400)), true, []string{"a>2", "b>2"}},
	} {
		if got, _ := c.v.rebalance(c.drain); !slices.Equal(got, c.want) {
			t.Errorf("%s: changes %v, want %v", c.name, got, c.want)
		}
	}
}

func TestFold(t *testing.T) {
	for _, c := range []struct {
		d    *Dir
		want bool
	}{
		{dir("light", 0, 5, dir("", 0, 5)), true},
		{dir("heavy", 0, 5, dir("", 0, 6)), false},
		{dir("two homes", 0, 1, dir("", 1, 1)), false},
		{dir("deep", 0, 1, dir("", 0, 1, dir("", 1, 1))), false},
		{dir("wide", Wide, 0, dir("", Wide, 0)), false},
	} {
		if c.d.Fold(10); c.d.Folded != c.want || c.want && (c.d.Own != 10 || c.d.Children != nil) {
			t.Errorf("%+v, want folded = %v", c.d, c.want)
		}
	}
}

// randomTree returns a tree whose weights span five orders of magnitude, mostly with one of so many homes.
func randomTree(r *rand.Rand, homes, home, depth int) *Dir {
	if r.IntN(20) == 0 {
		home = r.IntN(homes)
	}
	d := dir([]string{"a", "b", "c", "cur"}[r.IntN(4)], home, uint64(4096*math.Pow(10, 5*r.Float64()*r.Float64())))
	for range r.IntN(2*depth + 1) {
		d.Children = append(d.Children, randomTree(r, homes, home, depth-1))
	}
	return d
}

// TestBalanceAtRandom adds and removes sets. They end within 10 % of each other, little more moves than has to, and a
// second rebalance moves nothing.
func TestBalanceAtRandom(t *testing.T) {
	for seed := range uint64(200) {
		r := rand.New(rand.NewPCG(seed, 0))
		sizes := make([]uint64, 2+r.IntN(15))
		for i := range sizes {
			sizes[i] = 1 + r.Uint64N(3)
		}
		v, homes := newVolume(sizes), 1+r.IntN(len(sizes))
		for range 1 + r.IntN(20) {
			v.root.Children = append(v.root.Children, randomTree(r, homes, r.IntN(homes), 4))
		}
		if r.IntN(4) == 0 {
			v.shares[0].Size = 0
		}
		before := v.weights()
		changes, moved := v.rebalance(false)
		var fills []float64
		total, needed := 0.0, 0.0
		for i, w := range v.weights() {
			total, needed = total+w, needed+max(before[i]-w, 0)
			if size := v.shares[i].Size; size > 0 {
				fills = append(fills, w/float64(size))
			} else if w > 0 {
				t.Errorf("seed %d: a set that leaves keeps %v", seed, w)
			}
		}
		if slices.Min(fills) < 0.9*slices.Max(fills) {
			t.Errorf("seed %d: fills %.0f", seed, fills)
		}
		// Widening moves most of a directory, however little had to.
		widened := slices.ContainsFunc(changes, func(c string) bool { return strings.HasSuffix(c, ">-1") })
		if !widened && float64(moved) > needed+total/10 {
			t.Errorf("seed %d: %d of %.0f moved, where %.0f had to", seed, moved, total, needed)
		}
		if again, _ := v.rebalance(false); again != nil {
			t.Errorf("seed %d: the second rebalance changes %v", seed, again)
		}
	}
}
