package cluster

import (
	"os"
	"strings"
	"syscall"
	"testing"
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
	dir := c.dir + "/mnt"
	source := c.addr + "," + c.addr + ":/v"
	c.sh("mkdir %[1]s && printf '%[2]s %[1]s gofs defaults,log-file=%[3]s/log/mnt.log 0 0\\n' >%[3]s/fstab", dir,
		source, c.dir)
	c.sh("install -m 644 /dev/null %s/log/mnt.log", c.dir)
	c.sh("mount -a -T %s/fstab && echo text >%s/f", c.dir, dir)
	defer syscall.Unmount(dir, syscall.MNT_DETACH)
	c.sh("mount -a -T %s/fstab", c.dir)
	if n := strings.Count(c.sh("cat /proc/mounts"), " "+dir+" "); n != 1 {
		t.Errorf("mounted %d times", n)
	}
	c.sh("mount -o remount,ro %s && ! echo x 2>/dev/null >%[1]s/f && grep -q ' %[1]s fuse.*gofs ro,' /proc/mounts && "+
		"cat %[1]s/f", dir)
	c.sh("mount -o remount,rw %s && echo more >>%[1]s/f", dir)
	c.sh("mount -T %s/fstab -o remount,ro %s && mount -T %[1]s/fstab -o remount,rw %[2]s && touch %[2]s/g", c.dir, dir)
	if out, err := shell(10e9, "mount -o remount,strictatime %s", dir); err == nil ||
		!strings.Contains(out, "atime options cannot be changed") {
		t.Errorf("a remount that gofs cannot do: %v %s", err, out)
	}
	if out, err := shell(10e9, "mount -o remount,write-back=never %s", dir); err == nil ||
		!strings.Contains(out, "write-back cannot be changed") {
		t.Errorf("a remount with another write-back: %v %s", err, out)
	}
	if mode := c.sh("stat -c %%a %s/log/mnt.log", c.dir); mode != "640\n" {
		t.Errorf("the log has mode %s", mode)
	}
	c.sh("exec 3>%s/f; ! mount -o remount,ro %[1]s 2>/dev/null", dir) // as on a local filesystem
	c.sh("umount %s", dir)
}
