// Package placement chooses the devices for the bricks of a volume. Everything here is a pure function.
//
// No two bricks of a replica set are on one node. They are in different zones where that is possible, and there on the
// devices that end up with the smallest share allocated, so that large and small ones fill up together. A volume is one
// set if one is large enough. Else each set is as large as it can be, unless that would strand space which is needed
// (packing.go).
package placement

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/gofs/gofs/protocol/mgmt"
)

const (
	// LeastSize is the size of the smallest volume, and of the smallest replica set, in bytes.
	LeastSize = 1 << 20
	// MostSize keeps sums of sizes from overflowing.
	MostSize = 1 << 56
	// mostSets is how many replica sets one command makes at most.
	mostSets = 32
	// ArbiterShare is how much smaller an arbiter is than a copy: it needs 1 KiB for a file of 64 KiB.
	ArbiterShare = 64
	// arbiterTag says which bricks a device takes: "required" only arbiters, "disabled" only copies.
	arbiterTag = "arbiter"
)

// A Brick is space on a device.
type Brick struct {
	Device string // its ID; "": the brick was named by hand
	Size   uint64 // bytes
}

// A plan hands out the space of devices.
type plan struct {
	mgmt.Placement
	all    map[string]*mgmt.Device // by ID; copies, whose Free shrinks
	usable []*mgmt.Device          // those that may get new bricks
}

func newPlan(devices []mgmt.Device, rule mgmt.Placement) *plan {
	p := &plan{Placement: rule, all: map[string]*mgmt.Device{}}
	for _, d := range devices {
		if p.all[d.ID] = &d; online(&d) && p.matches(&d) {
			p.usable = append(p.usable, &d)
		}
	}
	return p
}

func online(d *mgmt.Device) bool { return d.State == mgmt.Enabled && d.Problem == "" }

// matches tells whether a device has the tags and the zone that are asked for.
func (p *plan) matches(d *mgmt.Device) bool {
	for _, condition := range p.Tags {
		key, want, valued := strings.Cut(condition, "=")
		key, not := strings.CutSuffix(key, "!")
		if value, has := d.Tags[key]; (has && (!valued || value == want)) == not {
			return false
		}
	}
	return len(p.Zones) == 0 || slices.Contains(p.Zones, d.Zone)
}

// Place returns bricks for size bytes, set by set. rule.Replica is 1 or more. The error has code mgmt.CodeNoSpace.
func Place(devices []mgmt.Device, rule mgmt.Placement, size uint64) ([]Brick, error) {
	if _, added, err := Grow(devices, rule, nil, size); err == nil {
		return added, nil
	}
	return Reshape(devices, rule, nil, size)
}

// Capacity is the largest size that Place finds space for.
func Capacity(devices []mgmt.Device, rule mgmt.Placement) uint64 {
	bricks, placed := newPlan(devices, rule).addSets(MostSize)
	if len(bricks) == mostSets*rule.Replica { // it is not space that is lacking
		return placed
	}
	_, packed := pack(devices, rule, nil, MostSize)
	return max(placed, packed)
}

// Grow finds space for more bytes: gains are what each of bricks gets on its device, added are new sets for the rest.
// A rest under LeastSize is rounded up. The error has code mgmt.CodeNoSpace.
func Grow(
	devices []mgmt.Device, rule mgmt.Placement, bricks []Brick, more uint64) (gains []uint64, added []Brick, _ error) {

	p := newPlan(devices, rule)
	gains, added, found := p.grow(bricks, more)
	if found < more {
		return nil, nil, p.noSpace(more, found)
	}
	return gains, added, nil
}

// grow is Grow, but takes as much as there is if more does not fit.
func (p *plan) grow(bricks []Brick, more uint64) (gains []uint64, added []Brick, found uint64) {
	left := more
	for set := range slices.Chunk(bricks, p.Replica) {
		gain := largest(left, func(n uint64) bool { return p.canGain(set, n) })
		for i, b := range set {
			gains = append(gains, p.share(i, gain))
			if d := p.all[b.Device]; d != nil {
				d.Free -= p.share(i, gain)
			}
		}
		left -= gain
	}
	added, placed := p.addSets(left)
	return gains, added, more - left + placed
}

