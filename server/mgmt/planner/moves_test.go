package planner

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/placement"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/volfile/volgen"
)

const balanceDelay = 5 * time.Minute

// Each case begins with four servers of one device each, and a volume on the first three.
func TestPlanOfMoves(t *testing.T) {
	drain := func(w *world) { w.Devices["s1/0"].State = mgmt.Emptying }
	for name, story := range map[string]func(*world, *store.Volume){
		"a drain": func(w *world, _ *store.Volume) {
			drain(w)
			w.begin(w.expect(0, "ready s3/0")[0])
			w.end(w.expect(time.Hour, "running s3/0")[0])
			w.expect(time.Hour)
		},
		"a drain waits for the set": func(w *world, _ *store.Volume) {
			drain(w)
			w.fail("s2")
			w.expect(0, "delayed", "blocked another brick of its set is offline")
		},
		"the target is disabled": func(w *world, _ *store.Volume) {
			drain(w)
			w.begin(w.after(0)[0])
			w.Devices["s3/0"].State = mgmt.Disabled
			w.end(w.expect(0, "cancelled s3/0")[0])
			w.expect(0, "blocked No space")
		},
		"the target refuses": func(w *world, _ *store.Volume) {
			drain(w)
			w.addServer(1)
			w.Refused(&w.expect(0, "ready s3/0")[0], errors.New("it hangs"), w.now)
			w.expect(firstRetry-1, "blocked it hangs")
			w.expect(1, "ready s4/0")
		},
		"a move has the space that a repair needs": func(w *world, _ *store.Volume) {
			drain(w)
			w.Devices["s3/0"].Size = 15 * gib
			w.begin(w.after(0)[0])
			w.fail("s2/0")
			w.expect(0, "delayed", "stalled")
			w.end(w.expect(diskDelay, "blocked No space", "cancelled")[1])
			w.expect(0, "ready s3/0", "blocked")
		},
		"a repair keeps away from where a person moves a brick": func(w *world, v *store.Volume) {
			w.begin(mgmt.PlanItem{Volume: v.Name, Brick: v.Bricks[1].Name(), Device: "s3/0", Live: true})
			w.MoveOf(v, v.Bricks[1]).Move.Planned = false
			w.fail("s2/0")
			w.after(0)
			if m := w.expect(diskDelay, "blocked", "stalled")[0]; !strings.Contains(m.Waiting, "gofs job stop v0") {
				w.Error(m.Waiting)
			}
			w.addServer(1)
			w.expect(0, "ready s4/0", "stalled")
		},
		"paused moves hold up no others": func(w *world, _ *store.Volume) {
			for range mostMoving {
				w.addVolume("s0/0", "s1/0", "s2/0")
			}
			drain(w)
			for _, m := range w.after(0)[:mostMoving] {
				w.begin(m)
			}
			w.expect(0, "running", "running", "running", "running", "queued")
			for _, j := range w.Jobs {
				j.Paused = true
			}
			w.expect(0, "stalled", "stalled", "stalled", "stalled", "ready")
		},
		"balance avoids a device that has failed a move": func(w *world, v *store.Volume) {
			w.addVolume("s0/0", "s1/0", "s2/0")
			move := &store.Move{To: store.Brick{Device: "s3/0", Host: "s3", Path: "/b"}}
			w.History = map[string][]*store.Job{v.Name: {{Ended: w.now, Move: move,
				State: store.JobEnded, Parts: []store.Part{{Progress: store.Progress{Error: "cannot read s3:/b"}}}}}}
			w.expect(0, "delayed s3/0")
			w.History[v.Name][0].Parts[0].Progress.TargetFailed = true
			w.expect(0)
			w.expect(avoidTime, "delayed s3/0")
		},
		"balance waits for more disks": func(w *world, _ *store.Volume) {
			w.addVolume("s0/0", "s1/0", "s2/0")
			w.expect(0, "delayed s3/0")
			w.addServer(1)
			w.expect(balanceDelay, "delayed", "delayed")
			w.expect(balanceDelay, "ready", "ready")
		},
		"balance waits for maintenance and repairs": func(w *world, _ *store.Volume) {
			w.addVolume("s0/0", "s1/0", "s2/0")
			w.Maintenance = []string{"s0"}
			w.expect(time.Hour)
			w.Maintenance = nil
			w.fail("s0")
			w.expect(0, "delayed it may come back", "delayed it may come back")
		},
		"balance is turned off": func(w *world, v *store.Volume) {
			for _, v := range []*store.Volume{v, w.addVolume("s0/0", "s1/0", "s2/0")} {
				v.SetOptions([]store.Option{{Key: volgen.AutoBalance, Value: "off"}})
			}
			w.expect(0)
		},
		"balance keeps the zones apart": func(w *world, _ *store.Volume) {
			w.addVolume("s0/0", "s1/0", "s2/0")
			w.NodeLabels["s3"] = w.NodeLabels["s0"]
			if m := w.expect(0, "delayed s3/0")[0]; m.Brick[:3] != "s0:" {
				w.Errorf("%s moves", m.Brick)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, 4, 1)
			story(w, w.addVolume("s0/0", "s1/0", "s2/0"))
		})
	}
}

// fill adds volumes of three copies for as long as there is room, and returns the share of the pool that is allocated.
func (w *world) fill() float64 {
	for {
		placed, err := placement.Place(w.health().Devices, mgmt.Placement{Replica: 3}, 10*gib)
		if err != nil || len(placed) != 3 {
			break
		}
		w.provision(mgmt.Placement{Replica: 3})
	}
	var promised, size uint64
	for _, d := range w.health().Devices {
		promised, size = promised+d.Promised, size+d.Size
	}
	return float64(promised) / float64(size)
}

// A full pool of three servers grows. docs/manual/moves.md has these figures.
func TestNewCapacityIsUsable(t *testing.T) {
	for _, c := range []struct{ devices, added int }{{1, 1}, {3, 1}, {3, 2}} {
		t.Run(fmt.Sprintf("%d more servers, with %d disks each", c.added, c.devices), func(t *testing.T) {
			w := newWorld(t, 3, c.devices)
			w.fill()
			for range c.added {
				w.addServer(c.devices)
			}
			moves, usable := w.settle(), w.fill()
			if t.Logf("%.0f %% after %d moves", 100*usable, moves); usable < 0.9 {
				t.Fail()
			}
		})
	}
}

// A rack of 15 servers is added.
func BenchmarkBalanceOfLargePool(b *testing.B) {
	w := newLargeWorld(b)
	for range 15 {
		w.addServer(12)
	}
	for h := w.health(); b.Loop(); {
		if moves := w.Plan(w.State, h); len(moves) != lookAhead {
			b.Fatalf("%d moves", len(moves))
		}
	}
}
