package placement

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/gofs/gofs/protocol/mgmt"
)

// devicesOf reads "ID ZONE GIB [KEY=VALUE], ...". The first letter of an ID is its node.
func devicesOf(text string) (out []mgmt.Device) {
	for one := range strings.SplitSeq(text, ",") {
		d, tag := mgmt.Device{State: mgmt.Enabled}, ""
		fmt.Sscan(one, &d.ID, &d.Zone, &d.Free, &tag)
		key, value, _ := strings.Cut(tag, "=")
		d.NodeID, d.Free, d.Tags = d.ID[:1], d.Free<<30, map[string]string{key: value}
		out = append(out, d)
	}
	return out
}

func TestPlace(t *testing.T) {
	type rule = mgmt.Placement
	for _, c := range []struct {
		devices string
		rule    rule
		want    string // for 4 GiB
	}{
		{"a x 5, b x 9, c x 7", rule{Replica: 2}, "b:4GiB c:4GiB"},
		{"a y 5, b x 9, c x 7", rule{Replica: 2}, "b:4GiB a:4GiB"},
		{"a1 x 9, a2 x 9, b x 4", rule{Replica: 2}, "a1:4GiB b:4GiB"},
		{"a1 x 3, a2 x 2, b x 9", rule{Replica: 2}, "b:3GiB a1:3GiB b:1GiB a2:1GiB"},
		{"a x 9 t=hdd, b x 5 t=ssd", rule{Replica: 1, Tags: []string{"t=ssd"}}, "b:4GiB"},
		{"a x 9 t=hdd, b x 5", rule{Replica: 1, Tags: []string{"t!=hdd"}}, "b:4GiB"},
		{"a x 9, b y 5", rule{Replica: 1, Zones: []string{"y"}}, "b:4GiB"},
		{"a x 1, b x 9, c x 9", rule{Replica: 3, Arbiter: 1}, "b:4GiB c:4GiB a:64MiB"},
		{"a x 9, b x 5 arbiter=disabled, c x 5 arbiter=disabled", rule{Replica: 3, Arbiter: 1}, "c:4GiB a:64MiB"},
		{"a x 9, b x 9 arbiter=required", rule{Replica: 2}, "the 'arbiter' tags"},
		{"a1 x 9, a2 x 9", rule{Replica: 2}, "needs 2 node(s)"},
		{"a x 9, b x 9", rule{Replica: 2, StrictZones: true}, "needs 2 zones"},
		{"a x 9, b x 3", rule{Replica: 2}, "free space for 3GiB"},
	} {
		bricks, err := Place(devicesOf(c.devices), c.rule, 4<<30)
		got := fmt.Sprint(err)
		for _, b := range bricks {
			got += " " + b.Device + ":" + mgmt.FormatSize(b.Size)
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%s, %+v: %s, want %s", c.devices, c.rule, got, c.want)
		}
	}
}

// TestPromises: what Capacity says can be placed, within the devices' space and with the copies apart.
func TestPromises(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		draw := func(least, most int) int { return rapid.IntRange(least, most).Draw(t, "n") }
		var all []string
		for i := range draw(1, 10) {
			node := draw(0, 5)
			all = append(all, fmt.Sprintf("%d.%d %d %d", node, i, node%3, draw(0, 50)))
		}
		devices := devicesOf(strings.Join(all, ","))
		rule := mgmt.Placement{Replica: draw(1, 3), StrictZones: draw(0, 1) == 1}
		rule.Arbiter = draw(0, rule.Replica/3)
		size, placed := Capacity(devices, rule)/uint64(draw(1, 3)), uint64(0)
		bricks, err := Place(devices, rule, size)
		for set := range slices.Chunk(bricks, rule.Replica) {
			var used []*mgmt.Device
			for _, b := range set {
				d := &devices[slices.IndexFunc(devices, func(d mgmt.Device) bool { return d.ID == b.Device })]
				if d.Free < b.Size {
					t.Fatalf("device %s is overfull: %v", d.ID, bricks)
				}
				d.Free, used = d.Free-b.Size, append(used, d)
			}
			if distinct(used, nodeOf) < len(set) || rule.StrictZones && distinct(used, zoneOf) < len(set) {
				t.Fatalf("copies are together: %v", set)
			}
			placed += set[0].Size
		}
		if err != nil || placed < size || placed >= size+LeastSize {
			t.Fatalf("%d of %d bytes: %v", placed, size, err)
		}
	})
}
