package mgmt

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pkg/xattr"

	"github.com/gofs/gofs/protocol/mgmt"
)

// drained drains b's brick y, and waits until the job has ended as state.
func drained(t *testing.T, m *movers, a, b *testNode, state mgmt.JobState) {
	t.Helper()
	m.set(func() { m.state[b.host] = state })
	if _, err := a.removal("start", b.brick("y")); err != nil {
		t.Fatal(err)
	}
	eventually(t, func() string {
		if r, err := a.removal("status", b.brick("y")); err != nil || r.Job.State != state {
			return "it has not ended"
		}
		return ""
	})
}

// addForced adds a brick to the volume.
func (n *testNode) addForced(brick string) (r *mgmt.VolumeReply, err error) {
	err = n.do(func(ctx context.Context, c *mgmt.Client) error {
		r, err = mgmt.VolumeAddBrick.Call(ctx, c, &mgmt.AddReq{Name: "v", Bricks: []string{brick}, Force: true})
		return err
	})
	return r, err
}

// TestCommitLosesNothing: commit is refused while the brick has a file, whatever its name, or may get one.
func TestCommitLosesNothing(t *testing.T) {
	a, b := twoNodes(t, 141)
	drained(t, newMovers(a, b), a, b, mgmt.JobCompleted)
	dir := filepath.Join(b.dir, "y", "lost+found")
	refused := func(err error, part string) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		_, err = a.removal("commit", b.brick("y"))
		wantRefusal(t, err, part)
		os.RemoveAll(dir)
	}
	refused(os.WriteFile(dir, []byte("x"), 0o644), "/y/lost+found;")
	os.Mkdir(dir, 0o755)
	refused(os.WriteFile(filepath.Join(dir, "file"), []byte("x"), 0o644), "/y/lost+found/file;")
	os.Mkdir(dir, 0o755)
	refused(xattr.Set(dir, "trusted.glusterfs.dht", []byte{15: 1}), "new files in ")
	os.MkdirAll(filepath.Join(b.dir, "y", "B\xe4r", "empty"), 0o755)
	if _, err := a.removal("commit", b.brick("y")); err != nil {
		t.Errorf("with a directory whose name is not UTF-8: %v", err)
	}
}

// TestCommitAfterFailure: a drain that has failed has not seen all directories.
func TestCommitAfterFailure(t *testing.T) {
	a, b := twoNodes(t, 143)
	drained(t, newMovers(a, b), a, b, mgmt.JobFailed)
	_, err := a.removal("commit", b.brick("y"))
	wantRefusal(t, err, "migration has failed")
}

// Doctor would go on advising a commit that is refused.
func TestStopAfterDrainIsComplete(t *testing.T) {
	a, b := twoNodes(t, 144)
	drained(t, newMovers(a, b), a, b, mgmt.JobCompleted)
	if _, err := a.removal("stop", b.brick("y")); err != nil {
		t.Fatal(err)
	}
	var jobs []mgmt.Job
	err := a.do(func(ctx context.Context, c *mgmt.Client) (err error) {
		jobs, err = mgmt.JobList.Call(ctx, c, &mgmt.NameReq{Name: "v"})
		return err
	})
	if err != nil || len(jobs) != 1 || jobs[0].State != mgmt.JobStopped {
		t.Errorf("%+v, %v", jobs, err)
	}
}

// TestLastBrickWhileOtherGoes: a brick that only waits for old clients does not count as one that stays.
func TestLastBrickWhileOtherGoes(t *testing.T) {
	a, b := twoNodes(t, 145)
	m := newMovers(a, b)
	drained(t, m, a, b, mgmt.JobCompleted)
	m.set(func() { m.older = []string{"old-client"} })
	if _, err := a.removal("commit", b.brick("y")); err != nil {
		t.Fatal(err)
	}
	for _, what := range []string{"start", "force"} {
		_, err := a.removal(what, a.brick("x"))
		wantRefusal(t, err, "none of them can receive files")
	}
}

// TestDrainAllWhileNewOneArrives: nor does a new brick that an old client does not know yet.
func TestDrainAllWhileNewOneArrives(t *testing.T) {
	a, b := twoNodes(t, 147)
	m := newMovers(a, b)
	m.set(func() { m.older = []string{"old-client"} })
	if _, err := a.addForced(b.brick("new")); err != nil {
		t.Fatal(err)
	}
	_, err := a.removal("start", a.brick("x"), b.brick("y"))
	wantRefusal(t, err, "none of them can receive files")
}

// neverServes is the name of a brick whose process never serves.
const neverServes = "broken"

// TestAddedBrickNeverServes: such a brick can be removed again.
func TestAddedBrickNeverServes(t *testing.T) {
	a, b := twoNodes(t, 148)
	newMovers(a, b)
	if _, err := a.addForced(b.brick(neverServes)); err != nil {
		t.Fatal(err)
	}
	if _, err := a.removal("force", b.brick(neverServes)); err != nil {
		t.Fatal(err)
	}
	a.want(t, "x v-client-0, y v-client-1", "x")
}

// A job waits for a new brick that never serves. What its status advises can be done.
func TestJobWaitsForBrickThatNeverServes(t *testing.T) {
	a, b := twoNodes(t, 149)
	newMovers(a, b)
	if _, err := a.addForced(b.brick(neverServes)); err != nil {
		t.Fatal(err)
	}
	j, err := a.rebalance(mgmt.OrderStart)
	if err != nil {
		t.Fatal(err)
	}
	if strings.Contains(j.Waiting, "stop the task") {
		if _, err := a.rebalance(mgmt.OrderStop); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := a.removal("force", b.brick(neverServes)); err != nil {
		t.Errorf("%s: %v", j.Waiting, err)
	}
}
