package planner

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/volfile/volgen"
)

const diskDelay, nodeDelay = 5 * time.Minute, 30 * time.Minute

// Each case begins with five servers of one device each, and a volume on the first three.
func TestPlan(t *testing.T) {
	for name, story := range map[string]func(*world, *store.Volume){
		"a disk fails": func(w *world, _ *store.Volume) {
			w.expect(time.Hour)
			w.fail("s1/0")
			w.expect(0, "delayed")
			w.expect(diskDelay-1, "delayed")
			w.begin(w.expect(1, "ready s3/0")[0])
			w.expect(time.Hour, "running s3/0")
		},
		"a server flaps between two looks": func(w *world, _ *store.Volume) {
			for range 5 {
				w.down["s1"] = w.now
				w.expect(0, "delayed")
				w.expect(nodeDelay-time.Second, "delayed")
			}
			w.expect(time.Second, "ready")
		},
		"only a daemon is down": func(w *world, v *store.Volume) {
			w.fail("s1")
			w.tweak = func(h *mgmt.Health) {
				h.Volumes[0].Sets[0].Bricks[0].Heal.Connected = []string{v.Bricks[1].Name()}
			}
			w.after(0)
			w.expect(time.Hour, "delayed the brick still serves")
		},
		"maintenance": func(w *world, _ *store.Volume) {
			w.fail("s1")
			w.Maintenance = []string{"s1", "s3"}
			w.after(0)
			w.expect(time.Hour, "delayed its server is in maintenance")
			w.Maintenance = []string{"s3"}
			w.expect(time.Second, "delayed it may come back")
			w.expect(nodeDelay, "ready s4/0")
		},
		"a switch fails": func(w *world, _ *store.Volume) {
			w.addVolume("s0/0", "s2/0", "s4/0")
			w.fail("s1", "s4")
			w.after(0)
			w.expect(time.Hour, "blocked 2 of 5 servers", "blocked 2 of 5 servers")
			delete(w.down, "s4")
			w.expect(time.Second, "delayed")
		},
		"a stopped volume": func(w *world, v *store.Volume) {
			v.Status = store.Stopped
			w.fail("s1")
			w.expect(0)
			w.expect(nodeDelay, "blocked the volume is not started")
		},
		"no quorum": func(w *world, _ *store.Volume) {
			w.fail("s0/0", "s1/0")
			w.after(0)
			w.expect(time.Hour, "blocked too few", "blocked too few")
		},
		"the only good copy": func(w *world, _ *store.Volume) {
			w.fail("s1/0")
			w.tweak = func(h *mgmt.Health) { h.Volumes[0].Sets[0].OnlyCopy = &mgmt.OnlyCopy{Entries: 1} }
			w.after(0)
			w.expect(time.Hour, "blocked it may have the only good copy")
		},
		"strict zones leave no space": func(w *world, v *store.Volume) {
			v.Provision.StrictZones = true
			w.fail("s1/0", "s3/0")
			w.after(0)
			w.expect(time.Hour, "blocked No space")
			w.addServer(1)
			w.expect(0, "ready s5/0")
		},
		"space is given once": func(w *world, _ *store.Volume) {
			w.addVolume("s0/0", "s1/0", "s2/0")
			w.Devices["s3/0"].Size = 15 * gib
			w.fail("s1/0", "s4")
			w.after(0)
			w.expect(time.Hour, "ready s3/0", "blocked No space")
		},
		"the target refuses, and the next one dies": func(w *world, _ *store.Volume) {
			w.fail("s1/0")
			w.after(0)
			w.Refused(&w.expect(diskDelay, "ready s3/0")[0], errors.New("it hangs"), w.now)
			w.expect(firstRetry-1, "blocked it hangs")
			w.begin(w.expect(1, "ready s4/0")[0])
			w.fail("s4")
			w.expect(0, "delayed")
			w.expect(nodeDelay, "ready s3/0")
		},
		"the set with fewer copies goes first": func(w *world, _ *store.Volume) {
			w.addVolume("s0/0", "s1/0", "s2/0").Arbiter = 1
			w.fail("s1/0")
			if first := w.after(0)[0].Volume; first != "v1" {
				w.Errorf("%s goes first", first)
			}
		},
		"bricks that were named by hand": func(w *world, v *store.Volume) {
			v.Provision = nil
			w.fail("s1")
			w.expect(0)
			v.SetOptions([]store.Option{{Key: volgen.AutoRepair, Value: "on"},
				{Key: volgen.AutoRepairNodeDelay, Value: "7"}})
			if size := w.expect(7*time.Second, "ready")[0].Size; size != 22*gib {
				w.Errorf("%d bytes are allocated", size)
			}
		},
		"snapshots that cannot be rebuilt": func(w *world, _ *store.Volume) {
			for range mostRunning {
				w.addVolume("s0/0", "s1/0", "s2/0")
			}
			w.fail("s1/0")
			w.after(0)
			for _, m := range w.after(diskDelay)[:mostRunning] {
				w.begin(m)
			}
			running := slices.Repeat([]string{"running"}, mostRunning)
			w.expect(time.Hour, append(running, "queued")...)
			w.Volumes["v0"].Rebuilds[0].Healed = true
			w.expect(time.Hour, append(running, "ready")...)
		},
		"a second disk fails during the repair": func(w *world, _ *store.Volume) {
			w.fail("s1/0")
			w.after(0)
			w.begin(w.after(diskDelay)[0])
			w.fail("s2/0")
			w.after(0)
			w.expect(diskDelay, "stalled s3/0 its set has lost a second", "blocked its set has lost a second")
		},
		"a pair": func(w *world, v *store.Volume) {
			v.Replica, v.Bricks = 2, v.Bricks[:2]
			w.after(0)
			w.fail("s1/0")
			w.after(0)
			w.expect(diskDelay, "ready")
			clear(w.down)
			w.fail("s0/0") // which has served alone
			w.after(0)
			w.expect(diskDelay, "blocked it may be newer")
		},
		"an arbiter never serves alone": func(w *world, v *store.Volume) {
			v.Arbiter, w.tweak = 1, func(h *mgmt.Health) { h.Volumes[0].QuorumType = "none" }
			v.SetOptions([]store.Option{{Key: "cluster.quorum-type", Value: "none"}})
			w.fail("s2/0")
			w.after(0)
			w.expect(diskDelay, "ready")
		},
		"the replacement crashes too": func(w *world, _ *store.Volume) {
			w.tweak = func(h *mgmt.Health) { h.Volumes[0].Sets[0].Bricks[1].State = mgmt.BrickOffline }
			w.after(0)
			w.begin(w.expect(nodeDelay, "ready")[0])
			w.after(0)
			w.expect(nodeDelay, "blocked it is itself a replacement")
		},
		"reset-brick": func(w *world, v *store.Volume) {
			v.Bricks[1].Held = store.HeldReset
			w.fail("s1/0")
			w.expect(0)
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, 5, 1)
			story(w, w.addVolume("s0/0", "s1/0", "s2/0"))
		})
	}
}

