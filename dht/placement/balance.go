package placement

import (
	"cmp"
	"math"
	"slices"

	"github.com/gofs/gofs/xlators/fop"
)

// A Dir is a directory as a rebalance has found it.
type Dir struct {
	Name string
	GFID fop.GFID
	// Was is the home that it has, and Home the one that it is to get. Balance leaves it alone if Home is Wide.
	Was, Home int
	Own       uint64 // the weight of a narrow directory's own files
	Children  []*Dir
	// Folded says that Own includes all the directories below, which have the same home and are not listed.
	Folded bool

	weight uint64 // of Own and the descendants that it reaches without leaving its home
}

// Fold forgets the children of d if they have its home and no children, and the whole weighs at most most.
func (d *Dir) Fold(most uint64) {
	sum := d.Own
	for _, c := range d.Children {
		if sum += c.Own; c.Was != d.Was || c.Home != d.Home || len(c.Children) > 0 {
			return
		}
	}
	if len(d.Children) > 0 && d.Home != Wide && sum <= most {
		d.Own, d.Children, d.Folded = sum, nil, true
	}
}

// A Share is a set's part in a rebalance.
type Share struct {
	Size  uint64 // in any unit; 0 if the set is being removed
	Room  uint64 // the most weight that it can hold
	Fixed uint64 // the weight that wide directories give it
}

// A rebalance begins if a set's weight is off its target by this share, and then brings it within the second. The gap
// keeps the next rebalance from finding work again.
const tolerance, slack = 0.04, 0.02

// mostRounds bounds Balance, which usually needs two.
const mostRounds = 32

// Balance gives the directories below root new homes, until the weight on each set is in proportion to its size. It
// moves whole subtrees if it can, cuts them if it must, and widens a directory as the last resort. spread returns the
// weight that a directory would give each set if it were wide, or nil. With onlyDrain, only sets that are being removed
// give anything up.
//
// A weight counts for the set that its layout names, wherever the files are now. So the result is the same before,
// while and after they move, and Balance changes nothing in its own result.
func Balance(root *Dir, shares []Share, onlyDrain bool, spread func(*Dir) []uint64) {
	b := &balance{shares: slices.Clone(shares), spread: spread}
	for round := range mostRounds {
		b.weigh(root)
		onlyDrain = onlyDrain || round == 0 && b.isEven(tolerance)
		donors := make([]int, len(shares))
		for i := range donors {
			donors[i] = i
		}
		slices.SortStableFunc(donors, func(i, j int) int { return cmp.Compare(b.excess[j], b.excess[i]) })
		b.moved, b.widened = false, false
		for _, i := range donors {
			if !onlyDrain || b.leaves(i) {
				b.shed(i)
			}
		}
		if b.widened && round < mostRounds/2 { // that may have made other moves needless
			root.undoMoves()
		} else if !b.moved && !b.widened {
			return
		}
	}
}

// undoMoves returns all narrow directories to the homes that they had.
func (d *Dir) undoMoves() {
	if d.Home != Wide {
		d.Home = d.Was
	}
	for _, c := range d.Children {
		c.undoMoves()
	}
}

// balance is the state of one round. Its slices are by set.
type balance struct {
	shares []Share
	spread func(*Dir) []uint64

	target []float64
	excess []float64 // the weight beyond the target; negative if there is less
	trees  [][]*Dir  // the narrow directories whose parents have another home

	moved, widened bool
}

func (b *balance) leaves(i int) bool { return b.shares[i].Size == 0 }

// weigh begins a round.
func (b *balance) weigh(root *Dir) {
	b.trees, b.excess = make([][]*Dir, len(b.shares)), make([]float64, len(b.shares))
	b.collect(root, Wide)
	total := 0.0
	for i, s := range b.shares {
		b.excess[i] += float64(s.Fixed)
		total += b.excess[i]
	}
	b.target = targets(b.shares, total)
	for i := range b.excess {
		b.excess[i] -= b.target[i]
	}
}

// collect weighs d, whose parent has the home above, and all below it.
func (b *balance) collect(d *Dir, above int) {
	d.weight = d.Own
	for _, c := range d.Children {
		if b.collect(c, d.Home); c.Home == d.Home {
			d.weight += c.weight
		}
	}
	if d.Home != Wide && d.Home != above {
		b.trees[d.Home] = append(b.trees[d.Home], d)
		b.excess[d.Home] += float64(d.weight)
	}
}

// targets divides a weight in proportion to the sets' sizes. What a set has no room for goes to the others, if they do.
func targets(shares []Share, total float64) []float64 {
	var order []int
	sizes, room := 0.0, 0.0
	for i, s := range shares {
		if s.Size > 0 {
			order, sizes, room = append(order, i), sizes+float64(s.Size), room+float64(s.Room)
		}
	}
	roomy := func(i int) float64 { return float64(shares[i].Room) / float64(shares[i].Size) }
	slices.SortStableFunc(order, func(i, j int) int { return cmp.Compare(roomy(i), roomy(j)) })
	out, fits := make([]float64, len(shares)), total <= room
	for _, i := range order {
		if out[i] = total * float64(shares[i].Size) / sizes; fits {
			out[i] = min(out[i], float64(shares[i].Room))
		}
		total, sizes = total-out[i], sizes-float64(shares[i].Size)
	}
	return out
}

// isOff reports whether set i is off its target by more than a share of it.
func (b *balance) isOff(i int, by float64) bool { return math.Abs(b.excess[i]) > by*b.target[i] }

