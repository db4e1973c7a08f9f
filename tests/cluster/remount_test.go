package cluster

import (
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/gofs/gofs/tests/gofsd"
)

// TestMountCommands: what mount(8) and umount(8) do with a mount that is there already.
func TestMountCommands(t *testing.T) {
	c := start(t, arbiter) // not in parallel: it needs mount(8)'s helpers
	for _, helper := range []string{"/sbin/mount.gofs", "/sbin/mount.fuse.gofs", "/sbin/mount.fuseblk.gofs"} {
		was, err := os.Readlink(helper)
		os.Remove(helper)
		if err := os.Symlink(gofs, helper); err != nil {
			t.Fatal(err)
		}
		defer func() {
			os.Remove(helper)
			if err == nil {
				os.Symlink(was, helper)
			}
		}()
	}
	dir := c.Dir + "/mnt"
	source := c.Addr + "," + c.Addr + ":/v"
	c.Sh("mkdir %[1]s && printf '%[2]s %[1]s gofs defaults,log-file=%[3]s/log/mnt.log 0 0\\n' >%[3]s/fstab", dir,
		source, c.Dir)
	c.Sh("install -m 644 /dev/null %s/log/mnt.log", c.Dir)
	c.Sh("mount -a -T %s/fstab && echo text >%s/f", c.Dir, dir)
	defer syscall.Unmount(dir, syscall.MNT_DETACH)
	c.Sh("mount -a -T %s/fstab", c.Dir)
	if n := strings.Count(c.Sh("cat /proc/mounts"), " "+dir+" "); n != 1 {
		t.Errorf("mounted %d times", n)
	}
	c.Sh("mount -o remount,ro %s && ! echo x 2>/dev/null >%[1]s/f && grep -q ' %[1]s fuse.*gofs ro,' /proc/mounts && "+
		"cat %[1]s/f", dir)
	c.Sh("mount -o remount,rw %s && echo more >>%[1]s/f", dir)
	c.Sh("mount -T %s/fstab -o remount,ro %s && mount -T %[1]s/fstab -o remount,rw %[2]s && touch %[2]s/g", c.Dir, dir)
	if out, err := gofsd.Shell(10e9, "mount -o remount,strictatime %s", dir); err == nil ||
		!strings.Contains(out, "atime options cannot be changed") {
		t.Errorf("a remount that gofs cannot do: %v %s", err, out)
	}
	if out, err := gofsd.Shell(10e9, "mount -o remount,write-back=never %s", dir); err == nil ||
		!strings.Contains(out, "write-back cannot be changed") {
		t.Errorf("a remount with another write-back: %v %s", err, out)
	}
	if mode := c.Sh("stat -c %%a %s/log/mnt.log", c.Dir); mode != "640\n" {
		t.Errorf("the log has mode %s", mode)
	}
	c.Sh("exec 3>%s/f; ! mount -o remount,ro %[1]s 2>/dev/null", dir) // as on a local filesystem
	c.Sh("umount %s", dir)
}
