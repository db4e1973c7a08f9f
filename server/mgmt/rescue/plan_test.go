package rescue

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/diskcopy"
	"github.com/gofs/gofs/server/mgmt/store"
)

// A world is a lost pool with one volume, and new servers that each have one of its disks.
type world struct {
	old   *store.State
	v     *store.Volume
	disks []*disk
	asked mgmt.ImportReq
	kept  []string // nodes of the lost pool that the new one has too
}

func newWorld(replica, sets int) *world {
	w := &world{v: &store.Volume{Name: "v", ID: "V", Replica: replica, Status: store.Started, Level: 2,
		Checksummed: time.Now()}}
	w.old = &store.State{Level: 2, Lineage: store.Lineage{Pool: "P", Generation: 9}, Nodes: map[string]store.Node{},
		Volumes: map[string]*store.Volume{"v": w.v}}
	for i := range replica * sets {
		n := store.Node{UUID: fmt.Sprint("old", i), Hosts: []string{fmt.Sprint("s", i)}}
		b := store.Brick{Node: n.UUID, Host: n.Name(), Path: "/brick", ID: fmt.Sprint("v-client-", i)}
		w.old.Nodes[n.UUID], w.v.Bricks = n, append(w.v.Bricks, b)
		w.disks = append(w.disks, &disk{Path: "/mnt", node: fmt.Sprint("new", i), name: fmt.Sprint("new", i, ":/mnt"),
			Copy:   &diskcopy.Header{Lineage: w.old.Lineage, Node: n, Disk: fmt.Sprint("disk", i), Serial: 5},
			Bricks: []*brick{{Path: "/mnt", Volume: "V", Holder: b.Holder(), Served: true}}})
	}
	return w
}

// plan returns the plan, and the pool after it unless there are obstacles.
func (w *world) plan(packed []byte) (*plan, *store.State) {
	pool := &store.State{Level: 2, Nodes: map[string]store.Node{}, Volumes: map[string]*store.Volume{}}
	for _, d := range w.disks {
		pool.Nodes[d.node] = store.Node{UUID: d.node, Hosts: []string{d.node}}
	}
	for _, id := range w.kept {
		pool.Nodes[id] = store.Node{UUID: id, Hosts: []string{id}}
	}
	p := makePlan(situation{ImportReq: &w.asked, pool: pool, disks: w.disks,
		configurations: map[string][]byte{"": packed},
		offline:        func(node string) bool { return pool.Nodes[node].UUID == "" },
		hostOf:         func(node, _ string) string { return node }})
	if p.seal(); p.Digest == "" {
		return p, nil
	}
	next, _ := pool.Apply(&store.Command{Import: &p.command})
	return p, next
}

func (w *world) imports(t *testing.T) *store.State {
	t.Helper()
	packed, _ := diskcopy.Pack(w.old.Portable())
	p, next := w.plan(packed)
	if next == nil {
		t.Fatal(p.Obstacles)
	}
	return next
}

func (w *world) isRefused(t *testing.T, why string) {
	t.Helper()
	packed, _ := diskcopy.Pack(w.old.Portable())
	if p, next := w.plan(packed); next != nil || !strings.Contains(fmt.Sprint(p.Obstacles), why) {
		t.Fatalf("the obstacles are %q, want %q", p.Obstacles, why)
	}
}

func TestACopyDeletesNoDirectory(t *testing.T) {
	w := newWorld(3, 1)
	b := w.v.Bricks[0]
	w.old.Discards = []store.Discard{{Brick: b}}
	w.old.Reservations = map[string]*store.Reservation{"w": {Bricks: []store.Brick{b}}}
	w.old.Jobs = map[string]*store.Job{"v/move/x": {Move: &store.Move{From: b, To: b}, State: store.JobRuns},
		"v": {Kind: "rebalance", State: store.JobRuns, Parts: []store.Part{{Node: "old0"}}}}
	s := w.imports(t)
	if len(s.Discards)+len(s.Reservations) > 0 || len(s.Jobs) != 1 || s.Jobs["v"].State != store.JobWaits {
		t.Errorf("discards %v, reservations %v, jobs %v", s.Discards, s.Reservations, s.Jobs)
	}
}

func TestAServerThatHasKeptItsUUIDGetsOnlyWhatWasFound(t *testing.T) {
	w := newWorld(3, 1)
	w.kept, w.disks[2].node = []string{"old1", "old2"}, "old2"
	w.disks[1].node, w.disks[2].Problem = "old1", "it does not respond"
	w.old.Devices = map[string]*store.Device{"d": {ID: "d", Node: "old1", Dir: "/srv/elsewhere", Raw: true}}
	s := w.imports(t)
	if len(s.BricksOn("old1")) != 1 || len(s.BricksOn("old2")) != 0 || len(s.Devices) > 0 || len(s.Nodes) != 4 {
		t.Errorf("bricks %+v, devices %v, nodes %v", s.Volumes["v"].Bricks, s.Devices, s.Nodes)
	}
}

