package cluster

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"
)

// A disk dies with changes that the other data brick has missed. It is replaced only with the administrator's consent.
// Then the intact files have two copies again, and the others cannot be read until they are given up or rolled back.
func TestLostChanges(t *testing.T) {
	t.Parallel()
	for _, command := range []string{"reset-brick", "replace-brick"} {
		t.Run(command, func(t *testing.T) {
			t.Parallel()
			c := start(t, arbiter)
			loseDisk(c)
			replaceLostDisk(c, command)
			settleLostChanges(c)
		})
	}
}

// loseDisk leaves brick 1 stale and brick 0 dead. In a only data has changed, and in b names too.
func loseDisk(c *cluster) {
	m := c.mount("")
	c.sh("cd %s && mkdir a b && : >a/empty && for f in a/intact a/f a/g b/intact b/f b/g; do echo old >$f; done && "+
		"sync -f .", m.dir)
	m.remount()
	c.waitFor(20*time.Second, c.unclean)
	pid := c.pid(0)
	release := c.hold(1)
	c.sh("cd %s && for f in a/empty a/f a/g b/f b/g b/created; do echo new >>$f; done && sync -f .", m.dir)
	m.umount()
	c.killAll(pid)
	c.sh("rm -rf %s", c.bricks[0])
	release()
	c.waitFor(30*time.Second, func() error {
		if s := c.status(); s[0].Online || !s[1].Online || !ours(s[1].Pid) {
			return fmt.Errorf("the bricks are %+v", s)
		}
		return nil
	})
}

func replaceLostDisk(c *cluster, command string) {
	dead := c.brickNames()[0]
	words := []string{"volume", command, "v", dead, "start"}
	if command == "replace-brick" {
		c.bricks[0] += "new"
		words = append(words[:4], c.brickNames()[0], "commit", "force")
	}
	if out, err := c.try(words...); err == nil || !strings.Contains(out, "gofs volume set v user.lose-changes yes") {
		c.t.Fatalf("without consent: %v: %s", err, out)
	}
	c.must("volume", "set", "v", "user.lose-changes", "yes")
	// Nothing would be left to say which files are stale.
	out, err := c.try("volume", "remove-brick", "v", "replica", "1", dead, c.brickNames()[2], "force")
	if err == nil || !strings.Contains(out, "only good copy") {
		c.t.Fatalf("remove-brick: %v: %s", err, out)
	}
	c.must(words...)
	if command == "reset-brick" {
		c.must("volume", command, "v", dead, dead, "commit")
	}
	if info := c.must("volume", "info", "v"); !strings.Contains(info, "user.lose-changes: no") {
		c.t.Errorf("the consent outlasts its use:\n%s", info)
	}
	c.waitOnline()
	c.must("volume", "set", "v", "cluster.self-heal-daemon", "on")
}

func settleLostChanges(c *cluster) {
	// doctor heals until the report has everything in want and nothing in unwanted.
	doctor := func(want, unwanted []string) {
		c.t.Helper()
		c.waitFor(25*time.Second, func() error {
			time.Sleep(300 * time.Millisecond)
			c.try("volume", "heal", "v") // refused until the heal daemon runs
			out, _ := c.try("doctor")    // it fails if it finds problems
			for i, s := range append(want, unwanted...) {
				if strings.Contains(out, s) != (i < len(want)) {
					return fmt.Errorf("doctor is wrong about %q:\n%s%s", s, out, c.must("volume", "heal", "v", "info"))
				}
			}
			return nil
		})
	}
	doctor([]string{"in split-brain", `"/a/`, `"/b/created" (no data brick has it`},
		[]string{"Healing is automatic"})
	m := c.mount("")
	wantOld := func(names ...string) {
		c.t.Helper()
		for _, name := range names {
			for _, dir := range []string{m.dir, c.bricks[0], c.bricks[1]} {
				if got, err := os.ReadFile(dir + "/" + name); err != nil || string(got) != "old\n" {
					c.t.Errorf("%s/%s has %q, %v", dir, name, got, err)
				}
			}
		}
	}
	wantOld("a/intact", "b/intact")
	for _, name := range []string{"a/empty", "a/f", "a/g", "b/f", "b/g", "b/created"} {
		if got, err := os.ReadFile(m.path(name)); err == nil {
			c.t.Errorf("%s has lost changes, but reads as %q", name, got)
		}
	}
	for _, name := range []string{"/b", "/a/empty", "/a/f", "/b/f"} {
		c.waitFor(10*time.Second, func() error { // the heal daemon may be looking at it
			_, err := c.try("volume", "heal", "v", "split-brain", "source-brick", c.brickNames()[1], name)
			return err
		})
	}
	c.sh("cd %s && rm a/g b/g && echo old >b/created && sync -f .", m.dir)
	wantOld("a/f", "b/f", "b/created")
	doctor(nil, []string{"split-brain", "to heal", "cannot be healed", "offline"})
	c.waitFor(20*time.Second, c.unclean)
}
