package placement

import (
	"math/bits"
	"slices"

	"github.com/gofs/gofs/protocol/mgmt"
)

// A volume with files cannot take the sizes that Reshape has chosen at once, since a set can give up only space that is
// free. So it goes there in steps, between which files move. In a step, all bricks that shrink go the same fraction of
// the way, and those that grow go at least as far. The bricks fit their devices at both ends of the way, so they do at
// each point between, and the volume only gets larger.

const (
	// wholeWay is the denominator of such a fraction.
	wholeWay = 1 << 60
	// A step has to enlarge the volume by this fraction to be worth a rebalance.
	leastStep = 500
	// A brick that shrinks keeps this fraction of its free space for applications.
	keptShare = 4
)

// Step returns the bricks that a volume can have next on its way to target, or nil if its sets are too full for that.
// The way ends when the volume is as large as target, even if some sets have shrunk less than planned. used is what
// each of bricks holds. The error says that the devices no longer have space for target.
func Step(devices []mgmt.Device, rule mgmt.Placement, bricks []Brick, used []uint64, target []Brick) ([]Brick, error) {
	w := newWay(devices, rule, bricks, target)
	if !w.fits(w.at(wholeWay, wholeWay)) {
		return nil, noSpace("the devices no longer have the space that the new sets need; see 'gofs device list'")
	}
	for _, b := range target[len(bricks):] {
		if d := w.all[b.Device]; d.State != mgmt.Enabled {
			return nil, noSpace("device %s:%s, which a new set needs, is %s; expand the volume again to use others",
				d.Host, d.Path, d.State)
		}
	}
	// Applications cannot use new sets until all clients know them, so the old ones keep more in that step.
	keep := uint64(keptShare)
	if len(target) > len(bricks) {
		keep /= 2
	}
	shrunk := w.shrinkable(used, keep)
	reaches := func(bricks []Brick) bool { return SizeOf(rule, bricks) >= SizeOf(rule, target) }
	grown := min(largest(wholeWay, func(k uint64) bool { return w.fits(w.at(shrunk, k)) }),
		largest(wholeWay, func(k uint64) bool { return !reaches(w.at(shrunk, k)) })+1)
	next, size := w.at(shrunk, grown), SizeOf(rule, bricks)
	if !w.fits(next) || SizeOf(rule, next) <= size+size/leastStep && !reaches(next) {
		return nil, nil
	}
	return next, nil
}

// StepBack returns bricks with which the sets that have shrunk since before regain most of the space that the others
// have not used, or nil. The volume gets smaller, but not smaller than it was before.
func StepBack(devices []mgmt.Device, rule mgmt.Placement, bricks []Brick, used []uint64, before []Brick) []Brick {
	w := newWay(devices, rule, bricks, slices.Concat(before, bricks[len(before):]))
	for i := len(before); i < len(bricks); i++ {
		w.to[i].Size = w.share(i%w.Replica, LeastSize)
	}
	shrunk := w.shrinkable(used, keptShare)
	next := w.at(shrunk, largest(wholeWay, func(k uint64) bool { return w.fits(w.at(shrunk, k)) }))
	if shrunk == 0 || !w.fits(next) || SizeOf(rule, next) < SizeOf(rule, before) {
		return nil
	}
	return next
}

// A way leads from the bricks of a volume to those that it is to have.
type way struct {
	*plan    // its devices have the space of the volume's bricks as Free
	from, to []Brick
}

func newWay(devices []mgmt.Device, rule mgmt.Placement, bricks, target []Brick) *way {
	w := &way{newPlan(devices, rule), bricks, slices.Clone(target)}
	for i, b := range bricks {
		w.to[i].Device = b.Device // it may have moved
		if d := w.all[b.Device]; d != nil {
			d.Free += b.Size
		}
	}
	return w
}

// at returns the bricks when those that shrink and those that grow have gone these fractions of the way.
func (w *way) at(shrunk, grown uint64) []Brick {
	out := slices.Clone(w.to)
	for i, b := range w.to {
		if i >= len(w.from) {
			out[i].Size = max(fraction(b.Size, grown), w.share(i%w.Replica, LeastSize))
		} else if was := w.from[i].Size; was < b.Size {
			out[i].Size = was + fraction(b.Size-was, grown)
		} else {
			out[i].Size = b.Size + fraction(was-b.Size, wholeWay-shrunk)
		}
	}
	return out
}

// shrinkable is how far the bricks that shrink can go, if each keeps 1/keep of its free space, and 1 % of its size.
func (w *way) shrinkable(used []uint64, keep uint64) uint64 {
	return largest(wholeWay, func(k uint64) bool {
		for i, b := range w.at(k, 0)[:len(w.from)] {
			was := w.from[i].Size
			if margin := max((was-min(was, used[i]))/keep, was/100); b.Size < was && b.Size < used[i]+margin {
				return false
			}
		}
		return true
	})
}

// fraction is n × k / wholeWay, without overflow.
func fraction(n, k uint64) uint64 {
	high, low := bits.Mul64(n, k)
	quotient, _ := bits.Div64(high, low, wholeWay)
	return quotient
}

// fits tells whether the devices have space for the volume with these bricks.
func (w *way) fits(bricks []Brick) bool {
	taken := map[string]uint64{}
	for _, b := range bricks {
		taken[b.Device] += b.Size
		if d := w.all[b.Device]; b.Device != "" && (d == nil || taken[d.ID] > d.Free) {
			return false
		}
	}
	return true
}
