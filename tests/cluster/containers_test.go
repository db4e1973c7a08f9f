package cluster

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// TestIDMapped: a container's runtime mounts a directory of the volume with the ids of the container's users mapped.
func TestIDMapped(t *testing.T) {
	t.Parallel()
	c := start(t, arbiter)
	for _, opts := range []string{"", "acl"} {
		m := c.mount(opts)
		c.Sh("cd %s && rm -rf d && mkdir d && echo old >d/old && chown 1000:1000 d d/old", m.dir)
		dir := c.Dir + "/mapped"
		c.Sh("mkdir -p %s", dir)
		if err := mountMapped(m.path("d"), dir, 1000); err != nil {
			t.Fatalf("%q: %v", opts, err)
		}
		defer syscall.Unmount(dir, unix.MNT_DETACH)
		c.Sh("cd %s && echo new >new && mkdir sub && ln -s old link && mkfifo fifo && ln new hard && mv sub sub2 && "+
			"echo more >>old && setfattr -n user.x -v y old && rm fifo", dir)
		if got := c.Sh("cd %s && stat -c '%%n %%u' * | xargs", dir); got != "hard 0 link 0 new 0 old 0 sub2 0\n" {
			t.Errorf("%q: inside the owners are %s", opts, got)
		}
		if got := c.Sh("cd %s/d && stat -c '%%n %%u:%%g' * | xargs",
			m.dir); got != "hard 1000:1000 link 1000:1000 new 1000:1000 old 1000:1000 sub2 1000:1000\n" {
			t.Errorf("%q: on the volume the owners are %s", opts, got)
		}
		c.Sh("umount %s", dir)
	}
}

// mountMapped mounts dir once more, at to, where root has the files that are id's in dir.
func mountMapped(dir, to string, id int) error {
	// A user namespace is known by a process in it.
	p := exec.Command("sleep", "60")
	only := []syscall.SysProcIDMap{{ContainerID: id, HostID: 0, Size: 1}}
	p.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWUSER, UidMappings: only, GidMappings: only}
	if err := p.Start(); err != nil {
		return err
	}
	defer p.Wait()
	defer p.Process.Kill()
	ns, err := os.Open(fmt.Sprintf("/proc/%d/ns/user", p.Process.Pid))
	if err != nil {
		return err
	}
	defer ns.Close()
	tree, err := unix.OpenTree(unix.AT_FDCWD, dir, unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC)
	if err != nil {
		return fmt.Errorf("open_tree: %w", err)
	}
	defer unix.Close(tree)
	attr := &unix.MountAttr{Attr_set: unix.MOUNT_ATTR_IDMAP, Userns_fd: uint64(ns.Fd())}
	if err := unix.MountSetattr(tree, "", unix.AT_EMPTY_PATH, attr); err != nil {
		return fmt.Errorf("mount_setattr: %w", err)
	}
	return unix.MoveMount(tree, "", unix.AT_FDCWD, to, unix.MOVE_MOUNT_F_EMPTY_PATH)
}

// TestOverlay: a volume can be the upper directory of an overlay, as images and containers want it.
func TestOverlay(t *testing.T) {
	t.Parallel()
	for _, lay := range []layout{arbiter, dispersed3} {
		c := start(t, lay)
		m := c.mount("")
		c.Sh("cd %s && mkdir lower merged m0/upper m0/work && mkdir lower/d && for i in 1 2 3; do echo $i >lower/$i; "+
			"echo $i >lower/d/$i; done", c.Dir)
		merged := c.Dir + "/merged"
		c.Sh("mount -t overlay overlay -o lowerdir=%s/lower,upperdir=%s/upper,workdir=%[2]s/work %s", c.Dir, m.dir,
			merged)
		defer syscall.Unmount(merged, unix.MNT_DETACH)
		c.Sh("cd %s && rm 1 && mv 2 two && mv 3 d/three && rm -r d/1 d/2 && echo new >new && mkdir e && mv e f && "+
			"echo x >>d/3 && rm -r f && ln new hard", merged)
		if got := c.Sh("cd %s && find . -type f | sort | xargs",
			merged); got != "./d/3 ./d/three ./hard ./new ./two\n" {
			t.Errorf("the overlay has %s", got)
		}
		c.Sh("umount %s && mount -t overlay overlay -o lowerdir=%s/lower,upperdir=%s/upper,workdir=%[3]s/work %[1]s",
			merged, c.Dir, m.dir)
		if got := c.Sh("cd %s && cat d/3 d/three hard new two | xargs", merged); got != "3 x 3 new new 2\n" {
			t.Errorf("mounted again, the overlay has %s", got)
		}
		c.Sh("cd %s && rm -r d && mkdir d && rmdir d && cd / && umount %[1]s", merged)
	}
}

// TestOverlayRefusesSeveralSets: there, it could not remove a directory of its lower layer.
func TestOverlayRefusesSeveralSets(t *testing.T) {
	t.Parallel()
	c := start(t, plain3)
	c.mount("")
	defer syscall.Unmount(c.Dir+"/merged", unix.MNT_DETACH)
	c.Sh("cd %s && mkdir lower merged m0/upper m0/work && "+
		"! mount -t overlay overlay -o lowerdir=lower,upperdir=m0/upper,workdir=m0/work merged", c.Dir)
}

// TestWhiteout: RENAME_WHITEOUT leaves a character device 0:0 where the file was.
func TestWhiteout(t *testing.T) {
	t.Parallel()
	c := start(t, arbiter)
	m := c.mount("")
	c.Sh("cd %s && mkdir d e && echo old >e/there && for i in $(seq 10); do echo $i >d/$i; done", m.dir)
	for _, to := range []string{"d/new", "e/new", "e/there"} {
		for _, from := range []string{"d/1", "d/2"} {
			c.Sh("cd %s && rm -f %s && echo text >%[2]s", m.dir, from)
			if err := unix.Renameat2(unix.AT_FDCWD, m.path(from), unix.AT_FDCWD, m.path(to),
				unix.RENAME_WHITEOUT); err != nil {
				t.Fatalf("%s to %s: %v", from, to, err)
			}
			var st unix.Stat_t
			if err := unix.Lstat(m.path(from), &st); err != nil || st.Mode&unix.S_IFMT != unix.S_IFCHR || st.Rdev != 0 {
				t.Errorf("%s after a rename to %s: %v, mode %o device %d", from, to, err, st.Mode, st.Rdev)
			}
			if data, err := os.ReadFile(m.path(to)); string(data) != "text\n" {
				t.Errorf("%s has %q, %v", to, data, err)
			}
		}
	}
	err := unix.Renameat2(unix.AT_FDCWD, m.path("d/3"), unix.AT_FDCWD, m.path("e/there"),
		unix.RENAME_WHITEOUT|unix.RENAME_NOREPLACE)
	if err != syscall.EEXIST {
		t.Errorf("a rename that must not replace: %v, want EEXIST", err)
	}
	if got := c.Sh("ls -A %s/d", m.dir); strings.Contains(got, "whiteout") || len(strings.Fields(got)) != 11 {
		t.Errorf("the directory has %s", got)
	}
}
