package placement

import (
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/gofs/gofs/protocol/mgmt"
)

// disksOf is devicesOf for empty devices that are each a disk of their own.
func disksOf(text string) []mgmt.Device {
	devices := devicesOf(text)
	for i := range devices {
		devices[i].Path, devices[i].Size = devices[i].ID, devices[i].Free
	}
	return devices
}

const twoDisksEach = "a1 x 4, a2 x 4, b1 x 4, b2 x 4, c1 x 4, c2 x 4"

func TestUnspared(t *testing.T) {
	for _, c := range []struct {
		devices        string
		gib            uint64
		disks, servers string
	}{
		{twoDisksEach, 6, "a1 a2 b1 b2 c1 c2", "a b c"},
		{twoDisksEach, 4, "", "a b c"},
		{"a x 4, b x 4, c x 4", 1, "a b c", "a b c"},
		{"a1 x 4, a2 x 4, b x 4, c x 4", 1, "b c", "a b c"},
		{"a x 4, b x 4, c x 4, d x 4", 4, "", ""},
		{"a x 4, b x 4, c x 4, d x 1", 2, "a b c", "a b c"},
	} {
		devices, rule := disksOf(c.devices), mgmt.Placement{Replica: 3}
		bricks, err := Place(devices, rule, c.gib<<30)
		if err != nil {
			t.Fatal(err)
		}
		devices = After(devices, nil, bricks)
		var disks, servers []string
		for _, d := range Unspared(devices, setsOf(devices, rule, bricks), DiskOf) {
			disks = append(disks, d.ID)
		}
		for _, d := range Unspared(devices, setsOf(devices, rule, bricks), ServerOf) {
			servers = append(servers, d.NodeID)
		}
		if strings.Join(disks, " ") != c.disks || strings.Join(servers, " ") != c.servers {
			t.Errorf("%+v: no room for the disks %v and the servers %v", c, disks, servers)
		}
	}
}

// Two directories on one disk fail together.
func TestSpareOnSameDisk(t *testing.T) {
	devices, rule := disksOf("a1 x 4, a2 x 4, b1 x 4, b2 x 4"), mgmt.Placement{Replica: 2}
	devices[0].Filesystem, devices[1].Filesystem = 7, 7
	sets := setsOf(devices, rule, []Brick{{"a1", 1 << 30}, {"b1", 1 << 30}})
	if got := Unspared(devices, sets, DiskOf); len(got) != 1 || got[0].ID != "a1" {
		t.Errorf("got %v", got)
	}
}

func TestMax(t *testing.T) {
	three := mgmt.Placement{Replica: 3}
	for _, c := range []struct {
		devices     string
		rule        mgmt.Placement
		least, most float64 // GiB
	}{
		{twoDisksEach, three, 3.9, 4},
		{twoDisksEach, mgmt.Placement{Replica: 3, Redundancy: 1}, 7.8, 8},
		{twoDisksEach, mgmt.Placement{Replica: 1}, 24, 24},
		{"a x 100, b x 100, c x 100, d x 100", three, 98, 100},
		{"a x 4, b x 4, c x 4", three, 4, 4}, // no size leaves room
		{"a1 x 100, a2 x 2, b1 x 100, b2 x 2, c1 x 100, c2 x 2", three, 102, 102},
		{"a1 x 4, a2 x 4, a3 x 4, b1 x 4, b2 x 4, b3 x 4, c1 x 4, c2 x 4, c3 x 4", three, 7.8, 8},
	} {
		devices := disksOf(c.devices)
		layout := func(size uint64) ([]Brick, error) { return Place(devices, c.rule, size) }
		if got := float64(Max(devices, c.rule, nil, layout, nil)) / (1 << 30); got < c.least || got > c.most {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}

// A new volume must not take the room that an old one needs for its repair.
func TestMaxKeepsTheRoomOfOthers(t *testing.T) {
	devices, rule := disksOf(twoDisksEach), mgmt.Placement{Replica: 3}
	old, _ := Place(devices, rule, 2<<30)
	devices = After(devices, nil, old)
	layout := func(size uint64) ([]Brick, error) { return Place(devices, rule, size) }
	size := Max(devices, rule, nil, layout, setsOf(devices, rule, old))
	added, _ := layout(size)
	devices = After(devices, nil, added)
	if stuck := Unspared(devices, setsOf(devices, rule, append(old, added...)), DiskOf); size < 1<<30 || stuck != nil {
		t.Errorf("with %s, there is no room for %v", mgmt.FormatSize(size), stuck)
	}
}

// Sets gain alike, also where they share disks, and never more than those have.
func TestSpread(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		devices := disksOf("a1 x 4, a2 x 9, b1 x 4, b2 x 9, c x 20")
		rules := []mgmt.Placement{{Replica: 3}, {Replica: 3, Arbiter: 1}, {Replica: 3, Redundancy: 1}}
		rule := rapid.SampledFrom(rules).Draw(t, "rule")
		used := rapid.SliceOfN(rapid.Uint64Max(1<<30), 9, 9).Draw(t, "used")
		var least []Brick
		for i, size := range Least(rule, used) {
			if size <= used[i] && i%3 < 3-rule.Arbiter {
				t.Fatalf("brick %d holds %d, and gets %d", i, used[i], size)
			}
			least = append(least, Brick{strings.Fields("a1 b1 c a1 b1 c a2 b2 c")[i], size})
		}
		size := SizeOf(rule, least) + rapid.Uint64Max(40<<30).Draw(t, "more")
		bricks := Spread(After(devices, nil, least), rule, least, size)
		for _, d := range After(devices, nil, bricks) {
			if d.Promised > d.Size {
				t.Fatalf("%s is overcommitted: %v", d.ID, bricks)
			}
		}
		got, all := SizeOf(rule, bricks), 13<<30*dataBricks(rule)
		if got > size+dataBricks(rule)*3 || got < min(size, all-6*LeastSize) {
			t.Fatalf("got %d of %d", got, size)
		}
		if a, b := bricks[0].Size-least[0].Size, bricks[3].Size-least[3].Size; max(a, b)-min(a, b) > 2*LeastSize {
			t.Fatalf("two sets on the same disks gain %d and %d", a, b)
		}
	})
}