func TestANamedBrickWithoutTheDeviceBesideIt(t *testing.T) {
	w := newWorld(3, 1)
	w.old.Devices = map[string]*store.Device{"d": {ID: "d", Node: "old0", Dir: "/gofs-device"}}
	w.v.Bricks[0].Device, w.v.Bricks[0].Named, w.v.Bricks[0].Size = "d", true, 1<<30
	s := w.imports(t)
	if b := s.Volumes["v"].Bricks[0]; b.Device != "" || b.Named || b.Size != 1<<30 || len(s.Nodes) != 3 {
		t.Errorf("brick %+v, nodes %v", b, s.Nodes)
	}
}

func TestThePlanNamesFloatingAddresses(t *testing.T) {
	w := newWorld(3, 1)
	w.old.Addresses = []store.Address{{ID: "a", Prefix: netip.MustParsePrefix("192.0.2.7/24")}}
	packed, _ := diskcopy.Pack(w.old)
	if p, _ := w.plan(packed); !strings.Contains(fmt.Sprint(p.Notes), "192.0.2.7") {
		t.Error(p.Notes)
	}
}

func TestOnlyADeletionThatLeavesBricksIsCopiedAtOnce(t *testing.T) {
	w := newWorld(3, 1)
	named := bricksDiffer(w.old, &store.State{})
	w.v.Provision = &store.Provision{}
	if bySize := bricksDiffer(w.old, &store.State{}); !named || bySize {
		t.Errorf("with named bricks: %v, by size: %v", named, bySize)
	}
}

func TestSnapshotsFollowTheBricks(t *testing.T) {
	w := newWorld(3, 2)
	var all []store.Holder
	for _, b := range w.v.Bricks {
		all = append(all, b.Holder())
	}
	w.v.LastSnapshot = 3
	w.v.Snapshots = []*store.Snapshot{{ID: 1, Name: "kept", Holders: all}, {ID: 2, Name: "deleted", Holders: all},
		{ID: 3, Name: "begun", Owner: "old0"}}
	for _, d := range w.disks {
		d.Bricks[0].Snapshots = []uint64{1, 3, 4}
	}
	w.disks[0].Bricks[0].Snapshots = []uint64{1, 3, 4, 5} // the other set has never taken this one
	v := w.imports(t).Volumes["v"]
	var names []string
	for _, n := range v.Listed() {
		names = append(names, n.Name)
	}
	if !slices.Equal(names, []string{"kept", "begun", "recovered-v-4"}) || v.LastSnapshot != 4 {
		t.Errorf("the snapshots are %q, up to %d", names, v.LastSnapshot)
	}
}

func TestABrickThatHasMissedARestoreDoesNotServe(t *testing.T) {
	w := newWorld(3, 1)
	w.disks[0].Bricks[0].Timeline, w.disks[1].Bricks[0].Timeline = 1, 1
	if v := w.imports(t).Volumes["v"]; v.Timeline != 1 || v.Bricks[0].Disk != 0 || v.Bricks[2].Disk != 1 {
		t.Errorf("%+v", v)
	}
}

func TestBricksThatAreNewerThanTheCopy(t *testing.T) {
	w := newWorld(3, 1)
	w.disks[1].Bricks = append(w.disks[1].Bricks, &brick{Path: "/mnt2", Volume: "V", Served: true,
		Holder: store.Holder{ID: "v-client-0", Disk: 1}})
	w.isRefused(t, "after the newest copy")
	w.asked.Force = true
	if b := w.imports(t).Volumes["v"].Bricks[0]; b.Disk == 0 {
		t.Errorf("the replaced brick serves again: %+v", b)
	}
}

func TestAnImageIsTakenOnlyByForceAndForWantOfBetter(t *testing.T) {
	w := newWorld(1, 2)
	w.disks[0].Copy.Seen = map[string]uint64{"disk1": 6}
	w.isRefused(t, "1 may be outdated")
	w.asked.Force = true
	if b := w.imports(t).Volumes["v"].Bricks[1]; b.Disk != 0 {
		t.Errorf("the only copy does not serve: %+v", b)
	}
	w = newWorld(3, 1)
	w.asked.Force, w.disks[0].Copy.Seen, w.disks[2].Copy = true, map[string]uint64{"disk1": 6}, nil
	if b := w.imports(t).Volumes["v"].Bricks; b[0].Disk != 0 || b[1].Disk != 1 || b[2].Disk != 1 {
		t.Errorf("old copies serve beside the good one: %+v", b)
	}
}

