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

// TestThinDiskWithQuota runs under a kernel of its own (User Mode Linux): not every kernel has device mapper and
// project quota. The guest has no network, and sees this machine's files read-only.
func TestThinDiskWithQuota(t *testing.T) {
	t.Parallel()
	tier.All(t)
	tier.Needs(t, "linux.uml", "lvm", "thin_check")
	dir := t.TempDir()
	script, err := filepath.Abs("testdata/thin.sh")
	if err == nil {
		err = exec.Command("truncate", "-s", "2G", dir+"/a", dir+"/b").Run()
	}
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 8*time.Minute)
	defer cancel()
	// The guest's processes end with their namespace.
	guest := exec.CommandContext(ctx, "unshare", "--pid", "--kill-child", "setsid", "-fw")
	guest.Args = append(guest.Args, uml.Command(t, "mem=512M", "init="+script, "gofs="+gofs, "con0=null,fd:1",
		"ubda="+dir+"/a", "ubdb="+dir+"/b", "uml_dir="+dir)...)
	if out, err := guest.CombinedOutput(); !strings.Contains(string(out), "\nall is well") {
		t.Errorf("%v\n%s", err, out)
	}
}