// isEven reports whether no set is off.
func (b *balance) isEven(within float64) bool {
	for i := range b.excess {
		if b.isOff(i, within) {
			return false
		}
	}
	return true
}

// gives reports whether set i should give up more. A set that has joined many others needs a little from each.
func (b *balance) gives(i int) bool { return b.leaves(i) || b.excess[i] > 0 && !b.isEven(slack) }

// shed takes directories from set i for as long as it gives.
func (b *balance) shed(i int) {
	var left []*Dir
	for _, d := range b.shedSubtrees(i) {
		group, weight := []*Dir{d}, d.Own
		for _, c := range d.Children {
			if c.Home == i && c.isTied() {
				group, weight = append(group, c), weight+c.Own
			}
		}
		if to := b.receiver(); b.gives(i) && b.fits(weight, i, to) {
			b.give(d, to, (*Dir).isTied)
		} else {
			left = append(left, group...)
		}
	}
	b.widenSome(i, slices.Clone(left))
	for _, d := range left {
		if b.leaves(i) && d.Home == i {
			b.give(d, b.receiver(), (*Dir).isTied)
		}
	}
}

// shedSubtrees gives away whole subtrees, heavy ones first. When none fits, it cuts the heaviest into its children. It
// returns the tops of those that it has cut, unless set i has given enough.
func (b *balance) shedSubtrees(i int) (tops []*Dir) {
	var uncut []*Dir // too heavy as a whole; the heaviest is last
	for trees := b.trees[i]; ; {
		slices.SortStableFunc(trees, func(c, d *Dir) int { return lighterFirst(d, c) })
		for _, d := range trees {
			if !b.gives(i) {
				return nil
			} else if to := b.receiver(); b.fits(d.weight, i, to) {
				b.give(d, to, func(*Dir) bool { return true })
			} else {
				uncut = append(uncut, d)
			}
		}
		if len(uncut) == 0 {
			return tops
		} else if len(trees) > 0 {
			slices.SortStableFunc(uncut, lighterFirst)
		}
		top := uncut[len(uncut)-1]
		uncut, tops = uncut[:len(uncut)-1], append(tops, top)
		trees = slices.DeleteFunc(slices.Clone(top.Children), func(c *Dir) bool { return c.Home != i || c.isTied() })
	}
}

func lighterFirst(c, d *Dir) int { return cmp.Compare(c.weight, d.weight) }

// isTied reports whether a directory moves only with its parent.
func (d *Dir) isTied() bool { return IsMaildirPart(d.Name) && len(d.Children) == 0 }

// widenSome widens directories of set i while it is far off, or another is. It tries the lightest that would do.
func (b *balance) widenSome(i int, dirs []*Dir) {
	least := slack * b.target[b.receiver()]
	dirs = slices.DeleteFunc(dirs, func(d *Dir) bool { return d.Folded || float64(d.Own) <= least })
	slices.SortStableFunc(dirs, func(c, d *Dir) int { return cmp.Compare(c.Own, d.Own) })
	for len(dirs) > 0 && b.excess[i] > 0 && (b.isOff(i, tolerance) || b.isOff(b.receiver(), tolerance)) {
		k := slices.IndexFunc(dirs, func(d *Dir) bool { return float64(d.Own) >= b.excess[i] })
		if k < 0 {
			k = len(dirs) - 1
		}
		b.widen(dirs[k])
		dirs = slices.Delete(dirs, k, k+1)
	}
}

// receiver returns the set that can take the most.
func (b *balance) receiver() int {
	best := -1
	for i := range b.shares {
		if !b.leaves(i) && (best < 0 || b.takes(i) > b.takes(best)) {
			best = i
		}
	}
	return best
}

// takes returns how much weight set i can be given.
func (b *balance) takes(i int) float64 {
	if b.excess[i] >= 0 {
		return -b.excess[i]
	}
	return slack*b.target[i] - b.excess[i]
}

// fits reports whether moving a weight brings two sets closer together, and neither far beyond its target.
func (b *balance) fits(weight uint64, from, to int) bool {
	w := float64(weight)
	return w <= b.takes(to) &&
		(b.leaves(from) || w <= b.excess[from]+slack*b.target[from] && w < b.excess[from]-b.excess[to])
}

// give makes set to the home of d, and of those descendants with the same home that follow.
func (b *balance) give(d *Dir, to int, follows func(*Dir) bool) {
	for _, c := range d.Children {
		if c.Home == d.Home && follows(c) {
			b.give(c, to, follows)
		}
	}
	b.excess[d.Home] -= float64(d.Own)
	b.excess[to] += float64(d.Own)
	d.Home, b.moved = to, true
}

// widen makes d wide, unless its files are so few and large that they would all stay, or overfill another set.
func (b *balance) widen(d *Dir) {
	parts := b.spread(d)
	if parts == nil || parts[d.Home] > d.Own-d.Own/100 {
		return
	}
	for i, part := range parts {
		beyond := float64(b.shares[i].Fixed+part) - (1+slack)*b.target[i]
		if i != d.Home && part > 0 && beyond > 0 && b.excess[i]+float64(part) >= b.excess[d.Home] {
			return
		}
	}
	b.excess[d.Home] -= float64(d.Own)
	for i, part := range parts {
		b.shares[i].Fixed += part
		b.excess[i] += float64(part)
	}
	d.Home, b.widened = Wide, true
}
