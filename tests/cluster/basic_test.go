package cluster

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/tests/brickdiff"
)

// TestPlain: a volume works without the work-arounds of package tuning, in all processes.
func TestPlain(t *testing.T) {
	t.Setenv("GOFS_PLAIN", "1")
	t.Run("classic", TestClassic)
}

// TestClassic does what users of a new filesystem try first.
func TestClassic(t *testing.T) {
	c := start(t, arbiter)
	m := c.mount("")
	c.Sh("echo 'GlusterFS ist cool' > %s", m.path("gluster.txt"))
	if got := c.Sh("cat %s", m.path("gluster.txt")); got != "GlusterFS ist cool\n" {
		t.Errorf("the file says %q", got)
	}
	var gfids []string
	for i, want := range []int64{19, 19, 0} {
		p := filepath.Join(c.bricks[i], "gluster.txt")
		var st unix.Stat_t
		if err := unix.Stat(p, &st); err != nil {
			t.Fatal(err)
		}
		if st.Size != want || st.Nlink != 2 {
			t.Errorf("brick %d: %d bytes and %d links, want %d and 2", i, st.Size, st.Nlink, want)
		}
		gfids = append(gfids, fmt.Sprintf("%x", brickdiff.Xattr(p, "trusted.gfid")))
	}
	if gfids[0] != gfids[1] || gfids[0] != gfids[2] || len(gfids[0]) != 32 {
		t.Errorf("GFIDs are %v", gfids)
	}
	if out := c.Sh("mount"); !strings.Contains(out, c.Addr+":/v on "+m.dir+" type fuse") {
		t.Errorf("mount does not show it:\n%s", out)
	}
	var vol, disk syscall.Statfs_t
	if err := syscall.Statfs(m.dir, &vol); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Statfs(c.disks[0], &disk); err != nil {
		t.Fatal(err)
	}
	if a, b := vol.Blocks*uint64(vol.Bsize), disk.Blocks*uint64(disk.Bsize); a != b {
		t.Errorf("df shows %d bytes, one brick has %d", a, b)
	}
	m.remount()
	if got, _ := os.ReadFile(m.path("gluster.txt")); string(got) != "GlusterFS ist cool\n" {
		t.Errorf("after mounting again, the file says %q", got)
	}
	c.checkClean()
}

// Relative paths mean the same for the processes in the background, which work in /.
func TestRelativeMountPoint(t *testing.T) {
	t.Parallel()
	c := start(t, arbiter)
	t.Cleanup(func() { syscall.Unmount(c.Dir+"/relative", syscall.MNT_DETACH) })
	c.Sh("cd %s && mkdir relative && %s mount -o log-file=log/r.log %s:/%s relative && umount relative && "+
		"grep msg=mounted log/r.log", c.Dir, gofs, c.Addr, c.vol)
}
