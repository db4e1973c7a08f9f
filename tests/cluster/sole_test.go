package cluster

import (
	"fmt"
	"os"
	"testing"
	"time"
)

// copiesOfDirectory counts the bricks that have a directory.
func (c *cluster) copiesOfDirectory(path string) (n int) {
	for _, b := range c.bricks {
		if _, err := os.Stat(b + "/" + path); err == nil {
			n++
		}
	}
	return n
}

func (c *cluster) wantCopies(want int, paths ...string) {
	c.T.Helper()
	c.WaitFor(time.Minute, func() error {
		for _, path := range paths {
			if n := c.copiesOfDirectory(path); n != want {
				return fmt.Errorf("%s is on %d bricks, want %d", path, n, want)
			}
		}
		return nil
	})
}

// A directory gets copies on other sets when a file comes from there, after GlusterFS has served its bricks, or on
// request. A snapshot keeps it as it was.
func TestSoleDirectoriesAreDistributed(t *testing.T) {
	t.Parallel()
	c := start(t, together(layout{words: "replica 2", bricks: 4, set: 2, heals: true}))
	m := c.mount("")
	c.Sh("cd %s && mkdir -p a/x/y a/z b/x/y && echo moved >b/x/y/f && sync -f .", m.dir)
	c.wantCopies(2, "a/x", "a/x/y", "a/z", "b/x")
	c.WaitFor(time.Minute, func() error { _, err := c.Try("snapshot", "create", "s", "v", "no-timestamp"); return err })

	c.Sh("cd %s && mv b/x/y/f a/x/f && sync -f .", m.dir)
	c.wantCopies(4, "a", "a/x")
	c.wantCopies(2, "a/x/y", "a/z", "b/x")
	c.soon("cd %s && grep -q moved a/x/f && grep -q moved b/x/.snaps/s/y/f && test $(find .snaps/s/ | wc -l) = 9",
		c.mount("").dir)

	c.Must("volume", "stop", "v")
	for _, b := range c.bricks {
		c.Sh("rmdir %s/.glusterfs/unlink/gofs-sole-marks", b) // as GlusterFS does when it starts
	}
	c.Must("volume", "start", "v")
	c.soon("cd %s && ls a/z && mkdir -p c/x/y && sync -f .", c.mount("").dir)
	c.wantCopies(4, "a/z")
	c.wantCopies(2, "c/x/y")

	c.Must("volume", "set", "v", "cluster.sole-directories", "off")
	c.WaitFor(time.Minute, func() error { _, err := c.Try("volume", "heal", "v", "full"); return err })
	c.wantCopies(4, "a/x/y", "b/x/y", "c/x/y")
}
