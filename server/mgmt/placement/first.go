package placement

import (
	"slices"

	"github.com/gofs/gofs/protocol/mgmt"
)

// A volume whose bricks were named by hand has files on all its sets when it gets its first size. Grow would give all
// the new space to the first set, and the files on the others could not grow. So the sets gain equal amounts, for as
// long as their devices have space.

// Least returns the smallest sizes for bricks that hold so many bytes: a little more than the fullest of each set.
func Least(rule mgmt.Placement, used []uint64) (sizes []uint64) {
	p := &plan{Placement: rule}
	for set := range slices.Chunk(used, rule.Replica) {
		fullest := slices.Max(set[:rule.Replica-rule.Arbiter])
		holds := (fullest + fullest/100 + LeastSize) * dataBricks(rule)
		for i := range set {
			sizes = append(sizes, p.share(i, holds))
		}
	}
	return sizes
}

// Spread returns bricks enlarged evenly where they are, until the volume has size bytes or no set can grow.
func Spread(devices []mgmt.Device, rule mgmt.Placement, bricks []Brick, size uint64) []Brick {
	p := newPlan(devices, rule)
	bricks = slices.Clone(bricks)
	growing := slices.Collect(slices.Chunk(bricks, rule.Replica))
	for SizeOf(rule, bricks) < size {
		lacking := size - SizeOf(rule, bricks)
		growing = slices.DeleteFunc(growing, func(set []Brick) bool { return !p.canGain(set, min(lacking, LeastSize)) })
		if len(growing) == 0 {
			break
		}
		each := largest(lacking/uint64(len(growing)), func(n uint64) bool { return p.allCanGain(growing, n) })
		if each > 0 {
			p.gain(growing, each)
		} else { // a rest that cannot be divided
			p.gain(growing[:1], min(lacking, LeastSize))
		}
	}
	return bricks
}

// allCanGain is canGain for several sets, which may share devices.
func (p *plan) allCanGain(sets [][]Brick, n uint64) bool {
	needed := map[string]uint64{}
	for _, set := range sets {
		for i, b := range set {
			needed[b.Device] += p.share(i, n)
			if d := p.all[b.Device]; d != nil && d.Free < needed[b.Device] {
				return false
			}
		}
	}
	return true
}

// gain has each of some sets hold n bytes more.
func (p *plan) gain(sets [][]Brick, n uint64) {
	for _, set := range sets {
		for i := range set {
			set[i].Size += p.share(i, n)
			if d := p.all[set[i].Device]; d != nil {
				d.Free -= min(d.Free, p.share(i, n))
			}
		}
	}
}
