package planner

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gofs/gofs/internal/rules/jobkind"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/doctor"
	"github.com/gofs/gofs/server/mgmt/placement"
	"github.com/gofs/gofs/server/mgmt/store"
)

const gib = 1 << 30

// A world is a pool without processes. Its servers are called s0, s1, ..., and their devices s0/0, s0/1, ....
type world struct {
	testing.TB
	*store.State
	Planner
	now   time.Time
	down  map[string]time.Time // since when servers and devices have been failing
	tweak func(*mgmt.Health)   // changes what the planner is shown
}

func newWorld(t testing.TB, servers, devices int) *world {
	w := &world{TB: t, now: time.Unix(1e9, 0), down: map[string]time.Time{}, tweak: func(*mgmt.Health) {},
		State: &store.State{Nodes: map[string]store.Node{}, Volumes: map[string]*store.Volume{},
			Devices: map[string]*store.Device{}, NodeLabels: map[string]store.Labels{}, Jobs: map[string]*store.Job{}}}
	for range servers {
		w.addServer(devices)
	}
	return w
}

func (w *world) addServer(devices int) {
	name := fmt.Sprint("s", len(w.Nodes))
	w.NodeLabels[name] = store.Labels{Zone: fmt.Sprint(len(w.Nodes) % 4)}
	w.Nodes[name] = store.Node{UUID: name}
	for i := range devices {
		path := fmt.Sprint("/", i)
		w.Devices[name+path] = &store.Device{ID: name + path, Node: name, Host: name, Path: path,
			Size: 100 * gib << (i % 3)}
	}
}

// addVolume adds a volume of one set with bricks of 10 GiB on these devices.
func (w *world) addVolume(devices ...string) *store.Volume {
	v := &store.Volume{Name: fmt.Sprint("v", len(w.Volumes)), Status: store.Started, Replica: len(devices),
		Provision: &store.Provision{}}
	for i, d := range devices {
		v.Bricks = append(v.Bricks, w.newBrick(store.Holder{ID: fmt.Sprint(v.Name, "-", i)}, d, 10*gib))
	}
	w.Volumes[v.Name] = v
	return v
}

// provision adds a volume where the pool would put it.
func (w *world) provision(rule mgmt.Placement) {
	placed, err := placement.Place(w.health().Devices, rule, 10*gib)
	if err != nil {
		w.Fatal(err)
	}
	var devices []string
	for _, b := range placed {
		devices = append(devices, b.Device)
	}
	v := w.addVolume(devices...)
	v.Arbiter, v.Redundancy, v.Provision.StrictZones = rule.Arbiter, rule.Redundancy, rule.StrictZones
}

func (w *world) newBrick(h store.Holder, device string, size uint64) store.Brick {
	d := w.Devices[device]
	return store.Brick{ID: h.ID, Disk: h.Disk, Node: d.Node, Host: d.Host, Device: device, Size: size,
		Path: fmt.Sprint(d.Path, "/", h.ID, "-", h.Disk)}
}

func (w *world) fail(names ...string) {
	for _, name := range names {
		if !w.fails(name) {
			w.down[name] = w.now
		}
	}
}

func (w *world) fails(name string) bool { return !w.down[name].IsZero() }

func (w *world) isOffline(b store.Brick) bool { return w.fails(b.Node) || w.fails(b.Device) }

func (w *world) health() *mgmt.Health {
	h, uses := &mgmt.Health{Time: w.now, Quorum: true}, w.Uses()
	for _, id := range w.NodeIDs() {
		h.Nodes = append(h.Nodes, mgmt.NodeHealth{Answers: !w.fails(id),
			Peer: mgmt.Peer{UUID: id, Host: id, Since: w.down[id].Format(time.RFC3339)}})
	}
	for _, d := range w.DeviceList() {
		described := mgmt.Device{ID: d.ID, NodeID: d.Node, Host: d.Host, Path: d.Path, Size: d.Size,
			State: cmp.Or(d.State, mgmt.Enabled), Zone: w.NodeLabels[d.Node].Zone, Promised: uses[d.ID].Promised,
			Free: d.Size - min(d.Size, uses[d.ID].Promised)}
		if w.fails(d.ID) || w.fails(d.Node) {
			described.Problem = "failed"
		}
		h.Devices = append(h.Devices, described)
	}
	for v, j := range w.Moves() {
		if w.waits(v, j) {
			h.Jobs = append(h.Jobs, mgmt.Job{ID: j.ID, Waiting: "something is offline"})
		}
	}
	for _, name := range w.Names() {
		h.Volumes = append(h.Volumes, w.healthOf(w.Volumes[name]))
	}
	w.tweak(h)
	doctor.Examine(h)
	return h
}