// A Replacement is a brick that is wanted in place of another.
type Replacement struct {
	Rule     mgmt.Placement
	Others   []*mgmt.Device  // the node and zone of each other brick of the set
	Position int             // in the set
	Size     uint64          // bytes
	Avoid    map[string]bool // IDs of devices that are chosen only if no other will do
}

// Replace returns the element of devices that is to hold a replacement. The error has code mgmt.CodeNoSpace.
func Replace(devices []mgmt.Device, q Replacement) (*mgmt.Device, error) {
	p := &plan{Placement: q.Rule, usable: make([]*mgmt.Device, 0, len(devices))}
	for _, avoided := range []bool{false, true} {
		p.usable = p.usable[:0]
		for i := range devices {
			if d := &devices[i]; d.Free >= q.Size && online(d) && q.Avoid[d.ID] == avoided && p.matches(d) {
				p.usable = append(p.usable, d)
			}
		}
		if d := p.next(q.Others, q.Position, q.Size); d != nil {
			return d, nil
		}
	}
	return nil, noSpace("no enabled device that is separate from the other replicas has %s free; add one",
		mgmt.FormatSize(q.Size))
}

// largest returns the largest n up to most that fits, or 0. What is smaller than a number that fits must fit too.
func largest(most uint64, fits func(n uint64) bool) uint64 {
	if fits(most) {
		return most
	}
	low := uint64(0)
	for high := most; high-low > 1; {
		if middle := low + (high-low)/2; fits(middle) {
			low = middle
		} else {
			high = middle
		}
	}
	return low
}

func (p *plan) isArbiter(i int) bool { return i >= p.Replica-p.Arbiter }

// share is the size of brick i of a set that holds size bytes.
func (p *plan) share(i int, size uint64) uint64 {
	if data := uint64(p.Replica - p.Redundancy); p.Redundancy > 0 {
		return (size + data - 1) / data
	}
	if p.isArbiter(i) {
		return (size + ArbiterShare - 1) / ArbiterShare
	}
	return size
}

// canGain tells whether the devices of a set have space for n bytes more.
func (p *plan) canGain(set []Brick, n uint64) bool {
	for i, b := range set {
		if d := p.all[b.Device]; d != nil && d.Free < p.share(i, n) {
			return false
		}
	}
	return true
}

// addSets takes space for new sets until they hold size bytes, or there is no more.
func (p *plan) addSets(size uint64) (bricks []Brick, placed uint64) {
	for sets := 0; sets < mostSets && placed < size; sets++ {
		n := largest(max(size-placed, LeastSize), func(n uint64) bool { return p.set(n) != nil })
		if n < LeastSize {
			break
		}
		for i, d := range p.set(n) {
			d.Free -= p.share(i, n)
			bricks = append(bricks, Brick{d.ID, p.share(i, n)})
		}
		placed += n
	}
	return bricks, placed
}

// set chooses the devices of a set that holds size bytes; nil: there are none.
func (p *plan) set(size uint64) (best []*mgmt.Device) {
	if p.Arbiter == 0 {
		return p.withCopies(nil, size)
	}
	// Copies that chose first could take the only node that is fit for the arbiter. So each such device is tried.
	last := p.Replica - 1
	for _, d := range p.usable {
		if !p.takes(d, last, p.share(last, size)) {
			continue
		}
		if set := p.withCopies([]*mgmt.Device{d}, size); set != nil && (best == nil || better(set, best)) {
			best = set
		}
	}
	return best
}

// better compares two sets with an arbiter: more zones, a device meant for arbiters, more space for the copies.
func better(a, b []*mgmt.Device) bool {
	rank := func(set []*mgmt.Device) []uint64 {
		arbiter, meant := set[len(set)-1], uint64(0)
		if arbiter.Tags[arbiterTag] == "required" {
			meant = 1
		}
		return []uint64{uint64(distinct(set, zoneOf)), meant, set[0].Free + set[1].Free, arbiter.Free}
	}
	return slices.Compare(rank(a), rank(b)) > 0
}

