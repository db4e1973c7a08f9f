package cluster

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/gofs/gofs/tests/gofsd"
)

// TestDataBeforeTheVolume: bricks have directories and files from before the volume was made, on one brick or on
// several. Two mounts look at them at once. All can be used, and become equal on all bricks of a set.
func TestDataBeforeTheVolume(t *testing.T) {
	for name, c := range map[string]struct {
		lay layout
		on  []int // bricks with data
	}{
		"replica 2, on one":              {layout{words: "replica 2", bricks: 2, set: 2}, []int{0}},
		"replica 2, on the second":       {layout{words: "replica 2", bricks: 2, set: 2}, []int{1}},
		"arbiter, on one":                {arbiter, []int{0}},
		"replica 3, on all":              {replica3, []int{0, 1, 2}},
		"distributed, on all":            {plain3, []int{0, 1, 2}},
		"distributed replica 2, on four": {layout{words: "replica 2", bricks: 6, set: 2}, []int{0, 1, 2, 4}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			lay := c.lay
			lay.heals = lay.set > 1
			want := map[string]bool{}
			lay.before = func(cl *cluster) {
				for _, i := range c.on {
					own := 0 // replicas have the same files, with their times, as copies have; sets have others
					if lay.set > 0 {
						own = i / lay.set
					}
					cl.Sh(`mkdir -p %s/a/b/c && cd %[1]s &&
						for f in x%[2]d a/y%[2]d a/b/z%[2]d a/b/c/w%[2]d; do echo $f >$f; done &&
						chmod 751 a/b && ln a/y%[2]d a/b/link%[2]d && ln -s x%[2]d s%[2]d &&
						find . -type f -exec touch -d @1600000000 {} +`, cl.bricks[i], own)
					for _, f := range []string{"x%d", "a/y%d", "a/b/z%d", "a/b/c/w%d", "a/b/link%d", "s%d"} {
						want[fmt.Sprintf(f, own)] = true
					}
				}
				time.Sleep(1100 * time.Millisecond) // what is younger may be in the making
			}
			cl := start(t, lay)
			cl.Must("volume", "bitrot", cl.vol, "scrub", "status") // fails without checksums
			m, n := cl.mount(""), cl.mount("")
			// what one brick of a set has can be used when the others have it, too
			if lay.set > len(c.on) || lay.bricks > lay.set && lay.set > 1 {
				gofsd.Shell(time.Minute, "ls -lR %s %s", m.dir, n.dir)
				cl.WaitFor(60*time.Second, cl.unclean)
			}
			looked := make(chan string, 2)
			for _, dir := range []string{m.dir, n.dir} {
				go func() {
					out, err := gofsd.Shell(time.Minute, "cd %s && ls -lR . && find . -type f -exec cat {} +", dir)
					if err != nil {
						out += err.Error()
					} else {
						out = ""
					}
					looked <- out
				}()
			}
			for range 2 {
				if out := <-looked; out != "" {
					t.Errorf("looking at all: %s", out)
				}
			}
			seen := strings.Fields(cl.Sh("cd %s && find . -mindepth 1 ! -type d | sed s,./,,", m.dir))
			if len(seen) != len(want) {
				for _, b := range cl.bricks {
					t.Log(cl.Sh("cd %s && find . -path ./.glusterfs -prune -o -print | sort | tr '\n' ' '", b))
				}
				t.Errorf("the mount shows %d files, want %d: %v", len(seen), len(want), seen)
			}
			for _, f := range seen {
				if !want[f] {
					t.Errorf("%s is new", f)
				}
			}
			cl.Sh("cd %s && echo more >>a/b/z0 && mkdir a/b/new && echo f >a/b/new/f && test \"$(cat a/b/z0)\" = "+
				"\"$(printf 'a/b/z0\\nmore')\" && test $(stat -c %%a a/b) = 751", n.dir)
			if lay.set > 1 {
				cl.WaitFor(60*time.Second, cl.unclean)
				for f := range want {
					if lay.bricks == lay.set && !strings.HasPrefix(f, "s") {
						cl.sameData(f)
					}
				}
			}
			cl.Sh("rm -r %s/*", m.dir)
		})
	}
}

// A newer version of a file is put directly on one brick. The others outvote it, but no mark has blamed it, so it is
// saved in one piece.
func TestOutvotedVersionIsKept(t *testing.T) {
	t.Parallel()
	lay := replica3
	lay.heals = true
	c := start(t, lay)
	c.Sh("echo old | tee %s/f >%s/f && echo the newer version >%s/f", c.bricks[0], c.bricks[1], c.bricks[2])
	time.Sleep(1100 * time.Millisecond) // what is younger may be in the making
	c.WaitFor(time.Minute, func() error {
		c.Try("volume", "heal", c.vol, "full")
		_, err := gofsd.Shell(time.Minute, "cmp %s/f %s/f", c.bricks[0], c.bricks[2])
		return err
	})
	c.Sh("grep -rx 'the newer version' %s/.glusterfs/gofs-evidence", c.bricks[2])
}
