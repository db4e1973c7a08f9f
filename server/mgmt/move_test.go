package mgmt

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/gofs/gofs/protocol/mgmt"
)

const unmoved = "a v-client-0, b v-client-1, c v-client-2"

func (b *memBricks) set(f func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	f()
}

// moveInBackground moves brick b to new. The result waits for the command.
func (n *testNode) moveInBackground() (result func() error) {
	var wg sync.WaitGroup
	var err error
	wg.Go(func() { err = n.replace("replace", "b", "new", true) })
	n.t.Cleanup(wg.Wait)
	return func() error { wg.Wait(); return err }
}

// awaitMoveWaiting returns when the only job waits for a reason.
func (n *testNode) awaitMoveWaiting(t *testing.T, reason string) {
	t.Helper()
	eventually(t, func() string {
		var jobs []mgmt.Job
		err := n.do(func(ctx context.Context, c *mgmt.Client) (err error) {
			jobs, err = mgmt.JobList.Call(ctx, c, &mgmt.NameReq{Name: "v"})
			return err
		})
		if len(jobs) != 1 || !strings.Contains(jobs[0].Waiting, reason) {
			return fmt.Sprintf("the jobs are %+v, %v; want one that waits because %s", jobs, err, reason)
		}
		return ""
	})
}

// A daemon starts its bricks from state.json. Without the hold there, it could start one whose copy has taken over.
func TestMoveEndsOnlyIfHoldIsSaved(t *testing.T) {
	n, _ := changing(t, 201, 3, 0)
	saved := filepath.Join(n.dir, "state.json")
	for os.Mkdir(saved, 0o700) != nil { // nothing can be renamed over a directory
		os.Remove(saved)
	}
	n.bricks.set(func() {
		n.bricks.lastRound = func() bool { t.Error("the brick was asked for its last round"); return true }
	})
	wantRefusal(t, n.replace("replace", "b", "new", true), "state.json")
	n.want(t, unmoved, "a b c")
}

func TestMoveStopsItsBrickOnlyThreeTimes(t *testing.T) {
	n, _ := changing(t, 202, 3, 0)
	var stops atomic.Int32
	n.bricks.set(func() { n.bricks.lastRound = func() bool { return stops.Add(1) > 3 } })
	wantRefusal(t, n.replace("replace", "b", "new", true), "its last step has failed 3 times")
	n.want(t, unmoved, "a b c")
}

// The daemon's files are put back as they were between the hold and the commit, which is what a kill would leave.
func TestMoveSurvivesKillDuringCutover(t *testing.T) {
	n, _ := changing(t, 203, 3, 0)
	sh := func(script string) {
		if out, err := exec.Command("sh", "-ec", script, "sh", n.dir).CombinedOutput(); err != nil {
			t.Errorf("%v: %s", err, out)
		}
	}
	n.bricks.set(func() {
		n.bricks.lastRound = func() bool { sh(`mkdir $1.killed; cp $1/raft.db $1/state.json $1.killed`); return true }
	})
	if err := n.replace("replace", "b", "new", true); err != nil {
		t.Fatal(err)
	}
	n.kill()
	sh(`grep -q '"held"' $1.killed/state.json; cp $1.killed/* $1`)

	n.start() // its bricks do not answer yet, so the next attempt cannot end
	n.awaitMoveWaiting(t, "Cannot get the pending heals")
	n.want(t, unmoved, "a b c")
	n.use(&asked{})
	eventually(t, func() string {
		if got := n.running(); got != "a c new" {
			return "running are " + got
		}
		return ""
	})
}

// Like the clone of a snapshot, that of a stopped volume has no temporary snapshot which would show it.
func TestMoveWaitsForClone(t *testing.T) {
	n, _ := changing(t, 204, 3, 0)
	copying, begun := context.WithCancel(t.Context())
	blocked, unblock := context.WithCancel(t.Context())
	n.bricks.set(func() { n.bricks.task = func() { begun(); <-blocked.Done() } })
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait)
	wg.Go(func() {
		defer begun()
		t.Log(n.do(func(ctx context.Context, c *mgmt.Client) error {
			if err := mgmt.VolumeStop.Do(ctx, c, &mgmt.VolumeReq{Name: "v"}); err != nil {
				return err
			}
			return mgmt.VolumeClone.Do(ctx, c, &mgmt.CloneReq{Name: "clone", Source: "v"})
		}))
	})
	<-copying.Done()
	if _, err := n.startVolume("v"); err != nil {
		t.Fatal(err)
	}
	result := n.moveInBackground()
	n.awaitMoveWaiting(t, "the volume is being cloned")
	if unblock(); result() != nil {
		t.Error(result())
	}
}

// Balancing avoids such a device.
func TestMoveRecordsThatItsTargetFailed(t *testing.T) {
	n, _ := changing(t, 205, 3, 0)
	n.bricks.set(func() { n.bricks.badDisk = "input/output error" })
	wantRefusal(t, n.replace("replace", "b", "new", true), "input/output error")
	n.kill()
	if state, err := os.ReadFile(n.dir + "/state.json"); !strings.Contains(string(state), `"targetFailed":true`) {
		t.Errorf("the state is %s, %v", state, err)
	}
}

func TestServerCannotBeLabelledDraining(t *testing.T) {
	n := testNodes(t, 206, 1)[0]
	wantRefusal(t, n.do(func(ctx context.Context, c *mgmt.Client) error {
		return mgmt.PeerSet.Do(ctx, c, &mgmt.PeerSetReq{Host: n.host, State: mgmt.Emptying})
	}), "gofs device drain")
}
