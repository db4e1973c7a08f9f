package mgmt

import (
	"context"
	"encoding/json"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/gofs/gofs/internal/durable"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/pool"
	"github.com/gofs/gofs/server/mgmt/portmap"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/tests/tier"
)

// stateFiles are all that a daemon keeps in its work directory.
var stateFiles = []string{"gofsd.info", "ports.json", "pool.json", "state.json", store.LogName}

// uuid asks the daemon which node it is.
func (n *testNode) uuid() (uuid string) {
	n.t.Helper()
	err := n.do(func(ctx context.Context, c *mgmt.Client) error {
		self, err := mgmt.NodeInfo.Call(ctx, c, nil)
		if err == nil {
			uuid = self.UUID
		}
		return err
	})
	if err != nil {
		n.t.Fatal(err)
	}
	return uuid
}

// checkKept starts the daemon and checks that it is the same node with the same volumes.
func (n *testNode) checkKept(when, uuid string) {
	n.t.Helper()
	n.start()
	defer n.kill()
	if v := n.volumes(); !reflect.DeepEqual(v, []string{"v"}) {
		n.t.Errorf("%s: volumes %v", when, v)
	}
	if err := n.create("w", 1, n.brick("w")); err != nil {
		n.t.Errorf("%s: volume create: %v", when, err)
	}
	if got := n.uuid(); got != uuid {
		n.t.Errorf("%s: the node has the UUID %s, want %s", when, got, uuid)
	}
}

// alone makes a node without peers that has every state file, and returns its UUID.
func alone(t *testing.T, n *testNode) string {
	t.Helper()
	if err := n.create("v", 1, n.brick("v")); err != nil {
		t.Fatal(err)
	}
	uuid := n.uuid()
	n.kill()
	log := slog.New(slog.DiscardHandler)
	if err := portmap.Open(filepath.Join(n.dir, "ports.json"), n.host, portmap.Base, log).Keep(n.brick("v"),
		portmap.Base); err != nil {
		t.Fatal(err)
	}
	// As after a detach.
	text := []byte(`{"pool":"","key":null,"life":0,"boot":0,"seeds":null,"seen":{}}`)
	if err := durable.WriteFile(filepath.Join(n.dir, "pool.json"), text, 0o600); err != nil {
		t.Fatal(err)
	}
	return uuid
}

// A daemon starts and has everything, whichever of its state files was truncated.
func TestDamagedStateFiles(t *testing.T) {
	n := testNodes(t, 20, 1)[0]
	uuid := alone(t, n)
	good := t.TempDir()
	if err := os.CopyFS(filepath.Join(good, "state"), os.DirFS(n.dir)); err != nil {
		t.Fatal(err)
	}
	for _, name := range stateFiles {
		st, err := os.Stat(filepath.Join(good, "state", name))
		if err != nil {
			t.Fatal(err)
		}
		for _, size := range []int64{0, 1, st.Size() / 2, st.Size() - 2} {
			if err := os.RemoveAll(n.dir); err != nil {
				t.Fatal(err)
			}
			if err := os.CopyFS(n.dir, os.DirFS(filepath.Join(good, "state"))); err != nil {
				t.Fatal(err)
			}
			if err := os.Truncate(filepath.Join(n.dir, name), size); err != nil {
				t.Fatal(err)
			}
			n.checkKept(name+" was cut short", uuid)
		}
	}
}

// A daemon has everything after its machine lost power.
func TestStatePowerLoss(t *testing.T) {
	tier.Root(t)
	dir := t.TempDir()
	run := func(name string, args ...string) {
		t.Helper()
		if out, err := exec.Command(name, args...).CombinedOutput(); err != nil {
			t.Fatalf("%s %q: %v: %s", name, args, err, out)
		}
	}
	image, disk := filepath.Join(dir, "image"), filepath.Join(dir, "disk")
	if err := os.Mkdir(disk, 0o755); err != nil {
		t.Fatal(err)
	}
	run("truncate", "-s", "320M", image)
	run("mkfs.xfs", "-q", image)
	mount := func() { run("mount", "-o", "loop", image, disk) }
	mount()
	t.Cleanup(func() { exec.Command("umount", disk).Run() })
	n := testNodesIn(t, 21, 1, disk)[0]
	uuid := alone(t, n)
	run("xfs_io", "-x", "-c", "shutdown", disk) // what is not on the disk is gone
	run("umount", disk)
	mount()
	for _, name := range stateFiles {
		if st, err := os.Stat(filepath.Join(n.dir, name)); err != nil || st.Size() == 0 {
			t.Errorf("%s is lost: %v", name, err)
		}
	}
	n.checkKept("after the loss of power", uuid)
}

// A member whose log is damaged comes back by what the error says. It has forgotten its votes, so it needs a new life.
func TestDamagedLogOfMember(t *testing.T) {
	n := testNodes(t, 29, 3)
	a, c := n[0], n[2]
	mustProbe(t, a, n[1], c)
	if err := a.create("v", 1, c.brick("v")); err != nil {
		t.Fatal(err)
	}
	wantPool(t, a, "2 voter; 3 voter; 1 voter")
	c.kill()
	if err := os.Truncate(filepath.Join(c.dir, store.LogName), 1); err != nil {
		t.Fatal(err)
	}
	_, advice := pool.Open(t.Context(), pool.Config{Dir: c.dir, Log: slog.New(slog.DiscardHandler)})
	wantRefusal(t, advice, "probe this node")
	_, todo, _ := strings.Cut(advice.Error(), "If this node has peers")
	for _, name := range append([]string{"snapshots"}, stateFiles...) {
		if name == store.LogName || strings.Contains(todo, name) {
			if err := os.RemoveAll(filepath.Join(c.dir, name)); err != nil {
				t.Fatal(err)
			}
		}
	}
	c.start()
	mustProbe(t, a, c)
	wantPool(t, c, "1 voter; 2 voter; 3 voter")
	if v := c.volumes(); !reflect.DeepEqual(v, []string{"v"}) {
		t.Errorf("volumes of the node that was taken in anew: %v", v)
	}
	var saved struct{ Life int }
	text, err := os.ReadFile(filepath.Join(c.dir, "pool.json"))
	if err != nil || json.Unmarshal(text, &saved) != nil || saved.Life == 0 {
		t.Errorf("the node votes in its old life with a new log (%v), after: %v", err, advice)
	}
}
