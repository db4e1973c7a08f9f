package cluster

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gofs/gofs/tests/brickdiff"
	"github.com/gofs/gofs/tests/placement"
	"github.com/gofs/gofs/tests/tier"
)

// makeSubtrees is a script that makes the trees t0 to t5. Placement deals them to the sets.
const makeSubtrees = `for t in 0 1 2 3 4 5; do mkdir -p t$t/a/b/c t$t/a/empty/too; (cd t$t/a; seq $t 99999 >b/large
	for f in 1 2 3; do echo $t $f >b/c/$f; done; ln b/c/1 b/link; ln -s 1 b/c/symlink; mkfifo b/fifo
	chown 7:8 b empty; chmod 2750 b/c empty/too; setfattr -n user.tree -v t$t b empty/too); done`

// subvolumes returns the sets of a plain or replicated volume, with those that have left it.
func (c *cluster) subvolumes() (subs []placement.Subvolume) {
	kind := "client"
	if c.layout.set > 1 {
		kind = "replicate"
	}
	for set := range slices.Chunk(c.bricks, c.layout.set) {
		subs = append(subs, placement.Subvolume{Name: fmt.Sprintf("%s-%s-%d", c.vol, kind, len(subs)), Brick: set[0]})
	}
	return subs
}

// subtreesBySet checks that what makeSubtrees has made is sole, and that each set has some. It returns their paths.
func (c *cluster) subtreesBySet() [][]string {
	c.T.Helper()
	subs := c.subvolumes()
	on := make([][]string, len(subs))
	for i := range 6 {
		dir := fmt.Sprintf("t%d/a", i)
		set, err := placement.SoleOn(subs, dir)
		if err != nil {
			c.T.Fatal(err)
		}
		on[set] = append(on[set], dir)
	}
	if slices.ContainsFunc(on, func(dirs []string) bool { return len(dirs) == 0 }) {
		c.T.Fatalf("the sets have the subtrees %v", on)
	}
	return on
}

// expectTwin compares a mount with the twin.
func (c *twinned) expectTwin(when string, m *mounted) {
	c.T.Helper()
	if d := brickdiff.Differences(snapshot(c.T, c.Dir+"/twin"), snapshot(c.T, m.dir)); d != "" {
		c.T.Fatalf("%s, %s differs from its twin: %.3000s", when, m.dir, d)
	}
}

// The set that leaves has the only copies of whole subtrees, also of empty directories, and of their attributes.
func TestDrainOfSubtrees(t *testing.T) {
	t.Parallel()
	for name, lay := range map[string]layout{"one of three": plain3, "one of two": twoArbiters} {
		t.Run(name, func(t *testing.T) {
			if lay.set > 1 {
				tier.All(t)
			}
			t.Parallel()
			c := startTwinned(t, together(lay))
			c.both(makeSubtrees)
			on := c.subtreesBySet()
			leaving, staying := on[0][0], on[1][0]
			remove := func(what string) string {
				return c.Must(strings.Fields(fmt.Sprintf("volume remove-brick v %s %s",
					strings.Join(c.brickNames()[:lay.set], " "), what))...)
			}

			remove("start")
			c.both(fmt.Sprintf("mkdir -p %s/empty/during/x; echo during >%[1]s/empty/during/f", leaving))
			c.WaitFor(2*time.Minute, func() error { return ended(remove("status")) })
			c.both(fmt.Sprintf("mkdir -p %s/b/after/x; echo after >%[1]s/b/after/f", leaving))
			remove("commit")
			for _, b := range c.bricks[:lay.set] {
				if n := files(t, b); n > 0 {
					t.Errorf("the drained brick %s has %d files", b, n)
				}
			}
			c.expectTwin("after the drain", c.m)
			c.both(fmt.Sprintf("mv %s/b/c %s/empty; mv %[2]s/b/large %[1]s/empty/too; rm -r %[1]s/b", leaving, staying))
			c.expectTwin("after more changes", c.mount(""))
			if err := placement.Check(c.subvolumes()[1:]); err != nil {
				t.Error(err)
			}
		})
	}
}

// A restore brings back sole directories that have been distributed, moved or removed since, and only on their sets.
func TestRestoreOfSubtrees(t *testing.T) {
	tier.All(t)
	t.Parallel()
	h := startHistory(t, together(twoArbiters))
	h.both(makeSubtrees)
	on := h.subtreesBySet()
	sole := h.take()
	mix := fmt.Sprintf(`mv %s/b/large %s/b/c/moved; mv %[2]s/empty %[1]s/b/c; rm -r %[3]s; mkdir -p %[3]s/new/x`,
		on[0][0], on[1][0], on[0][1])
	h.both(mix)
	h.wantCopies(6, on[1][0]+"/b/c")
	mixed := h.take()
	h.both("rm -r t?")
	h.expectAll()

	restore := func(name string) {
		t.Helper()
		h.m.umount()
		h.run("volume stop v")
		h.run("snapshot restore %s", name)
		h.run("volume start v")
		h.m.attach("")
		h.expect(name, h.m.dir)
		if err := placement.Check(h.subvolumes()); err != nil {
			t.Errorf("after the restore of %s: %v", name, err)
		}
	}
	restore(sole)
	if got := h.subtreesBySet(); !slices.EqualFunc(got, on, slices.Equal) {
		t.Errorf("the sets have the subtrees %v, and had %v", got, on)
	}
	h.Sh("set -e; cd %s; %s; sync -f .", h.m.dir, mix)
	h.expect(mixed, h.m.dir)
	h.Sh("cd %s && rm -r t? && sync -f .", h.m.dir)
	restore(mixed)
	h.WaitFor(time.Minute, h.unclean)
}
