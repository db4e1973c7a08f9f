package placement

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/gofs/gofs/protocol/mgmt"
)

// serversWith gives each of n servers disks of these sizes in GiB.
func serversWith(n int, disks ...int) []mgmt.Device {
	var all []string
	for node := range n {
		for i, size := range disks {
			all = append(all, fmt.Sprintf("%c%d z %d", 'a'+node, i, size))
		}
	}
	return devicesOf(strings.Join(all, ","))
}

// allocated returns the devices after bricks were put on them. It fails if that breaks a rule of placement.
func allocated(t rapid.TB, devices []mgmt.Device, rule mgmt.Placement, bricks []Brick) []mgmt.Device {
	t.Helper()
	devices = slices.Clone(devices)
	for set := range slices.Chunk(bricks, rule.Replica) {
		var used []*mgmt.Device
		for i, b := range set {
			d := &devices[slices.IndexFunc(devices, func(d mgmt.Device) bool { return d.ID == b.Device })]
			if d.Free < b.Size || b.Size == 0 || i < rule.Replica-rule.Arbiter && b.Size != set[0].Size {
				t.Fatalf("brick %v has a wrong size: %v", b, bricks)
			}
			d.Free, used = d.Free-b.Size, append(used, d)
		}
		if distinct(used, nodeOf) < len(set) || rule.StrictZones && distinct(used, zoneOf) < len(set) {
			t.Fatalf("copies are together: %v", set)
		}
	}
	return devices
}

var (
	replica3  = mgmt.Placement{Replica: 3}
	arbiter   = mgmt.Placement{Replica: 3, Arbiter: 1}
	dispersed = mgmt.Placement{Replica: 3, Redundancy: 1}
)

// One volume can use 90 % of what the redundancy allows, if it is created so and if it has filled three servers before.
func TestOneVolumeFillsThePool(t *testing.T) {
	for _, c := range []struct {
		name    string
		devices []mgmt.Device
		rule    mgmt.Placement
		allowed float64 // GiB
		sets    int     // new ones at most, for 90 % of that
	}{
		{"4 equal servers, replica 3", serversWith(4, 100), replica3, 400.0 / 3, 4},
		{"4 equal servers, arbiter", serversWith(4, 100), arbiter, 400 / (2 + 1.0/64), 2},
		{"4 equal servers, 2+1", serversWith(4, 100), dispersed, 400.0 / 3 * 2, 4},
		{"5 equal servers, replica 3", serversWith(5, 100), replica3, 500.0 / 3, 4},
		{"servers of 1, 2, 4 and 4, replica 3", devicesOf("a z 100, b z 200, c z 400, d z 400"), replica3, 300, 2},
		{"servers of 1, 2 and 4, arbiter", devicesOf("a z 100, b z 200, c z 400"), arbiter, 300, 2},
		{"disks of 1, 2 and 4, replica 3", serversWith(4, 100, 200, 400), replica3, 2800.0 / 3, 7},
		{"disks of 1, 2 and 4, arbiter", serversWith(4, 100, 200, 400), arbiter, 2800 / (2 + 1.0/64), 6},
		{"disks of 1, 2 and 4, 2+1", serversWith(4, 100, 200, 400), dispersed, 2800.0 / 3 * 2, 7},
	} {
		three := slices.DeleteFunc(slices.Clone(c.devices), func(d mgmt.Device) bool { return d.NodeID > "c" })
		old, _ := Place(three, c.rule, min(Capacity(three, c.rule), uint64(c.allowed*0.8*(1<<30))))
		for _, had := range [][]Brick{nil, old} {
			free, size := allocated(t, c.devices, c.rule, had), uint64(c.allowed*0.9*(1<<30))
			bricks, err := Reshape(free, c.rule, had, size)
			allocated(t, c.devices, c.rule, bricks)
			_, most := pack(free, c.rule, had, MostSize)
			sets := len(bricks) / c.rule.Replica
			t.Logf("%s, from %d sets: 90 %% in %d sets, %.1f %% at most", c.name, len(had)/c.rule.Replica, sets,
				100*float64(most)/(1<<30)/c.allowed)
			if err != nil || SizeOf(c.rule, bricks) < size || sets-len(had)/c.rule.Replica > c.sets {
				t.Errorf("%s: %v, %v", c.name, bricks, err)
			}
		}
	}
}

