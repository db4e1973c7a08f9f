package cluster

import (
	"fmt"
	"os"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// TestOneOfTwoCrossingRenamesFails runs "mv a b/d/e/" and "mv b/d a/c/" on two mounts at once.
func TestOneOfTwoCrossingRenamesFails(t *testing.T) {
	for name, lay := range map[string]layout{"one set": replica2, "two sets": twoArbiters, "dispersed": dispersed6} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := start(t, lay)
			a, b := c.mount(""), c.mount("")
			for round := range 15 {
				x, y := a.path(fmt.Sprint(round)), b.path(fmt.Sprint(round))
				c.Sh("mkdir -p %s/a/c %[1]s/b/d/e && ls %s/a/c %[2]s/b/d/e", x, y)
				var first, second error
				var wg sync.WaitGroup
				wg.Go(func() { first = syscall.Rename(x+"/a", x+"/b/d/e/a") })
				wg.Go(func() { second = syscall.Rename(y+"/b/d", y+"/a/c/d") })
				if wg.Wait(); (first == nil) == (second == nil) {
					t.Fatalf("round %d: the renames return %v and %v, want one success", round, first, second)
				}
			}
			c.Sh("test $(find %s -mindepth 1 | wc -l) = 90", c.mount("").dir)
			c.checkClean()
		})
	}
}

// TestFullHealComparesSets: one set has lost a directory, and has a file in place of another.
func TestFullHealComparesSets(t *testing.T) {
	t.Parallel()
	c := start(t, layout{words: "replica 2", bricks: 4, set: 2, heals: true})
	m := c.mount("")
	c.Sh("mkdir -p %s/top/lost %[1]s/top/clash", m.dir)
	m.umount()
	c.Must("volume", "stop", "v")
	for _, b := range c.bricks[2:] {
		c.Sh("cd %s/top && rmdir lost clash && echo data >clash && find ../.glusterfs -xtype l -delete", b)
		if err := unix.Setxattr(b+"/top/clash", "trusted.gfid", []byte("0123456789abcdef"), 0); err != nil {
			t.Fatal(err)
		}
	}
	c.Must("volume", "start", "v")
	c.WaitFor(time.Minute, func() error { _, err := c.Try("volume", "heal", "v", "full"); return err })
	c.WaitFor(time.Minute, func() error {
		if out, _ := c.Try("doctor"); !strings.Contains(out, `"/top/clash"`) {
			return fmt.Errorf("doctor does not name the directory:\n%s", out)
		}
		return nil
	})
	if _, err := os.Stat(c.bricks[2] + "/top/lost"); err != nil {
		t.Error(err)
	}
}

// Without redundancy there is no heal daemon, but the directories still have a copy on every brick.
func TestFullHealWithoutRedundancy(t *testing.T) {
	t.Parallel()
	c := start(t, layout{bricks: 2, set: 1})
	m := c.mount("")
	c.Sh("mkdir -p %s/top/lost", m.dir)
	m.umount()
	c.Must("volume", "stop", "v")
	c.Sh("cd %s && rmdir top/lost && find .glusterfs -xtype l -delete", c.bricks[1])
	c.Must("volume", "start", "v")
	c.Must("volume", "heal", "v", "full")
	c.WaitFor(time.Minute, func() error { _, err := os.Stat(c.bricks[1] + "/top/lost"); return err })
}