// withCopies puts the devices for the copies in front of set; nil: there are too few.
func (p *plan) withCopies(set []*mgmt.Device, size uint64) []*mgmt.Device {
	for i := range p.Replica - p.Arbiter {
		d := p.next(set, i, p.share(i, size))
		if d == nil {
			return nil
		}
		set = slices.Insert(set, i, d)
	}
	return set
}

// takes tells whether a device can hold brick i of a set.
func (p *plan) takes(d *mgmt.Device, i int, size uint64) bool {
	if p.isArbiter(i) {
		return d.Free >= size && d.Tags[arbiterTag] != "disabled"
	}
	return d.Free >= size && d.Tags[arbiterTag] != "required"
}

// next returns the best device for brick i beside the others of its set, or nil.
func (p *plan) next(others []*mgmt.Device, i int, size uint64) (best *mgmt.Device) {
	fewest := 0
	for _, d := range p.usable {
		inZone, ok := p.suits(d, others, i, size)
		if ok && (best == nil || cmp.Or(cmp.Compare(inZone, fewest), cmp.Compare(left(best, size), left(d, size)),
			cmp.Compare(best.Free, d.Free)) < 0) {
			best, fewest = d, inZone
		}
	}
	return best
}

// left is the share of a device that is free once it has a brick of this size.
func left(d *mgmt.Device, size uint64) float64 {
	return float64(d.Free-size) / float64(max(d.Size, d.Free, 1))
}

// suits tells whether a device can hold brick i beside the others of its set, and how many of them are in its zone.
func (p *plan) suits(d *mgmt.Device, others []*mgmt.Device, i int, size uint64) (inZone int, ok bool) {
	onNode := false
	for _, o := range others {
		if onNode = onNode || o.NodeID == d.NodeID; o.Zone == d.Zone {
			inZone++
		}
	}
	return inZone, !onNode && !(p.StrictZones && inZone > 0) && p.takes(d, i, size)
}

// IsNoWorse tells whether a brick may move from one device to another without getting closer to the rest of its set.
func IsNoWorse(to, from *mgmt.Device, q Replacement) bool {
	p := &plan{Placement: q.Rule}
	was, _ := p.suits(from, q.Others, q.Position, 0)
	inZone, ok := p.suits(to, q.Others, q.Position, q.Size)
	return ok && inZone <= was && online(to) && p.matches(to)
}

func zoneOf(d *mgmt.Device) string { return d.Zone }
func nodeOf(d *mgmt.Device) string { return d.NodeID }

func distinct(devices []*mgmt.Device, key func(*mgmt.Device) string) int {
	seen := map[string]bool{}
	for _, d := range devices {
		seen[key(d)] = true
	}
	return len(seen)
}

// noSpace says why only found bytes of wanted have space.
func (p *plan) noSpace(wanted, found uint64) error {
	var up []*mgmt.Device
	for _, d := range p.all {
		if online(d) {
			up = append(up, d)
		}
	}
	switch {
	case len(p.all) == 0:
		return noSpace("the pool has no devices; add some with 'gofs device add'")
	case distinct(up, nodeOf) < p.Replica:
		return noSpace("the volume needs %d node(s) with a device that is enabled and online, the pool has %d; see "+
			"'gofs device list'", p.Replica, distinct(up, nodeOf))
	case distinct(p.usable, nodeOf) < p.Replica:
		return noSpace("the volume needs %d node(s) with a device that matches %s, the pool has %d; see 'gofs device "+
			"list'", p.Replica, strings.Join(slices.Concat(p.Tags, p.Zones), ", "), distinct(p.usable, nodeOf))
	case p.StrictZones && distinct(p.usable, zoneOf) < p.Replica:
		return noSpace("the volume needs %d zones, the pool has %d; assign zones to nodes with 'gofs peer label'",
			p.Replica, distinct(p.usable, zoneOf))
	case p.set(0) == nil:
		return noSpace(
			"the 'arbiter' tags leave too few nodes for the data bricks or the arbiter; see 'gofs device list'")
	}
	return noSpace("%s are to be added, but the devices only have free space for %s; add devices or delete volumes",
		mgmt.FormatSize(wanted), mgmt.FormatSize(found))
}

func noSpace(format string, a ...any) error {
	return &mgmt.Error{Code: mgmt.CodeNoSpace, Message: "No space: " + fmt.Sprintf(format, a...)}
}
