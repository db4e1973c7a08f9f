package mgmt

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/gofs/gofs/protocol/mgmt"
)

// movers play the rebalance processes of all nodes.
type movers struct {
	mu    sync.Mutex
	older []string                 // guarded by mu; clients with an old list of bricks
	state map[string]mgmt.JobState // guarded by mu; by node, where it is not running
	told  map[string]mgmt.Throttle // guarded by mu; by node
}

func (m *movers) set(f func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	f()
}

// move makes m answer for the rebalance processes of n, and for its bricks.
func (m *movers) move(n *testNode) {
	n.answering(func(path, method string, args json.RawMessage) (json.RawMessage, error) {
		m.mu.Lock()
		defer m.mu.Unlock()
		switch method {
		case mgmt.AskGraph.Name:
			return json.Marshal(mgmt.GraphReport{Graph: 1000, Older: m.older})
		case mgmt.AskUnlinked.Name:
			return json.RawMessage("[]"), nil
		case mgmt.AskThrottle.Name:
			var t mgmt.Throttle
			err := json.Unmarshal(args, &t)
			m.told[n.host] = t
			return json.RawMessage("{}"), err
		case mgmt.AskRebalance.Name:
			state := m.state[n.host]
			if state == "" {
				state = mgmt.JobRuns
			}
			job := strings.TrimPrefix(path, "rebalance-")
			return json.Marshal(mgmt.JobProgress{Job: job[:strings.LastIndexByte(job, '-')], State: state,
				Files: 5,
				Bytes: 50})
		}
		return nil, mgmt.Errorf("%s was not expected", method)
	})
}

func newMovers(nodes ...*testNode) *movers {
	m := &movers{state: map[string]mgmt.JobState{}, told: map[string]mgmt.Throttle{}}
	for _, n := range nodes {
		m.move(n)
	}
	return m
}

func (n *testNode) rebalance(what string) (j *mgmt.Job, err error) {
	err = n.do(func(ctx context.Context, c *mgmt.Client) error {
		j, err = mgmt.VolumeRebalance.Call(ctx, c, &mgmt.RebalanceReq{Name: "v", What: what})
		return err
	})
	return j, err
}

func (n *testNode) removal(what string, bricks ...string) (r *mgmt.RemoveReply, err error) {
	err = n.do(func(ctx context.Context, c *mgmt.Client) error {
		r, err = mgmt.VolumeRemoveBrick.Call(ctx, c, &mgmt.RemoveReq{Name: "v", What: what, Bricks: bricks})
		return err
	})
	return r, err
}

// wantJob waits until the job is shown as: its state, then each node's with the files it moved.
func wantJob(t *testing.T, n *testNode, want string) {
	t.Helper()
	eventually(t, func() string {
		j, err := n.rebalance(mgmt.OrderStatus)
		if err != nil {
			return err.Error()
		}
		if got := showJob(j); got != want {
			return "the job is " + got + ", want " + want
		}
		return ""
	})
}

func showJob(j *mgmt.Job) string {
	out := string(j.State)
	for _, n := range j.Nodes {
		out += ", " + string(n.State) + " " + string(rune('0'+n.Files))
	}
	return out
}

// parts lists the parts of rebalances that run on n.
func (n *testNode) parts() (out []string) {
	n.bricks.mu.Lock()
	defer n.bricks.mu.Unlock()
	for path, on := range n.bricks.on {
		if on && strings.HasPrefix(path, "rebalance-") {
			out = append(out, path)
		}
	}
	return out
}