// Every few days disks or servers fail, for minutes or for months, and now and then a server is added or a disk is
// drained. The planner must keep its rules at each step, leave nothing undone in the end, and then rest.
func TestYearsOfFailures(t *testing.T) {
	for seed := range uint64(3) {
		w, r := newWorld(t, 10, 3), rand.New(rand.NewPCG(seed, 0))
		for range 4 {
			w.provision(mgmt.Placement{Replica: 3, StrictZones: true})
			w.provision(mgmt.Placement{Replica: 3, Arbiter: 1})
			w.provision(mgmt.Placement{Replica: 6, Redundancy: 2})
		}
		moves := 0
		for end := w.now.AddDate(5, 0, 0); w.now.Before(end); w.now = w.now.AddDate(0, 0, r.IntN(30)) {
			w.mishap(r)
			for range r.IntN(12) { // so the next one may come during a repair
				moves += w.step()
			}
		}
		clear(w.down)
		w.fail(w.Volumes["v0"].Bricks[0].Node)
		w.settle()
		if moves < 100 {
			t.Errorf("seed %d has only %d moves", seed, moves)
		}
	}
}

func (w *world) mishap(r *rand.Rand) {
	for _, name := range slices.Sorted(maps.Keys(w.down)) {
		if r.IntN(3) == 0 {
			delete(w.down, name)
		}
	}
	for range 1 + r.IntN(2) {
		switch server := fmt.Sprint("s", r.IntN(len(w.Nodes))); r.IntN(30) {
		case 0:
			w.addServer(3)
		case 1:
			w.Planner = Planner{} // a new leader
		case 10:
			w.Devices[server+"/0"].State = mgmt.Emptying
		case 2, 3, 4, 5, 6, 7, 8, 9:
			w.fail(server)
		default:
			w.fail(fmt.Sprint(server, "/", r.IntN(3)))
		}
	}
}