func (w *world) healthOf(v *store.Volume) mgmt.VolumeHealth {
	var set mgmt.SetHealth
	for i, b := range v.Bricks {
		described := mgmt.BrickHealth{Device: b.Device, State: mgmt.BrickOnline, Heal: &mgmt.HealInfo{},
			Filling: v.IsFilling(i),
			Brick:   mgmt.Brick{Host: b.Host, NodeID: b.Node, Path: b.Path, Arbiter: v.IsArbiter(i)},
			Room:    mgmt.Room{Total: 100 * gib, Free: 80 * gib}}
		if w.fails(b.Node) {
			described.State = mgmt.BrickUnknown
		} else if w.fails(b.Device) {
			described.State = mgmt.BrickOffline
		}
		set.Bricks = append(set.Bricks, described)
	}
	return mgmt.VolumeHealth{Name: v.Name, Status: string(v.Status), Replica: v.Replica, Arbiter: v.Arbiter,
		Redundancy: v.Redundancy, SelfHeal: true, Sets: []mgmt.SetHealth{set}}
}

// after lets time pass, and plans.
func (w *world) after(d time.Duration) []mgmt.PlanItem {
	w.now = w.now.Add(d)
	return w.Plan(w.State, w.health())
}

// expect is after, and checks the beginning of each move's state, device and reason for waiting.
func (w *world) expect(d time.Duration, want ...string) []mgmt.PlanItem {
	w.Helper()
	moves := w.after(d)
	var got []string
	for _, m := range moves {
		got = append(got, strings.Join(strings.Fields(fmt.Sprintln(m.State, m.Device, m.Waiting)), " "))
	}
	if !slices.EqualFunc(got, want, strings.HasPrefix) {
		w.Fatalf("the plan is %q, want %q", got, want)
	}
	return moves
}

// begin carries out a move that is ready.
func (w *world) begin(m mgmt.PlanItem) {
	v := w.Volumes[m.Volume]
	b := &v.Bricks[v.BrickCalled(m.Brick)]
	to := w.newBrick(store.Holder{ID: b.ID, Disk: b.Disk + 1}, m.Device, m.Size)
	if m.Live {
		w.Jobs[slot(v, *b)] = &store.Job{ID: to.Path, Kind: jobkind.Move, Subject: b.ID, State: store.JobRuns,
			Began: w.now, Move: &store.Move{From: *b, To: to, Planned: true}}
		return
	}
	for _, mate := range v.Bricks { // the store ends the moves that a replacement overtakes
		delete(w.Jobs, slot(v, mate))
	}
	v.Rebuilds = slices.DeleteFunc(v.Rebuilds, func(old store.Rebuild) bool { return old.To == b.Holder() })
	*b = to
	v.Rebuilds = append(v.Rebuilds, store.Rebuild{To: b.Holder(), From: m.Brick, Began: w.now})
}

func slot(v *store.Volume, b store.Brick) string { return v.Name + "/" + jobkind.Move + "/" + b.ID }

// end ends the move of a running brick. The brick stays where it is if the move was cancelled.
func (w *world) end(m mgmt.PlanItem) {
	v := w.Volumes[m.Volume]
	b := &v.Bricks[v.BrickCalled(m.Brick)]
	j := w.MoveOf(v, *b)
	if delete(w.Jobs, slot(v, *b)); m.State != mgmt.ItemCancelled {
		*b = j.Move.To
	}
}
