package cluster

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/tests/tier"
)

// Eight mounts append to one log and deliver mail into one directory. One is killed and one frozen in the middle of
// that. The others go on without an error, and nothing that they were told is done gets lost.
func TestSharersOutliveFailedMounts(t *testing.T) {
	t.Parallel()
	c := start(t, arbiter)
	var mounts []*mounted
	for range 8 {
		mounts = append(mounts, c.mount(""))
	}
	c.Sh("cd %s && mkdir tmp new && touch log", mounts[0].dir)
	var programs []*exec.Cmd
	for k, m := range mounts {
		cmd := exec.Command("sh", "-ec", `n=0; until test -e $1/stop; do n=$((n+1)); echo $2-$n >>$0/log
			echo $2-$n >$0/tmp/$2; mv $0/tmp/$2 $0/new/$2-$n; echo $2-$n >>$1/done$2; done`,
			m.dir, c.Dir, fmt.Sprint(k))
		if k >= 2 {
			cmd.Stderr = os.Stderr
		}
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		programs = append(programs, cmd)
		defer cmd.Wait()
	}
	defer c.Sh("touch %s/stop", c.Dir)
	advance := func(from int) {
		began := time.Now()
		for k := from; k < len(mounts); k++ {
			done := func() int {
				text, _ := os.ReadFile(fmt.Sprint(c.Dir, "/done", k))
				return strings.Count(string(text), "\n")
			}
			goal := done() + 2
			c.WaitFor(2*time.Minute, func() error {
				if done() < goal {
					return fmt.Errorf("mount %d makes no progress", k)
				}
				return nil
			})
		}
		t.Logf("%d mounts advanced within %v", len(mounts)-from, time.Since(began))
	}
	stalled := func() bool {
		time.Sleep(100 * time.Millisecond)
		before, _ := os.ReadFile(c.bricks[0] + "/log")
		time.Sleep(200 * time.Millisecond)
		after, _ := os.ReadFile(c.bricks[0] + "/log")
		return len(before) == len(after)
	}
	advance(0)
	mounts[0].kill()
	advance(1)
	frozen := mounts[1].pid
	syscall.Kill(frozen, syscall.SIGSTOP)
	defer syscall.Kill(frozen, syscall.SIGCONT)
	for attempt := 0; attempt < 50 && !stalled(); attempt++ { // try to catch it during its turn
		syscall.Kill(frozen, syscall.SIGCONT)
		time.Sleep(time.Duration(20+attempt) * time.Millisecond)
		syscall.Kill(frozen, syscall.SIGSTOP)
	}
	advance(2)
	c.Sh("touch %s/stop", c.Dir)
	for k, cmd := range programs[2:] {
		if err := cmd.Wait(); err != nil {
			t.Errorf("the program on mount %d: %v", k+2, err)
		}
	}
	c.Sh(`cd %s && sort %s/done[2-7] >%[2]s/want && grep '^[2-7]' log | sort | diff - %[2]s/want &&
		cat new/[2-7]-* | sort | diff - %[2]s/want`, mounts[7].dir, c.Dir)
}

// A sqlite commit in its default mode waits for at most ten round trips.
func TestRoundTripsOfSqlite(t *testing.T) {
	t.Parallel()
	tier.Needs(t, "sqlite3")
	c := start(t, arbiter)
	m := c.mount("")
	c.Must("volume", "profile", c.vol, "start")
	const commits = 200
	bricksAsked := map[string]float64{"WRITE": 2, "FSYNC": 2, "CREATE": 3, "MKNOD": 3, "UNLINK": 3, "SETATTR": 3,
		"FSYNCDIR": 3, "LK": 3, "FLUSH": 3, "INODELK": 3, "ENTRYLK": 3, "OPEN": 3}
	c.WaitFor(2*time.Minute, func() error { // a stall of the machine can cost the delegation
		c.Sh("cd %s && rm -f db && sqlite3 db 'create table t(a)'", m.dir)
		c.asked()
		c.Sh("yes 'insert into t values(1);' | head -%d | sqlite3 %s/db", commits, m.dir)
		asked, trips := c.asked(), 0.0
		// How many writes and releases go out in the background depends on the machine's speed. Nobody waits for them.
		asked["WRITE"], asked["RELEASE"] = min(asked["WRITE"], asked["FSYNC"]), 0
		// A brick makes one by itself for each setattr and each buffered unlink, to see whether the file has migrated.
		asked["STAT"] = max(0, asked["STAT"]-asked["SETATTR"]-asked["UNLINK"])
		for op, n := range asked {
			trips += float64(n) / max(1, bricksAsked[op]) / commits
		}
		if t.Logf("%.1f round trips each: %v", trips, asked); trips > 10 {
			return fmt.Errorf("a commit takes %.1f round trips", trips)
		}
		return nil
	})
}

// A file that another client has replaced is not opened by its old name, even if it lives on because it is still open.
func TestOpenAfterReplacement(t *testing.T) {
	t.Parallel()
	c := start(t, arbiter)
	m, other := c.mount("entry-timeout=600"), c.mount("")
	got := c.Sh(`cd %s && echo old >f && exec 3>>f && echo new >%s/t && mv %[2]s/t %[2]s/f && echo more >>f &&
		cat %[2]s/f /proc/self/fd/3`, m.dir, other.dir)
	if got != "new\nmore\nold\n" {
		t.Errorf("the new and the old file have %q", got)
	}
}
