package pool

import (
	"context"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/gofs/gofs/tests/tier"
	"github.com/gofs/gofs/tests/uml"
)

// TestOldKernel checks that calls survive an upgrade, and that sync, syncfs and umount wait through an outage, on
// Debian's User Mode Linux. That is too old to send SYNCFS or to resend requests. Only there can a test call sync
// without waiting for other tests.
func TestOldKernel(t *testing.T) {
	t.Parallel()
	tier.All(t)
	tier.Needs(t, "linux.uml", "modprobe", "python3")
	runGuest(t, "testdata/old_kernel.sh")
}

// TestBricksOnOldKernel runs bricks on Debian's User Mode Linux, which has no unique mount IDs. Under writes with
// fsync, a brick is killed, and its disk drops out and is mounted again. Its volume has one copy, and then three.
func TestBricksOnOldKernel(t *testing.T) {
	t.Parallel()
	tier.All(t)
	for _, fs := range []string{"xfs", "ext4", "btrfs"} {
		t.Run(fs, func(t *testing.T) {
			tier.Needs(t, "linux.uml", "modprobe", "dmsetup", "mkfs."+fs)
			runGuest(t, "testdata/old_bricks.sh", "fs="+fs)
		})
	}
}

// runGuest boots User Mode Linux with two empty disks and a script as its only program, which must print "all is well".
// Each of variables has the form NAME=VALUE.
func runGuest(t *testing.T, script string, variables ...string) {
	dir := t.TempDir()
	script, err := filepath.Abs(script)
	if err == nil {
		err = exec.Command("truncate", "-s", "2G", dir+"/a", dir+"/b").Run()
	}
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 8*time.Minute)
	defer cancel()
	guest := uml.Guest(ctx, t, "mem=512M", "init="+script, "gofs="+gofs, "con0=null,fd:1", "ubda="+dir+"/a",
		"ubdb="+dir+"/b", "uml_dir="+dir)
	guest.Args = append(guest.Args, variables...)
	if out, err := guest.CombinedOutput(); !strings.Contains(string(out), "\nall is well") {
		t.Errorf("%v\n%s", err, out)
	} else {
		t.Logf("%s", out)
	}
}