// A running pool gives a fresh copy also to a disk whose brick has refused to start.
func TestABrickThatKnewItWasSetBack(t *testing.T) {
	w := newWorld(3, 1)
	w.disks[2].Bricks[0].SetBack = true
	if b := w.imports(t).Volumes["v"].Bricks[2]; b.Disk != 1 {
		t.Errorf("it serves: %+v", b)
	}
}

func TestADiskThatTwoNodesSeeIsNotMountedForWriting(t *testing.T) {
	seen := func() map[string]*findings {
		return map[string]*findings{
			"a": {Disks: []*disk{{Path: "/dev/sdb", Device: "own", Unmounted: true},
				{Path: "/dev/sdc", Device: "shared", Unmounted: true}}},
			"b": {Disks: []*disk{{Path: "/dev/sdd", Device: "shared", Unmounted: true}}}}
	}
	if got := fmt.Sprint(chooseViews(seen(), nil)); got != "map[a:[/dev/sdb]]" {
		t.Error(got)
	}
	got := fmt.Sprint(chooseViews(seen(), map[string][]string{"b": {"/dev/sdd"}}))
	if got != "map[a:[/dev/sdb] b:[/dev/sdd]]" {
		t.Error(got)
	}
}

func TestTwoHistories(t *testing.T) {
	w := newWorld(3, 1)
	w.disks[0].Copy.Lineage = store.Lineage{Pool: "P", Generation: 20, Forks: []store.Fork{{ID: "x", After: 8}}}
	w.isRefused(t, "each have changes that the other lacks")
	w.asked.Use = w.disks[1].name
	if b := w.imports(t).Volumes["v"].Bricks; b[0].Node != "old0" || b[1].Node != "new1" {
		t.Errorf("%+v", b)
	}
}

// Either brick of a pair may have gone on alone after the copy was written, unless the copy says which one has.
func TestPairsAreDoubted(t *testing.T) {
	w := newWorld(2, 1)
	first, second := w.v.Bricks[0].Holder(), w.v.Bricks[1].Holder()
	w.v.Pairs = map[string]store.Pair{first.ID: {Current: []store.Holder{first, second}}}
	if v := w.imports(t).Volumes["v"]; !v.IsBehind(0) || !v.IsBehind(1) {
		t.Errorf("%+v", v.Pairs)
	}
	w.disks = w.disks[:1]
	w.isRefused(t, "1 can serve")
	w.v.Pairs[first.ID] = store.Pair{Current: []store.Holder{second}}
	w.isRefused(t, "1 can serve")
	w.v.Pairs[first.ID] = store.Pair{Current: []store.Holder{first}}
	if v := w.imports(t).Volumes["v"]; v.IsBehind(0) || !v.IsBehind(1) {
		t.Errorf("%+v", v.Pairs)
	}
}

// An import is refused unless its plan is the one that the user has accepted.
func TestAPlanCanBeRepeated(t *testing.T) {
	w := newWorld(2, 8)
	w.v.Pairs = map[string]store.Pair{}
	for set := range w.v.BrickSets() {
		w.v.Pairs[set[0].ID] = store.Pair{Current: []store.Holder{set[0].Holder(), set[1].Holder()}}
	}
	for _, d := range w.disks {
		d.Bricks[0].Snapshots = []uint64{1, 2}
	}
	packed, _ := diskcopy.Pack(w.old)
	first, _ := w.plan(packed)
	for range 10 {
		if again, _ := w.plan(packed); again.Digest != first.Digest || again.Digest == "" {
			t.Fatalf("%+v, and then %+v", first.ImportPlan, again.ImportPlan)
		}
	}
}

func FuzzConfiguration(f *testing.F) {
	text, _ := json.Marshal(newWorld(3, 1).old)
	f.Add(text)
	f.Fuzz(func(_ *testing.T, text []byte) {
		packed, _ := diskcopy.Pack(json.RawMessage(text))
		w := newWorld(3, 1)
		w.asked.Force = true
		w.plan(packed)
	})
}

func FuzzBackup(f *testing.F) {
	f.Add([]byte(`{"format":"` + backupFormat + `","private":{"clients":[{"name":"a"}],"web":{"logins":[{}]}}}`))
	f.Fuzz(func(_ *testing.T, text []byte) {
		if b, err := parseBackup(text); err == nil {
			newWorld(1, 1).old.Restored(b.Private)
		}
	})
}