// A volume grows by a brick, is rebalanced by both nodes, and shrinks again.
func TestGrowAndShrink(t *testing.T) {
	a, b := twoNodes(t, 41)
	m := newMovers(a, b)
	m.set(func() { m.older = []string{"old-client"} })
	if _, err := a.rebalance(mgmt.OrderStatus); err == nil || err.Error() != "Rebalance not started for volume v." {
		t.Errorf("status before: %v", err)
	}
	err := a.do(func(ctx context.Context, c *mgmt.Client) error {
		r, err := mgmt.VolumeAddBrick.Call(ctx, c, &mgmt.AddReq{Name: "v", Bricks: []string{b.brick("new")},
			Force: true})
		if err == nil && !strings.Contains(r.Warning, "old-client") {
			t.Errorf("the client that does not know the new brick is not named: %q", r.Warning)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	j, err := b.rebalance(mgmt.OrderStart)
	if err != nil {
		t.Fatal(err)
	}
	if j.State != mgmt.JobWaits || len(a.parts())+len(b.parts()) > 0 {
		t.Errorf("files move while a client does not know the new brick: %+v", j)
	}
	if _, err := a.rebalance(mgmt.OrderStart); err == nil || err.Error() != "Rebalance on v is already started" {
		t.Errorf("a second administrator: %v", err)
	}
	m.set(func() { m.older = nil })
	wantJob(t, a, "runs, runs 5, runs 5")
	if _, err := a.rebalance(mgmt.OrderPause); err != nil {
		t.Error(err)
	}
	eventually(t, func() string {
		m.mu.Lock()
		defer m.mu.Unlock()
		if !m.told[a.host].Paused || !m.told[b.host].Paused {
			return "the processes are not told to pause"
		}
		return ""
	})
	if _, err := b.rebalance(mgmt.OrderResume); err != nil {
		t.Error(err)
	}
	m.set(func() { m.state[a.host] = mgmt.JobCompleted })
	wantJob(t, a, "runs, runs 5, completed 5")
	eventually(t, func() string {
		if got := a.parts(); len(got) > 0 {
			return "its process still runs"
		}
		return ""
	})
	m.set(func() { m.state[b.host] = mgmt.JobCompleted })
	wantJob(t, a, "completed, completed 5, completed 5")

	for name, text := range map[string]string{"left": "content", ".glusterfs/not": "x"} {
		if err := os.WriteFile(filepath.Join(b.dir, "new", name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	r, err := a.removal("start", b.brick("new"))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := a.removal("commit", b.brick("new")); err == nil ||
		err.Error() != "use 'force' option as migration is in progress"+
			", but force loses the files that have not moved yet; wait instead" {
		t.Errorf("commit at once: %v", err)
	}
	if _, err := a.removal("status", a.brick("x")); err == nil {
		t.Error("another brick has a status, too")
	}
	eventually(t, func() string {
		if r, err = a.removal("status", b.brick("new")); err != nil {
			return err.Error()
		}
		return strings.TrimPrefix(showJob(r.Job), "completed, completed 5")
	})
	const left = "/new/left; gofs volume remove-brick v BRICKS status shows why."
	if _, err := a.removal("commit", b.brick("new")); err == nil || !strings.Contains(err.Error(), left) {
		t.Errorf("commit while a file is left: %v", err)
	}
	if err := os.Remove(filepath.Join(b.dir, "new", "left")); err != nil {
		t.Fatal(err)
	}
	if r, err := a.removal("commit", b.brick("new")); err != nil || r.Warning != "" {
		t.Errorf("commit: %+v, %v", r, err)
	}
	a.want(t, "x v-client-0, y v-client-1", "x")
	eventually(t, func() string {
		if got := b.layout(t) + "; " + b.running(); got != "x v-client-0, y v-client-1; y" {
			return "the other node has " + got
		}
		return ""
	})
}

// The part of a node that is lost is done by the node of another copy. When the daemon is back, it does not go on.
func TestPartOfLostNode(t *testing.T) {
	n := testNodes(t, 42, 3)
	a, b, c := n[0], n[1], n[2]
	mustProbe(t, a, b, c)
	if err := a.create("v", 2, b.brick("1"), a.brick("1"), b.brick("2"), c.brick("2")); err != nil {
		t.Fatal(err)
	}
	if _, err := a.startVolume("v"); err != nil {
		t.Fatal(err)
	}
	m := newMovers(a, b, c)
	if _, err := a.rebalance(mgmt.OrderStart); err != nil {
		t.Fatal(err)
	}
	eventually(t, func() string {
		if len(b.parts()) != 1 || len(a.parts())+len(c.parts()) > 0 {
			return "the first bricks' node does not do both subvolumes"
		}
		return ""
	})
	old := b.parts()
	b.kill()
	eventually(t, func() string {
		if len(a.parts()) != 1 || len(c.parts()) != 1 {
			return "nobody goes on with the lost node's part"
		}
		return ""
	})
	b.start()
	m.move(b)
	eventually(t, func() string {
		if slices.Equal(b.parts(), old) {
			return "the node goes on with what others do"
		}
		return ""
	})
	m.set(func() { m.state[a.host], m.state[c.host] = mgmt.JobCompleted, mgmt.JobCompleted })
	eventually(t, func() string {
		j, err := c.rebalance(mgmt.OrderStatus)
		if err != nil || j.State != mgmt.JobCompleted {
			return "it does not end"
		}
		return ""
	})
	j, err := c.rebalance(mgmt.OrderStatus)
	if err != nil {
		t.Fatal(err)
	}
	for _, row := range j.Nodes {
		var want []string
		if row.Host == b.host {
			want = []string{a.host, c.host}
		}
		if !slices.Equal(row.PassedTo, want) {
			t.Errorf("the work of %s went to %q, want %q", row.Host, row.PassedTo, want)
		}
	}
}

// A job that is stopped while it waits has no parts. It has not completed for that.
func TestStopBeforeBegin(t *testing.T) {
	a, b := twoNodes(t, 49)
	m := newMovers(a, b)
	m.set(func() { m.older = []string{"old-client"} })
	for _, what := range []string{mgmt.OrderStart, mgmt.OrderStop} {
		if _, err := a.rebalance(what); err != nil {
			t.Fatal(err)
		}
	}
	wantJob(t, a, "stopped, stopped 0, stopped 0")
}

// The walk follows no symbolic link, and cannot enter .glusterfs. A job for such a path would do nothing.
func TestDirectoryThatCannotBeWalked(t *testing.T) {
	a, b := twoNodes(t, 153)
	newMovers(a, b)
	root := filepath.Join(a.dir, "x")
	if err := errors.Join(os.MkdirAll(filepath.Join(root, "v5", "data"), 0o755),
		os.Symlink("v5", filepath.Join(root, "current"))); err != nil {
		t.Fatal(err)
	}
	start := func(dir string) error {
		return a.do(func(ctx context.Context, c *mgmt.Client) error {
			return mgmt.VolumeRebalance.Do(ctx, c, &mgmt.RebalanceReq{Name: "v", What: mgmt.OrderStart, Directory: dir})
		})
	}
	wantRefusal(t, start("/current/data"), "is not a directory")
	wantRefusal(t, start("/.glusterfs"), "is not a directory")
	if err := start("/v5/data"); err != nil {
		t.Error(err)
	}
}
