package placement

import (
	"cmp"
	"slices"

	"github.com/gofs/gofs/protocol/mgmt"
)

// Sets that are each as large as possible can strand space: one set fills three of four equal servers, and the fourth
// is of no use alone. A packing looks ahead instead.
//
// A node holds at most one copy of anything. So n bytes fit in r copies exactly if the nodes' free space, each counted
// up to n, adds up to r × n (McNaughton, 1959). A packing makes each set as large as it can be while the rest still
// fits by this rule. For example, 130 GiB on four servers of 100 GiB become sets of 40, 30, 30 and 30 GiB.

// mostShrinking is the factor by which a set may become smaller.
const mostShrinking = 8

// A packing divides an amount among sets. All its sizes are those of one data brick, also for a dispersed volume.
type packing struct {
	*plan
	// forCopies is what data bricks may still take of each usable device, by ID. The rest is kept for arbiters.
	forCopies map[string]uint64
	sets      []*packedSet
	packed    uint64 // the sum of their sizes
	// aim is the amount for which the sets leave space. It may be more than is going to be packed.
	aim   uint64
	least uint64 // the smallest size of a new set
}

type packedSet struct {
	devices []*mgmt.Device // nil: its size cannot change
	size    uint64
	was     []Brick // nil: it is new
}

// Reshape returns the bricks with which a volume has size bytes: first those that it has, with new sizes that may be
// smaller, and then new sets. It is for volumes that Grow finds no space for. The error has code mgmt.CodeNoSpace.
func Reshape(devices []mgmt.Device, rule mgmt.Placement, bricks []Brick, size uint64) ([]Brick, error) {
	reshaped, found := pack(devices, rule, bricks, size)
	if found < size {
		p, has := newPlan(devices, rule), SizeOf(rule, bricks)
		_, _, grown := p.grow(bricks, MostSize)
		return nil, p.noSpace(size-has, max(found, has+grown)-has)
	}
	return reshaped, nil
}

// dataBricks is how many times more a set holds than one of its bricks.
func dataBricks(rule mgmt.Placement) uint64 {
	if rule.Redundancy == 0 {
		return 1
	}
	return uint64(rule.Replica - rule.Redundancy)
}

// SizeOf is the size of a volume with these bricks.
func SizeOf(rule mgmt.Placement, bricks []Brick) (size uint64) {
	for set := range slices.Chunk(bricks, rule.Replica) {
		size += set[0].Size * dataBricks(rule)
	}
	return size
}

// pack is Reshape, but returns as much as it can if size does not fit.
func pack(devices []mgmt.Device, rule mgmt.Placement, bricks []Brick, size uint64) (packed []Brick, found uint64) {
	each := (size + dataBricks(rule) - 1) / dataBricks(rule)
	// The lower aim takes fewer sets. The higher one is what Capacity has promised.
	for _, aim := range []uint64{each, MostSize} {
		p := newPacking(devices, rule, bricks)
		p.fill(each, aim)
		if packed = p.bricks(); p.packed >= each {
			break
		}
	}
	return packed, SizeOf(rule, packed)
}

// newPacking begins with the sets of bricks at their least sizes.
func newPacking(devices []mgmt.Device, rule mgmt.Placement, bricks []Brick) *packing {
	p := &packing{plan: newPlan(devices, rule), forCopies: map[string]uint64{}}
	p.least = p.share(0, LeastSize)
	p.Redundancy = 0 // from here on, the share of a data brick is the size itself
	for was := range slices.Chunk(bricks, p.Replica) {
		set := &packedSet{devices: p.resizable(was), was: was}
		for i, d := range set.devices {
			d.Free += was[i].Size
		}
		p.sets = append(p.sets, set)
	}
	p.usable = slices.DeleteFunc(p.usable, func(d *mgmt.Device) bool { return d.Free < p.share(p.Replica-1, p.least) })
	for _, d := range p.usable {
		if p.takes(d, 0, 0) {
			p.forCopies[d.ID] = d.Free - uint64(p.Arbiter)*d.Free/ArbiterShare
		}
	}
	for _, set := range p.sets {
		if size := set.was[0].Size; set.devices == nil {
			p.enlarge(set, size)
		} else {
			p.enlarge(set, max(size/mostShrinking, LeastSize))
		}
	}
	return p
}

// resizable returns the devices of a set, or nil unless all of them could get such a brick today.
func (p *packing) resizable(set []Brick) (devices []*mgmt.Device) {
	for i, b := range set {
		d := p.all[b.Device]
		if !slices.Contains(p.usable, d) || !p.takes(d, i, 0) || d.Promised > d.Size || set[0].Size < 2*LeastSize {
			return nil
		}
		devices = append(devices, d)
	}
	return devices
}

