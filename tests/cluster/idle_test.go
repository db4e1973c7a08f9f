package cluster

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
)

// connectedSets lists the sets that have a brick to which a mount is connected.
func (c *cluster) connectedSets() (sets []int) {
	var answer struct {
		Result struct {
			Volumes []struct {
				Bricks []struct{ Clients []mgmt.ClientInfo }
			}
		}
	}
	if err := json.Unmarshal([]byte(c.Must("volume", "status", c.vol, "clients", "--json")), &answer); err != nil {
		c.T.Fatal(err)
	}
	for i, b := range answer.Result.Volumes[0].Bricks {
		if slices.ContainsFunc(b.Clients, func(c mgmt.ClientInfo) bool { return c.Mount }) {
			sets = append(sets, i/c.layout.set)
		}
	}
	return slices.Compact(sets)
}

func (c *cluster) awaitConnected(sets ...int) {
	c.T.Helper()
	c.WaitFor(30*time.Second, func() error {
		if got := c.connectedSets(); !slices.Equal(got, sets) {
			return fmt.Errorf("mounts are connected to the sets %v, want %v", got, sets)
		}
		return nil
	})
}

// treeOn makes a directory in the root whose files are on a set, and returns its name.
func (c *cluster) treeOn(m *mounted, set int) string {
	for i := range 20 {
		name := fmt.Sprint("tree", set, "-", i)
		c.Sh("cd %s && mkdir -p %s/a/b/c && echo old >%[2]s/a/b/c/f && sync -f .", m.dir, name)
		if _, err := os.Stat(c.bricks[set*c.layout.set] + "/" + name + "/a/b/c/f"); err == nil {
			return name
		}
	}
	c.T.Fatalf("no tree is placed on set %d", set)
	return ""
}

// idling returns a layout of three sets whose connections are closed after a second.
func idling(words string, set int) layout {
	return together(layout{words: words, bricks: 3 * set, set: set, heals: true,
		options: []string{"network.idle-timeout", "1"}})
}

// An idle mount keeps only the first set, and those on which it has a file open. It misses no change meanwhile, and
// needs no daemon to connect again.
func TestIdleMountDisconnects(t *testing.T) {
	t.Parallel()
	c := start(t, idling("replica 2", 2))
	m, other := c.mount(""), c.mount("")
	one, two := c.treeOn(m, 1)+"/a/b/c", c.treeOn(m, 2)+"/a/b/c"
	c.Sh("cd %s && mv %s/f %[2]s/g && cat %[2]s/g && ls %[2]s && sync -f .", m.dir, two)
	locked, err := os.Open(m.path(one + "/f"))
	if err := cmp.Or(err, syscall.Flock(int(locked.Fd()), syscall.LOCK_EX)); err != nil {
		t.Fatal(err)
	}
	defer locked.Close()
	c.awaitConnected(0, 1)

	c.Sh("cd %s && ! flock -n %s/f true && echo new >%s/g && touch %[3]s/h && sync -f .", other.dir, one, two)
	locked.Close()
	c.awaitConnected(0)
	c.KillDaemon()
	c.Sh("cd %s && grep -q new g && test \"$(ls | xargs)\" = 'g h' && mv g i && sync -f .", m.path(two))
	c.Start()
	c.awaitConnected(0)
	c.checkClean()
}

// A mount finds out that a brick has died or restarted while it had no connection.
func TestBricksFailBesideIdleMount(t *testing.T) {
	t.Parallel()
	c := start(t, idling("replica 3", 3))
	m := c.mount("")
	dir := m.path(c.treeOn(m, 1) + "/a/b/c")
	c.awaitConnected(0)
	c.kill(3)
	c.waitOnline()
	defer c.hold(4)()
	c.Sh("cd %s && grep -q old f && echo new >f && mv f g && sync -f . && grep -q new g", dir)
}

// A mount of a subtree needs only that set, also to sync.
func TestMountOfSubtreeNeedsOneSet(t *testing.T) {
	t.Parallel()
	c := start(t, idling("replica 2", 2))
	m := c.mount("")
	tree := c.treeOn(m, 2)
	m.umount()
	m.attach("/" + tree + "/a/b")
	work := func() {
		c.Sh("cd %s && mkdir d && echo x >d/f && sync d/f && mv d/f c/g && ls -l c && rm c/g && rmdir d && "+
			"sync -f .", m.dir)
	}
	c.WaitFor(30*time.Second, func() error {
		if work(); !slices.Equal(c.connectedSets(), []int{0, 2}) {
			return fmt.Errorf("the mount is connected to the sets %v", c.connectedSets())
		}
		return nil
	})
	for began := time.Now(); time.Since(began) < 6*time.Second; time.Sleep(200 * time.Millisecond) {
		if work(); slices.Contains(c.connectedSets(), 1) {
			t.Fatal("the mount has connected to a set that it does not need")
		}
	}
}
