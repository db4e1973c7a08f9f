package volumes

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/store"
)

// TestClientsAreWaitedForEachTime removes bricks twice. The first time the leader's look at jobs comes late: the bricks
// have gone already. The second time clients are waited for as long as the first time.
func TestClientsAreWaitedForEachTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g goings
		v := &store.Volume{Name: "v", ID: "1", Graph: 5}
		if g.overdue(v) {
			t.Error("overdue at once")
		}
		time.Sleep(goingFor + time.Second)
		if !g.overdue(v) {
			t.Error("never overdue")
		}
		v.Graph++
		if g.overdue(v) {
			t.Error("overdue at once, the second time")
		}
	})
}

// What is to be moved has to fit on the bricks that stay. A brick is written as node/device used+free/total; the total
// counts only for what is kept free.
func TestSpaceForDrain(t *testing.T) {
	for _, c := range []struct {
		name             string
		replica, arbiter int
		bricks           string
		leaving          []int
		size, room       uint64
	}{
		{"one of three", 1, 0, "a/1 5+1, b/1 2+4, c/1 1+3", []int{0}, 5, 7},
		{"two on one disk", 1, 0, "a/1 5+1, b/1 2+4, b/1 2+4", []int{0}, 5, 4},
		{"it shares the disk of one that stays", 1, 0, "a/1 5+1, a/1 5+1", []int{0}, 0, 1},
		{"the same device elsewhere", 1, 0, "a/1 5+1, b/1 5+1", []int{0}, 5, 1},
		{"a set has its smallest brick's room", 2, 0, "a/1 5+1, b/1 4+2, c/1 1+9, d/1 1+3", []int{0, 1}, 5, 3},
		{"a part of each disk stays free", 1, 0, "a/1 5+1, b/1 2+60/100, c/1 1+5/100", []int{0}, 5, 50},
		{"arbiters have none", 3, 1, "a/1 5+1, b/1 5+1, c/1 9+0, a/2 1+7, b/2 1+8, c/2 9+0", []int{0, 1, 2}, 5, 7},
		{"it shares the disk of an arbiter", 3, 1, "a/1 5+1, b/1 5+9, c/1 1+2, b/1 5+9, c/1 1+2, a/1 5+1",
			[]int{0, 1, 2}, 5, 2},
	} {
		v := &store.Volume{Replica: c.replica, Arbiter: c.arbiter}
		disks, used := map[string]*mgmt.Disk{}, map[string]uint64{}
		for i, text := range strings.Split(c.bricks, ", ") {
			place, amounts, _ := strings.Cut(text, " ")
			node, device, _ := strings.Cut(place, "/")
			id, d := fmt.Sprint(i), &mgmt.Disk{Device: device}
			var n uint64
			if k, err := fmt.Sscanf(amounts, "%d+%d/%d", &n, &d.Free, &d.Total); k < 2 {
				t.Fatal(err)
			}
			v.Bricks = append(v.Bricks, store.Brick{Node: node, Path: "/" + id, ID: id})
			disks[id], used[id] = d, n
		}
		var leaving []string
		for i, b := range v.Bricks {
			if slices.Contains(c.leaving, i) {
				leaving = append(leaving, b.ID)
			}
		}
		if size, room := sizeOf(v, disks, leaving, used), spaceFor(v, disks, leaving); size != c.size ||
			room != c.room {
			t.Errorf("%s: %d are to be moved, and %d are free; want %d and %d", c.name, size, room, c.size, c.room)
		}
	}
}
