package cluster

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// removedNames returns the paths of the hidden names of removed files, on all bricks.
func (c *cluster) removedNames() (paths []string) {
	for _, b := range c.bricks {
		found, _ := filepath.Glob(b + "/.gofs-removed-*")
		paths = append(paths, found...)
	}
	return paths
}

// TestNamelessLeftoversGo gives two files the names that a dead mount would have left. Another mount hides both, and
// removes each when it is not open.
func TestNamelessLeftoversGo(t *testing.T) {
	t.Parallel()
	c := start(t, twoArbiters)
	c.must("volume", "set", "v", "cluster.lookup-optimize", "off") // a name may not be where its hash says
	first := c.mount("")
	c.sh("cd %s && echo a > closed && echo b > open && sync . closed open", first.dir)
	f, err := os.OpenFile(first.path("open"), os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	c.waitFor(time.Minute, c.unclean)
	var name string
	for _, file := range []string{"closed", "open"} {
		for i, b := range c.bricks {
			if _, err := os.Lstat(filepath.Join(b, file)); err == nil {
				name = ".gofs-removed-" + c.gfid(i, file)
				c.sh("cd %s && mv %s %s", b, file, name)
			}
		}
	}
	second := c.mount("")
	awaitLeft := func(want int) {
		c.waitFor(time.Minute, func() error {
			if names, err := os.ReadDir(second.dir); err != nil || len(names) > 0 {
				t.Fatalf("the volume has %v, %v", names, err)
			}
			if left := c.removedNames(); len(left) != want {
				return fmt.Errorf("the bricks have %v", left)
			}
			return nil
		})
	}
	awaitLeft(3)
	if _, err := os.ReadFile(second.path(name)); !os.IsNotExist(err) {
		t.Errorf("reading %s: %v", name, err)
	}
	if left := c.removedNames(); len(left) != 3 || filepath.Base(left[0]) != name {
		t.Errorf("the bricks have %v, want three copies of the open file", left)
	}
	f.Close()
	awaitLeft(0)
}