// split takes steps as the pool does, with a rebalance that fills all sets alike, but none beyond 90 %. It returns the
// number of steps, or 0 if it gets stuck.
func split(t rapid.TB, devices []mgmt.Device, rule mgmt.Placement, bricks, target []Brick, full float64) (steps int) {
	data := full * float64(SizeOf(rule, bricks))
	used := make([]uint64, len(target))
	for i, b := range bricks {
		used[i] = uint64(full * float64(b.Size))
	}
	for ; SizeOf(rule, bricks) < SizeOf(rule, target); steps++ {
		next, err := Step(allocated(t, devices, rule, bricks), rule, bricks, used, target)
		if err != nil {
			t.Fatal(err)
		} else if next == nil {
			return 0
		}
		allocated(t, devices, rule, next)
		if SizeOf(rule, next) <= SizeOf(rule, bricks) {
			t.Fatalf("%v is no larger than %v", next, bricks)
		}
		fill, grownSize, grownData := min(data/float64(SizeOf(rule, next)), 0.9), 0.0, 0.0
		for i, b := range next {
			if i < len(bricks) && b.Size < bricks[i].Size && b.Size < used[i]+b.Size/100 {
				t.Fatalf("brick %d holds %d bytes, and shrinks to %d", i, used[i], b.Size)
			}
			if grows := i >= len(bricks) || b.Size > bricks[i].Size; grows {
				used[i] = max(uint64(fill*float64(b.Size)), used[i])
				if i%rule.Replica == 0 {
					grownSize += float64(b.Size * dataBricks(rule))
					grownData += float64(used[i] * dataBricks(rule))
				}
			}
		}
		otherSize := float64(SizeOf(rule, next)) - grownSize
		for i := range bricks {
			if next[i].Size <= bricks[i].Size {
				used[i] = uint64(max(data-grownData, 0) / otherSize * float64(next[i].Size))
			}
		}
		bricks = next
	}
	if SizeOf(rule, bricks) > SizeOf(rule, target)+100 {
		t.Fatalf("%v is larger than %v", bricks, target)
	}
	return steps
}

func TestNearlyFullVolumeIsSplit(t *testing.T) {
	for _, rule := range []mgmt.Placement{replica3, dispersed} {
		devices := serversWith(4, 100)
		bricks, _ := Place(devices[:3], rule, dataBricks(rule)*100<<30)
		target, _ := Reshape(allocated(t, devices, rule, bricks), rule, bricks, dataBricks(rule)*130<<30)
		for _, full := range []float64{0, 0.5, 0.9, 0.95, 0.98} {
			steps := split(t, devices, rule, bricks, target, full)
			if t.Logf("%+v, %.0f %% full: %d steps", rule, 100*full, steps); steps == 0 || steps > 20 {
				t.Fail()
			}
		}
		if split(t, devices, rule, bricks, target, 1) != 0 {
			t.Error("a full volume has given up space")
		}
	}
}

// Whatever the pool, a volume reaches what a refusal says is possible, and no step on the way breaks a rule.
func TestSplitKeepsTheRules(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		draw := func(least, most int) int { return rapid.IntRange(least, most).Draw(t, "n") }
		var all []string
		for i := range draw(4, 10) {
			node := i % draw(4, 6)
			all = append(all, fmt.Sprintf("%d.%d %d %d", node, i, node%4, draw(1, 50)))
		}
		devices := devicesOf(strings.Join(all, ","))
		rule := rapid.SampledFrom([]mgmt.Placement{{Replica: 2}, replica3, arbiter, dispersed}).Draw(t, "rule")
		rule.StrictZones = draw(0, 1) == 1
		first := devices[:draw(3, len(devices))]
		bricks, _ := Place(first, rule, Capacity(first, rule)/uint64(draw(1, 2)))
		free, has := allocated(t, devices, rule, bricks), SizeOf(rule, bricks)
		_, most := pack(free, rule, bricks, MostSize)
		if most < has+has/10 {
			return
		}
		size := has + (most-has)/uint64(draw(1, 3))
		target, err := Reshape(free, rule, bricks, size)
		if got := SizeOf(rule, target); err != nil || got < size || got >= size+LeastSize+1 {
			t.Fatalf("%d of %d bytes: %v", got, size, err)
		}
		if split(t, devices, rule, bricks, target, float64(draw(0, 70))/100) == 0 {
			t.Fatalf("stuck between %v and %v", bricks, target)
		}
	})
}

// Each look at the pool's health asks for the capacity.
func BenchmarkCapacityOfFullPool(b *testing.B) {
	devices := make([]mgmt.Device, 3600)
	for i := range devices {
		devices[i] = mgmt.Device{ID: fmt.Sprint(i), NodeID: fmt.Sprint(i / 12), State: mgmt.Enabled}
		if i%50 == 0 {
			devices[i].Free = uint64(i+3600) << 20
		}
	}
	for b.Loop() {
		Capacity(devices, replica3)
	}
}

// The store would refuse the new bricks for as long as the device is being drained, so waiting cannot help.
func TestSplitGivesUpOnDrainedDevice(t *testing.T) {
	devices, rule := devicesOf("a z 0, b z 0, c z 0, d z 100"), mgmt.Placement{Replica: 3}
	bricks := []Brick{{"a", 100 << 30}, {"b", 100 << 30}, {"c", 100 << 30}}
	target, err := Reshape(devices, rule, bricks, 130<<30)
	if err != nil {
		t.Fatal(err)
	}
	devices[3].State = mgmt.Emptying
	if _, err := Step(devices, rule, bricks, make([]uint64, 3), target); mgmt.ErrorCode(err) != mgmt.CodeNoSpace {
		t.Errorf("the step onto a device that is being drained: %v", err)
	}
}
