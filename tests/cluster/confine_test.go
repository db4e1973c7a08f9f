package cluster

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/gofs/gofs/tests/gofsd"
)

// fewRights is in the status of a thread with the rights of a brick: CHOWN, DAC_OVERRIDE, FOWNER, FSETID, SYS_ADMIN,
// MKNOD, SETFCAP, and SYS_RESOURCE if root has it here.
var fewRights = regexp.MustCompile(`CapPrm:\t000000008[89]20001b\nCapEff:\t000000008[89]20001b\n(?s:.*)\nNoNewPrivs:\t1\n`)

// TestConfinedBricks: the processes of bricks have given up what they do not need, and do all of their work without it.
// The package server/brick tries what they cannot reach any more.
func TestConfinedBricks(t *testing.T) {
	t.Parallel()
	c := start(t, arbiter)
	m := c.mount("")
	for i := range c.bricks {
		threads, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/status", c.pid(i)))
		if err != nil || len(threads) < 2 {
			t.Fatalf("threads %v, %v", threads, err)
		}
		for _, file := range threads {
			text, err := os.ReadFile(file)
			if errors.Is(err, os.ErrNotExist) {
				continue // it has ended since
			}
			if !fewRights.Match(text) {
				t.Errorf("a thread of brick %d has more rights, or fewer (%v):\n%s", i, err, text)
			}
		}
		text := c.Sh("cat %s/log/bricks/*-d%d-b.log", c.Dir, i)
		if strings.Contains(text, "is not fully sandboxed") {
			t.Errorf("brick %d says:\n%s", i, text)
		}
	}
	t.Run("files", func(t *testing.T) {
		c.Sh("cd %s && mkdir d e && echo 1 >d/f && chown 5:6 d/f && chmod 6711 d/f && mv d/f e/g && ln e/g d/h && "+
			"mknod d/dev c 1 3 && mkfifo d/pipe && ln -s f d/link && setfattr -n trusted.x -v y e/g && "+
			"setfattr -n security.capability -v 0x0000000200040000000000000000000000000000 e/g && "+
			"rm d/h && rmdir $(mktemp -d -p .)", m.dir)
		if got := c.Sh("stat -c '%%u:%%g %%a' %s/e/g %[1]s/d/dev | xargs", c.bricks[0]); got != "5:6 6711 0:0 644\n" {
			t.Errorf("the brick has %s", got)
		}
	})
	t.Run("names of hosts", func(t *testing.T) { // the daemon looks them up
		c.Must("volume", "set", c.vol, "auth.reject", "localhost")
		c.WaitFor(20*time.Second, func() error {
			if err := os.WriteFile(m.path("refused"), nil, 0o644); err == nil {
				return errors.New("a client that auth.reject names can write")
			}
			return nil
		})
		c.Must("volume", "reset", c.vol, "auth.reject")
		c.WaitFor(20*time.Second, func() error { return os.WriteFile(m.path("allowed"), nil, 0o644) })
	})
	t.Run("commands", func(t *testing.T) {
		// What a process with a brick's rights asks for; in a user namespace of its own it seems to have all.
		const weak = "setpriv --bounding-set -net_bind_service %s --gofsd-sock=%s "
		for _, as := range []string{weak, "setpriv --bounding-set -setuid unshare -U -r %s --gofsd-sock=%s "} {
			out, err := gofsd.Shell(30*time.Second, as+"volume set v auth.allow 10.0.0.1", gofs, c.Socket())
			if err == nil || !strings.Contains(out, "only root on the daemon's own machine") {
				t.Errorf("%s: %v %s", as, err, out)
			}
		}
		if out, err := gofsd.Shell(30*time.Second, weak+"volume info v", gofs, c.Socket()); err != nil {
			t.Errorf("%v %s", err, out)
		}
	})
	t.Run("logs", func(t *testing.T) {
		c.Must("volume", "log", c.vol, "rotate")
		if logs, _ := filepath.Glob(c.Dir + "/log/bricks/*-d0-b.log*"); len(logs) != 2 {
			t.Errorf("after a rotation there are %v", logs)
		}
		// A directory that the brick was not given: it was made later.
		c.Sh("cd %s/log && mv bricks old && mkdir bricks", c.Dir)
		out, err := c.Try("volume", "log", c.vol, "rotate")
		if err == nil || !strings.Contains(out, "permission denied") {
			t.Errorf("a brick could write to a directory that is not its own: %v %s", err, out)
		}
	})
}
