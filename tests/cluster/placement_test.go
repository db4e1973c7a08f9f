package cluster

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	dhtlayout "github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/tests/tier"
)

// setsWith counts the sets that have a range of a directory.
func (c *cluster) setsWith(dir string) (sets int) {
	for i := 0; i < len(c.bricks); i += max(c.layout.set, 1) {
		value := make([]byte, 16)
		if _, err := unix.Getxattr(c.bricks[i]+"/"+dir, dhtlayout.Xattr, value); err != nil {
			continue
		}
		if e, _ := dhtlayout.Parse(value); e.InUse() {
			sets++
		}
	}
	return sets
}

func (c *cluster) awaitWide(dir string) {
	c.T.Helper()
	c.WaitFor(time.Minute, func() error {
		if sets := c.setsWith(dir); sets < 2 {
			return fmt.Errorf("%s is on %d sets", dir, sets)
		}
		return nil
	})
}

// TestSubtreesStayAndWiden: trees are dealt to the sets and stay there. A large file widens its directory, while its
// mount buffers other changes there, or although its client exits at once.
func TestSubtreesStayAndWiden(t *testing.T) {
	t.Parallel()
	c := start(t, together(twoArbiters))
	m := c.mount("")
	c.Sh("cd %s && for t in a b; do mkdir -p $t/x/y && for f in $(seq 20); do echo $f >$t/x/$f.new && "+
		"mv $t/x/$f.new $t/x/y/$f; done; done && sync -f .", m.path("."))
	if first, second := files(t, c.bricks[0]), files(t, c.bricks[3]); first != 20 || second != 20 {
		t.Errorf("the sets have %d and %d files, want one tree of 20 each", first, second)
	}
	if linktos := c.Sh("find %s %s -name .glusterfs -prune -o -type f -perm 1000 -print", c.bricks[0],
		c.bricks[3]); linktos != "" {
		t.Errorf("there are linkto files:\n%s", linktos)
	}

	c.Sh("cd %s && for f in $(seq 500); do echo $f >$f; [ $f != 100 ] || truncate -s 1G image; done", m.path("a"))
	c.awaitWide("a")
	c.Sh("cd %s && for f in $(seq 500); do read got <$f && [ $got = $f ] || exit 1; done", c.mount("").path("a"))

	c.Sh("cd %s && yes | head -c 256M >image && %s fs cp image gofs://%s/v/b/image", c.Dir, gofs, c.Addr)
	if c.setsWith("b") != 2 || c.setsWith("b/x") != 1 {
		t.Errorf("b is on %d sets and b/x on %d, want 2 and 1", c.setsWith("b"), c.setsWith("b/x"))
	}
}

// TestManyNamesWiden has two mounts fill a directory until it is wide, and a little longer.
func TestManyNamesWiden(t *testing.T) {
	tier.All(t)
	t.Parallel()
	c := start(t, together(twoArbiters))
	mounts, made := []*mounted{c.mount(""), c.mount("")}, 0
	c.Sh("mkdir %s && sync -f %[1]s", mounts[0].path("flat"))
	for more := 2; more > 0 && made < 100_000; {
		for range 1000 {
			if err := os.WriteFile(mounts[made/1000%2].path(fmt.Sprint("flat/f", made)), nil, 0o644); err != nil {
				t.Fatal(err)
			}
			made++
		}
		if c.setsWith("flat") > 1 {
			more--
		}
	}
	if listed := len(strings.Fields(c.Sh("ls %s", c.mount("").path("flat")))); listed != made || made <= 10_000 ||
		c.setsWith("flat") != 2 {
		t.Errorf("%d of %d files are listed, on %d sets", listed, made, c.setsWith("flat"))
	}
}
