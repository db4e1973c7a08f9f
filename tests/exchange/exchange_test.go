// Package exchange hands bricks from real GlusterFS to gofs and back, and compares what
// users see: the format on disk is the same.
package exchange

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/tests/gofsd"
	"github.com/gofs/gofs/tests/tier"
)

// gofs is the binary that the scripts run.
var gofs string

func TestMain(m *testing.M) { os.Exit(gofsd.Main(m, &gofs)) }

// run is runScript in parallel with other tests.
func run(t *testing.T, end, script string, args ...string) {
	t.Parallel()
	runScript(t, end, script, args...)
}

// runScript runs a script in namespaces of its own, and checks that its last line is end.
func runScript(t *testing.T, end, script string, args ...string) {
	tier.Needs(t, "glusterd")
	path, err := filepath.Abs(script)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, path, append([]string{gofs}, args...)...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNS | syscall.CLONE_NEWNET |
		syscall.CLONE_NEWPID | syscall.CLONE_NEWUTS | syscall.CLONE_NEWIPC}
	out, err := cmd.CombinedOutput()
	if err != nil || !strings.HasSuffix(strings.TrimSpace(string(out)), end) {
		t.Fatalf("%v\n%s", err, out)
	}
}

func TestExchange(t *testing.T) {
	t.Parallel()
	for _, typ := range []string{"transport tcp", "replica 3", "replica 2 arbiter 1"} {
		t.Run(typ, func(t *testing.T) {
			run(t, "exchanged", "exchange.sh", strings.Fields(typ)...)
		})
	}
}

func TestUsedBricks(t *testing.T) {
	tier.All(t)
	run(t, "checked", "used_bricks.sh")
}

// TestUnhealed: what a brick missed under one, the other heals, and the first agrees.
func TestUnhealed(t *testing.T) {
	t.Parallel()
	for i, c := range []struct{ granular, brick, typ string }{
		{"enable", "1", "replica 3"},
		{"disable", "0", "replica 3"},
		{"enable", "0", "replica 2 arbiter 1"},
		{"disable", "1", "replica 2 arbiter 1"},
		{"enable", "2", "replica 2 arbiter 1"},
	} {
		t.Run(c.typ+", brick "+c.brick+", granular "+c.granular, func(t *testing.T) {
			if i != 0 && i != 3 { // these two cover both kinds of volume and both kinds of record
				tier.All(t)
			}
			run(t, "healed", "unhealed.sh", append([]string{c.granular, c.brick}, strings.Fields(c.typ)...)...)
		})
	}
}

// TestReplaced: a disk that was emptied and reset under one, the other fills.
func TestReplaced(t *testing.T) {
	t.Parallel()
	for _, typ := range []string{"replica 3", "replica 2 arbiter 1"} {
		t.Run(typ, func(t *testing.T) {
			run(t, "replaced", "replaced.sh", strings.Fields(typ)...)
		})
	}
}

// TestRebalanced: one begins a rebalance, which is interrupted in the middle of files; the other finishes it.
func TestRebalanced(t *testing.T) {
	t.Parallel()
	for _, who := range []string{"gluster", "gofs"} {
		t.Run("begun by "+who, func(t *testing.T) {
			run(t, "rebalanced", "rebalanced.sh", who, "replica", "2", "arbiter", "1")
		})
	}
}

// TestDispersed: gofs reads, changes and heals a dispersed volume on which GlusterFS has left heals pending.
func TestDispersed(t *testing.T) {
	t.Parallel()
	t.Run("2+1", func(t *testing.T) { run(t, "exchanged", "dispersed.sh", "3", "1") })
	t.Run("4+2", func(t *testing.T) {
		tier.All(t)
		run(t, "exchanged", "dispersed.sh", "6", "2")
	})
}

func TestSharded(t *testing.T) {
	tier.All(t)
	run(t, "exchanged", "sharded.sh", "replica", "3")
}

// TestChecksums uses a dispersed volume, where GlusterFS insists that the xattrs it does not know are equal.
func TestChecksums(t *testing.T) {
	tier.All(t)
	run(t, "exchanged", "checksums.sh", "disperse", "3", "redundancy", "1")
}

func TestHooks(t *testing.T) { run(t, "compared", "hooks.sh") }
