package placement

import (
	"cmp"
	"maps"
	"slices"
	"strconv"

	"github.com/gofs/gofs/protocol/mgmt"
)

// A repair needs room for a whole brick, on a node that has no other brick of its set. So free space alone does not say
// whether a disk could be rebuilt. Three servers with two disks of 4 GiB each hold a volume of 6 GiB in sets of 4 and 2
// GiB. A quarter of the pool is free, but the 4 GiB of a dead disk fit nowhere.

// A Set is a replica set or a dispersed one, as far as repairs care.
type Set struct {
	Rule   mgmt.Placement
	Places []*mgmt.Device // for a brick that is on no device, only its node, zone, filesystem and name
	Sizes  []uint64       // bytes
}

// A Domain names what fails together with a device.
type Domain func(*mgmt.Device) string

// DiskOf is the Domain of a disk. Several devices and named bricks may share one.
func DiskOf(d *mgmt.Device) string {
	if d.Filesystem == 0 {
		return d.NodeID + d.Path
	}
	return d.NodeID + strconv.FormatUint(d.Filesystem, 10)
}

// ServerOf is the Domain of a node.
func ServerOf(d *mgmt.Device) string { return nodeOf(d) }

// Unspared returns one place for each domain whose bricks could not all be rebuilt if it alone failed.
func Unspared(devices []mgmt.Device, sets []Set, of Domain) (places []*mgmt.Device) {
	lost := map[string][]member{}
	for _, set := range sets {
		for i, d := range set.Places {
			lost[of(d)] = append(lost[of(d)], member{set, i})
		}
	}
	domains, rest := make([]string, len(devices)), make([]mgmt.Device, 0, len(devices))
	for i := range devices {
		domains[i] = of(&devices[i])
	}
	for _, domain := range slices.Sorted(maps.Keys(lost)) {
		rest = rest[:0]
		for i := range devices {
			if domains[i] != domain {
				rest = append(rest, devices[i])
			}
		}
		if bricks := lost[domain]; !rebuild(rest, bricks) {
			places = append(places, bricks[0].Places[bricks[0].i])
		}
	}
	return places
}

// A member is brick i of a set.
type member struct {
	Set
	i int
}

// rebuild takes the space for replacements of bricks from devices, and reports whether there is enough.
func rebuild(devices []mgmt.Device, bricks []member) bool {
	slices.SortStableFunc(bricks, func(a, b member) int { return cmp.Compare(b.Sizes[b.i], a.Sizes[a.i]) })
	for _, b := range bricks {
		d, err := Replace(devices, Replacement{Rule: b.Rule, Position: b.i, Size: b.Sizes[b.i],
			Others: slices.Delete(slices.Clone(b.Places), b.i, b.i+1)})
		if err != nil {
			return false
		}
		d.Free -= b.Sizes[b.i]
	}
	return true
}

// Max looks at maxSteps sizes, down to 1/maxSacrifice of what fits. A small spare disk must not decide the size.
const maxSteps, maxSacrifice = 100, 4

// leastMax is the least that Max gives a new volume: the size whose arbiter has LeastSize. Whoever asks a full pool for
// all its space should hear that it is full, and not get the crumbs that rounding has left.
const leastMax = ArbiterShare * LeastSize

// A Layout returns the bricks with which a volume has size bytes, or an error if they do not fit.
type Layout func(size uint64) ([]Brick, error)

// Max returns the largest size for a volume at which any one of its disks can be rebuilt, as can those of the other
// sets that can today. If there is none, it returns the largest that fits. The volume has bricks now, and cannot become
// smaller. All its bricks are on devices. A new volume gets at least leastMax, even if that does not fit.
func Max(devices []mgmt.Device, rule mgmt.Placement, bricks []Brick, layout Layout, others []Set) uint64 {
	least := max(SizeOf(rule, bricks), LeastSize)
	if len(bricks) == 0 {
		least = leastMax
	}
	most := least + largest(MostSize, func(more uint64) bool { _, err := layout(least + more); return err == nil })
	if rule.Replica == 1 && len(others) == 0 {
		return most
	}
	hopeless := map[string]bool{}
	for _, d := range Unspared(devices, others, DiskOf) {
		hopeless[DiskOf(d)] = true
	}
	leavesRoom := func(size uint64) bool {
		next, err := layout(size)
		if err != nil {
			return false
		}
		after := After(devices, bricks, next)
		own := setsOf(after, rule, next)
		isNew := func(d *mgmt.Device) bool { return !hopeless[DiskOf(d)] }
		return len(Unspared(after, own, DiskOf)) == 0 &&
			!slices.ContainsFunc(Unspared(after, slices.Concat(own, others), DiskOf), isNew)
	}
	for step := range uint64(maxSteps - maxSteps/maxSacrifice + 1) {
		size := max((most-most/maxSteps*step)/LeastSize*LeastSize, least)
		if leavesRoom(size) {
			return size
		} else if size == least {
			break
		}
	}
	return most
}

// setsOf returns the sets of a volume whose bricks are all on devices, unless it has no redundancy.
func setsOf(devices []mgmt.Device, rule mgmt.Placement, bricks []Brick) (sets []Set) {
	if rule.Replica == 1 {
		return nil
	}
	for set := range slices.Chunk(bricks, rule.Replica) {
		s := Set{Rule: rule}
		for _, b := range set {
			at := slices.IndexFunc(devices, func(d mgmt.Device) bool { return d.ID == b.Device })
			s.Places, s.Sizes = append(s.Places, &devices[at]), append(s.Sizes, b.Size)
		}
		sets = append(sets, s)
	}
	return sets
}

// After returns a copy of devices as they are once a volume has the bricks of to in place of those of from.
func After(devices []mgmt.Device, from, to []Brick) []mgmt.Device {
	had, has := map[string]uint64{}, map[string]uint64{}
	for _, b := range from {
		had[b.Device] += b.Size
	}
	for _, b := range to {
		has[b.Device] += b.Size
	}
	devices = slices.Clone(devices)
	for i := range devices {
		d := &devices[i]
		d.Promised = d.Promised + has[d.ID] - had[d.ID]
		d.Free = max(d.Free+had[d.ID], has[d.ID]) - has[d.ID]
	}
	return devices
}
