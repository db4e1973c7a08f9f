package cluster

import (
	"flag"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/tests/difftree"
	"github.com/gofs/gofs/tests/gofsd"
)

var healSeed = flag.Uint64("healseed", 0, "seed of TestHeals; 0: another one each time")

// TestHeals kills one brick after the other while a tree is changed at random, and lets the heal daemon make the copies
// equal. After each round all bricks have the same tree and no marks. The mount equals a local directory that was
// changed in the same way.
func TestHeals(t *testing.T) {
	for name, lay := range map[string]layout{"arbiter": arbiter, "replica 3": replica3} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			lay.heals = true
			seed := *healSeed
			if seed == 0 {
				seed = uint64(time.Now().UnixNano())
			}
			t.Logf("to repeat: -run TestHeals -healseed %d", seed)
			c := start(t, lay)
			m := c.mount("")
			twin := difftree.New(seed, m.path("."), t.TempDir())
			change(t, twin, 100)
			for round := range 6 {
				killed := round % lay.bricks
				c.kill(killed)
				change(t, twin, 150)
				c.waitOnline()
				if round%2 == 1 {
					change(t, twin, 50) // while it is healed
				}
				c.WaitFor(90*time.Second, c.unclean)
				if t.Failed() {
					c.Must("volume", "heal", c.vol, "info")
					t.Logf("round %d, brick %d was killed:\n%s", round, killed, c.Must("volume", "heal", c.vol, "info"))
					return
				}
				if err := twin.Compare(); err != nil {
					t.Fatal(err)
				}
			}
			if out := c.Must("volume", "heal", c.vol, "info", "summary"); strings.Count(out,
				"Total Number of entries: 0") != lay.bricks {
				t.Errorf("heal info summary after all that:\n%s", out)
			}
		})
	}
}

// change makes n random changes.
func change(t *testing.T, w *difftree.Trees, n int) {
	t.Helper()
	if err := w.Change(n); err != nil {
		t.Fatal(err)
	}
}

// TestNothingToHeal: while programs make and write files, and nothing is wrong, nothing is said to need healing.
func TestNothingToHeal(t *testing.T) {
	lay := arbiter
	lay.heals = true
	c := start(t, lay)
	m := c.mount("")
	done := make(chan string)
	go func() {
		out, err := gofsd.Shell(time.Minute, "cd %s && for i in 1 2 3 4 5; do (for k in $(seq 40); do dd if=/dev/zero "+
			"of=f$i.$k bs=64k count=16 2>&1 || exit; done) & done; wait", m.dir)
		done <- fmt.Sprint(out, err)
	}()
	asked := 0
	for writing := true; writing; asked++ {
		select {
		case <-done:
			writing = false
		default:
		}
		for _, how := range []string{"", "summary"} {
			out := c.Must(strings.Fields("volume heal v info " + how)...)
			if strings.Count(out, "umber of entries: 0") != 3 {
				t.Fatalf("heal info %s while files are written:\n%s", how, out)
			}
		}
	}
	if asked < 3 {
		t.Errorf("asked only %d times", asked)
	}
}

// TestBricksServeInTurn: of two copies one stops in order. When it is back the other one stops. Nothing is healed in
// between. What was moved and removed meanwhile stays so, since the first brick had everything when it went.
func TestBricksServeInTurn(t *testing.T) {
	t.Parallel()
	c := start(t, layout{words: "replica 2", bricks: 2, set: 2, options: []string{"cluster.quorum-type", "none"}})
	m := c.mount("")
	c.Sh("cd %s && mkdir -p dir1/a dir2 gone && touch dir1/a/f gone/f", m.path("."))
	without := func(i int, f func()) {
		t.Helper()
		pid := c.pid(i)
		c.Freeze() // or it would start the brick again
		syscall.Kill(pid, syscall.SIGTERM)
		c.WaitFor(20*time.Second, func() error { return alive(pid) })
		f()
		c.Thaw()
		c.waitOnline()
	}
	without(1, func() {})
	without(0, func() {
		c.WaitFor(20*time.Second, func() error { // the mount may still be connecting to brick 1
			_, err := gofsd.Shell(time.Minute, "cd %s && mv dir1/a dir2 && rm -rf gone", m.path("."))
			return err
		})
	})
	c.Must("volume", "set", "v", "cluster.self-heal-daemon", "on")
	c.WaitFor(60*time.Second, c.unclean)
	if got := c.Sh("cd %s && find . -mindepth 1 | sort | xargs",
		m.path(".")); got != "./dir1 ./dir2 ./dir2/a ./dir2/a/f\n" {
		t.Errorf("there are %s", got)
	}
}