// fill packs up to size bytes. The old sets first get back what they had, so that few files have to move. The largest
// comes last and so shrinks most, which frees space in large pieces.
func (p *packing) fill(size, aim uint64) {
	p.aim = aim
	missing := func() uint64 { return size - min(size, p.packed) }
	old := slices.Clone(p.sets)
	slices.SortStableFunc(old, func(a, b *packedSet) int { return cmp.Compare(a.was[0].Size, b.was[0].Size) })
	for _, set := range old {
		p.enlargeUpTo(set, min(set.was[0].Size-set.size, missing()))
	}
	for _, set := range old {
		p.enlargeUpTo(set, missing())
	}
	for added := 0; added < mostSets && missing() > 0; added++ {
		rest := p.rest()
		n := largest(missing(), func(n uint64) bool { return p.fits(p.choose(n, rest), n, rest) })
		n = max(n, p.least)
		set := &packedSet{devices: p.choose(n, rest)}
		if set.devices == nil {
			return
		}
		p.sets = append(p.sets, set)
		p.enlarge(set, n)
	}
}

func (p *packing) enlargeUpTo(set *packedSet, most uint64) {
	rest := p.rest()
	p.enlarge(set, largest(most, func(n uint64) bool { return p.fits(set.devices, n, rest) }))
}

func (p *packing) enlarge(set *packedSet, n uint64) {
	set.size, p.packed = set.size+n, p.packed+n
	for i, d := range set.devices {
		if d.Free -= p.share(i, n); !p.isArbiter(i) {
			p.forCopies[d.ID] -= n
		}
	}
}

// room is what a data brick can take of a device.
func (p *packing) room(d *mgmt.Device) uint64 { return min(d.Free, p.forCopies[d.ID]) }

// domainOf names the failure domain of a device, in which a set has at most one brick.
func (p *packing) domainOf(d *mgmt.Device) string {
	if p.StrictZones {
		return d.Zone
	}
	return d.NodeID
}

// rooms adds up the room of the devices by failure domain.
func (p *packing) rooms() map[string]uint64 {
	rooms := map[string]uint64{}
	for _, d := range p.usable {
		rooms[p.domainOf(d)] += p.room(d)
	}
	return rooms
}

// holds tells whether failure domains with these rooms can hold all copies of n bytes.
func (p *packing) holds(rooms map[string]uint64, n uint64) bool {
	lacking := uint64(p.Replica-p.Arbiter) * n
	for _, room := range rooms {
		lacking -= min(lacking, room, n)
	}
	return lacking == 0
}

// rest is what is left of the aim, as far as it fits.
func (p *packing) rest() uint64 {
	rooms := p.rooms()
	return largest(p.aim-min(p.aim, p.packed), func(n uint64) bool { return p.holds(rooms, n) })
}

// fits tells whether a set on these devices can take n of rest bytes, and leave space for the others.
func (p *packing) fits(set []*mgmt.Device, n, rest uint64) bool {
	if set == nil || n > rest {
		return false
	}
	rooms := p.rooms()
	for i, d := range set {
		if d.Free < p.share(i, n) || !p.isArbiter(i) && p.room(d) < n {
			return false
		} else if !p.isArbiter(i) {
			rooms[p.domainOf(d)] -= n
		}
	}
	return p.holds(rooms, rest-n)
}

// choose returns the devices for a new set that takes n of rest bytes; nil: there are none. It prefers the failure
// domains whose space would otherwise be stranded, then other zones, and then the device that the brick fills best.
func (p *packing) choose(n, rest uint64) (set []*mgmt.Device) {
	rooms := p.rooms()
	stranded := func(d *mgmt.Device) uint64 {
		usable := min(rooms[p.domainOf(d)], rest)
		return usable - min(usable, rest-min(rest, n))
	}
	for i := range p.Replica {
		var best *mgmt.Device
		fewest := 0
		if p.isArbiter(i) {
			best = p.next(set, i, p.share(i, n))
		}
		for _, d := range p.usable {
			inZone, ok := p.suits(d, set, i, n)
			if ok && !p.isArbiter(i) && p.room(d) >= n && (best == nil || cmp.Or(
				cmp.Compare(stranded(best), stranded(d)), cmp.Compare(inZone, fewest),
				cmp.Compare(p.room(d), p.room(best))) < 0) {
				best, fewest = d, inZone
			}
		}
		if best == nil {
			return nil
		}
		set = append(set, best)
	}
	return set
}

// bricks lists the bricks of all sets. Those of a set that has not shrunk are at least as large as they were.
func (p *packing) bricks() (out []Brick) {
	for _, set := range p.sets {
		if set.devices == nil {
			out = append(out, set.was...)
		}
		for i, d := range set.devices {
			b := Brick{d.ID, p.share(i, set.size)}
			if set.was != nil && set.size >= set.was[0].Size {
				b.Size = max(b.Size, set.was[i].Size) // an arbiter's size is rounded up with each growth
			}
			out = append(out, b)
		}
	}
	return out
}