// step carries out the plan of ten minutes later, and returns how many moves have begun. A move takes half an hour.
func (w *world) step() (begun int) {
	running, live := 0, 0
	for _, m := range w.after(10 * time.Minute) {
		switch v := w.Volumes[m.Volume]; {
		case m.Live:
			live += w.stepLive(v, m)
		case m.State == mgmt.ItemRunning:
			running++
			if move := *v.RebuildOf(v.BrickCalled(m.To)); w.now.Sub(move.Began) >= 30*time.Minute {
				v.Rebuilds = slices.DeleteFunc(v.Rebuilds, func(other store.Rebuild) bool { return other == move })
			}
		case m.State == mgmt.ItemReady:
			if begun++; running+begun > mostRunning {
				w.Fatalf("%d moves at once", running+begun)
			}
			if why := w.whyWrong(v, m); why != "" {
				w.Fatalf("%+v: %s", m, why)
			}
			w.begin(m)
		}
	}
	return begun + live
}

// stepLive is step for the move of a running brick.
func (w *world) stepLive(v *store.Volume, m mgmt.PlanItem) (begun int) {
	if m.State == mgmt.ItemReady {
		if why := w.whyWrong(v, m); why != "" || len(w.Jobs) >= mostMoving {
			w.Fatalf("%+v, beside %d others: %s", m, len(w.Jobs), why)
		}
		w.begin(m)
		return 1
	} else if m.Job == "" || v.BrickCalled(m.Brick) < 0 || w.JobWithID(v.Name, m.Job) == nil {
		return 0
	}
	j := w.JobWithID(v.Name, m.Job)
	if m.State == mgmt.ItemCancelled || w.now.Sub(j.Began) >= 30*time.Minute && !w.waits(v, j) {
		w.end(m)
	}
	return 0
}

// waits reports whether a move cannot end now.
func (w *world) waits(v *store.Volume, j *store.Job) bool {
	return w.isOffline(j.Move.To) || slices.ContainsFunc(v.Bricks, w.isOffline)
}

// settle carries out plans until there are none, and returns how many moves that has taken.
func (w *world) settle() (moves int) {
	w.Helper()
	for i := 0; i < 1000 && len(w.after(0)) > 0; i++ {
		moves += w.step()
	}
	w.expect(time.Hour)
	return moves
}

func (w *world) whyWrong(v *store.Volume, m mgmt.PlanItem) string {
	old, to := v.Bricks[v.BrickCalled(m.Brick)], w.Devices[m.Device]
	failedFor := func(name string, d time.Duration) bool { return w.fails(name) && w.now.Sub(w.down[name]) >= d }
	switch {
	case m.Live && slices.ContainsFunc(v.Bricks, w.isOffline):
		return "its set is not complete"
	case m.Live && slices.ContainsFunc(v.Bricks, func(b store.Brick) bool { return w.MoveOf(v, b) != nil }):
		return "the set has another move"
	case !m.Live && !failedFor(old.Node, nodeDelay) && !failedFor(old.Device, diskDelay):
		return "the brick has not failed for long enough"
	case !to.Takes() || w.fails(to.ID) || w.fails(to.Node) || w.Uses()[to.ID].Promised+m.Size > to.Size:
		return "the device cannot take it"
	case !StillApplies(w.State, &m):
		return "it would be dropped"
	}
	online := 0
	for i, b := range v.Bricks {
		switch {
		case b == old:
		case b.Node == to.Node || v.Provision.StrictZones && w.NodeLabels[b.Node].Zone == w.NodeLabels[to.Node].Zone:
			return "it would be beside " + b.Name()
		case w.isOffline(b):
		case v.RebuildOf(i) != nil:
			return "the set has another move"
		default:
			online++
		}
	}
	if online < max(2, v.DataBricks()) {
		return "the set has no quorum"
	}
	return ""
}

// newLargeWorld has 300 servers, and 3,600 devices with ten bricks each.
func newLargeWorld(b *testing.B) *world {
	w := newWorld(b, 300, 12)
	for i := range 12000 {
		device := func(k int) string { return fmt.Sprint("s", (i+100*k)%300, "/", i/300%12) }
		w.addVolume(device(0), device(1), device(2))
	}
	return w
}

// A rack of 15 servers is gone.
func BenchmarkLargePool(b *testing.B) {
	w := newLargeWorld(b)
	for i := range 15 {
		w.fail(fmt.Sprint("s", i))
	}
	w.after(0)
	w.now = w.now.Add(time.Hour)
	for h := w.health(); b.Loop(); {
		if moves := w.Plan(w.State, h); len(moves) != 1800 || moves[1799].State != mgmt.ItemQueued {
			b.Fatalf("%d moves", len(moves))
		}
	}
}
