package cluster

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gofs/gofs/tests/gofsd"
)

// TestDistributedWithoutABrick: one of three distributed bricks is offline. Programs make files and directories. A
// listing pauses and then fails, so a backup that deletes what its source lacks deletes nothing. Only a mount that has
// asked for it lists what is there.
func TestDistributedWithoutABrick(t *testing.T) {
	c := start(t, plain3)
	m, patient, partial := c.mount("outage-timeout=1"), c.mount("outage-timeout=42"), c.mount("partial-listings")
	c.Sh("cd %s && mkdir old && for i in $(seq 40); do echo $i >f$i; echo $i >old/f$i; done", m.dir)
	c.Sh("rsync -a %s/ %s/backup/", m.dir, c.Dir)
	release := c.hold(1)
	made := map[string]bool{}
	for _, dir := range []string{"", "old/"} {
		for i := range 12 {
			name := fmt.Sprint(dir, "new", i)
			if err := os.Mkdir(m.path(name), 0o750); err != nil {
				continue
			}
			made[name] = true
			if err := os.WriteFile(m.path(name+"/f"), []byte(name), 0o640); err != nil {
				t.Errorf("a file in a directory that was made without the brick: %v", err)
			}
		}
	}
	if len(made) < 6 || len(made) == 24 {
		t.Errorf("%d of 24 directories could be made", len(made))
	}
	names := strings.Fields(c.Sh("ls %s", partial.dir)) // ls succeeds
	for name := range made {
		if !strings.Contains(name, "/") && !slices.Contains(names, name) {
			t.Errorf("ls does not show %s", name)
		}
	}
	if n := len(names); n < 10 || n >= 41+12 {
		t.Errorf("ls shows %d names", n)
	}
	if es, err := os.ReadDir(partial.dir); err != nil || len(es) != len(names)+1 ||
		es[0].Name() != ".gofs-names-are-missing" {
		t.Errorf("the listing has %d names, the first %v, %v; ls shows %d", len(es), es[0], err, len(names))
	}
	for _, command := range []string{"rsync -a --delete --exclude='.*' ./ " + c.Dir + "/backup/", "tar c * >/dev/null",
		"find . -name 'f*'", "ls"} {
		if out, err := gofsd.Shell(time.Minute, "cd %s && %s", m.dir, command); err == nil {
			t.Errorf("%s believes a listing that lacks names:\n%s", command, out)
		}
	}
	c.Sh("cd %s/backup && for i in $(seq 40); do test -e f$i -a -e old/f$i || exit 1; done", c.Dir)
	paused := make(chan string, 1)
	go func() {
		out, err := gofsd.Shell(time.Minute, "ls %s | grep -c ^f", patient.dir)
		paused <- fmt.Sprint(strings.TrimSpace(out), " ", err)
	}()
	time.Sleep(time.Second)
	release()
	c.waitOnline()
	if got := <-paused; got != "40 <nil>" {
		t.Errorf("a listing that began during the outage has not all 40 files: %s", got)
	}
	c.WaitFor(20*time.Second, func() error {
		out, err := gofsd.Shell(time.Minute, "rsync -a --delete %s/ %s/backup/ 2>&1 && diff -r %[1]s %[2]s/backup",
			m.dir,
			c.Dir)
		if err != nil {
			return fmt.Errorf("%v: %s", err, out)
		}
		return nil
	})
	for name := range made {
		for _, b := range c.bricks {
			if i, err := os.Stat(b + "/" + name); err != nil || i.Mode().Perm() != 0o750 {
				t.Errorf("%s has no equal copy of %s: %v, %v", b, name, i, err)
			}
		}
	}
	c.Sh("rm -r %s/*", m.dir)
}
