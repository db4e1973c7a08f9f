package cluster

import (
	"fmt"
	"regexp"
	"strconv"
	"testing"
	"time"
)

// calls are the lines of volume profile that tell how often a brick was asked for something.
var calls = regexp.MustCompile(`(?m) ([0-9]+) +([A-Z]+)$`)

// asked returns how often the bricks were asked for what since the last call.
func (c *cluster) asked() map[string]int {
	c.T.Helper()
	n := map[string]int{}
	for _, m := range calls.FindAllStringSubmatch(c.Must("volume", "profile", c.vol, "info", "incremental"), -1) {
		times, _ := strconv.Atoi(m[1])
		n[m[2]] += times
	}
	delete(n, "STATFS") // find and grep ask for the kind of filesystem
	return n
}

// TestSecondLookIsFree: a tree that a mount has looked through is looked through again without a message to a brick,
// although the kernel asks the mount each time. That holds with a stale brick offline, too. Another mount's change is
// seen nevertheless.
func TestSecondLookIsFree(t *testing.T) {
	t.Parallel()
	const always = "attribute-timeout=0,entry-timeout=0,negative-timeout=0"
	c := start(t, arbiter)
	m, other := c.mount(always), c.mount(always)
	c.Sh(`cd %s && for d in 1 2 3; do mkdir $d && for f in $(seq 50); do echo text $f >$d/$f; done; done`, m.dir)
	c.Must("volume", "profile", c.vol, "start")
	look := func() string {
		return c.Sh(`cd %s && ls -lR && find . -type f -newer 1/1 && grep -r 'text 7$' . && test ! -e 1/missing`, m.dir)
	}
	lookIsFree := func() error {
		look()
		c.asked()
		look()
		if n := c.asked(); len(n) > 0 {
			return fmt.Errorf("the bricks were asked for %v", n)
		}
		return nil
	}
	c.WaitFor(20*time.Second, lookIsFree) // until the locks are given up under which the tree was made
	c.Must("volume", "reset-brick", c.vol, c.brickNames()[1], "start")
	c.Sh(`echo missed >%s/1/9`, other.dir)
	c.WaitFor(20*time.Second, lookIsFree)
	c.Sh(`echo 'other text 7' >%s/2/5 && rm %[1]s/3/9`, other.dir)
	if out := c.Sh(`cd %s && grep -r 'text 7$' . | sort && ls 3 | wc -l`, m.dir); out !=
		"./1/7:text 7\n./2/5:other text 7\n./2/7:text 7\n./3/7:text 7\n49\n" {
		t.Errorf("after another mount's changes: %s", out)
	}
}

// With the mount options sync and dirsync, the bricks have synced a change when its call returns.
func TestSyncMounts(t *testing.T) {
	t.Parallel()
	c := start(t, arbiter)
	c.Must("volume", "profile", c.vol, "start")
	names := []string{"mkdir d", ": >d/f", "ln d/f d/g", "ln -s f d/s", "mkfifo d/p", "mv d/g h", "rm h", "rm -r d"}
	for _, m := range []struct {
		option, fop string
		commands    []string
	}{{"dirsync", "FSYNCDIR", names}, {"sync", "FSYNCDIR", names}, {"sync", "FSYNC", []string{"echo x >w"}}} {
		dir := c.mount(m.option).dir
		c.Sh("findmnt -no OPTIONS %s | grep -w %s", dir, m.option)
		for _, command := range m.commands {
			c.asked()
			if c.Sh("cd %s && %s", dir, command); c.asked()[m.fop] < 2 {
				t.Errorf("-o %s: no %s on a quorum after %q", m.option, m.fop, command)
			}
		}
	}
}
