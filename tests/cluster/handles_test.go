package cluster

import (
	"fmt"
	"os"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// TestHandles: a file handle, as NFS servers keep it, leads to its file for as long as the file exists. That holds
// after the kernel forgot the inode, after a new mount, and on any mount.
func TestHandles(t *testing.T) {
	t.Parallel()
	for _, lay := range []layout{arbiter, plain3} {
		c := start(t, lay)
		m, other := c.mount(""), c.mount("")
		type kept struct {
			name   string
			handle unix.FileHandle
			ino    uint64
		}
		var all []kept
		c.Sh("cd %s && mkdir -p d/e && for i in 1 2 3 4 5; do echo f$i >f$i; echo g$i >d/e/g$i; done && ln -s f1 l",
			m.dir)
		for _, name := range []string{"f1", "f2", "f3", "f4", "f5", "d/e/g1", "d/e/g5", "d", "d/e"} {
			h, _, err := unix.NameToHandleAt(unix.AT_FDCWD, m.path(name), 0)
			if err != nil {
				t.Fatalf("name_to_handle_at(%s): %v", name, err)
			}
			all = append(all, kept{name, h, inode(t, m.path(name))})
		}
		check := func(when string, on *mounted) {
			t.Helper()
			root, err := os.Open(on.dir)
			if err != nil {
				t.Fatal(err)
			}
			defer root.Close()
			for _, k := range all {
				fd, err := unix.OpenByHandleAt(int(root.Fd()), k.handle, unix.O_RDONLY)
				if err != nil {
					t.Errorf("%s: the handle of %s: %v", when, k.name, err)
					continue
				}
				var st unix.Stat_t
				if err := unix.Fstat(fd, &st); err != nil || st.Ino != k.ino {
					t.Errorf("%s: the handle of %s leads to inode %d (%v), want %d", when, k.name, st.Ino, err, k.ino)
				}
				// The way up from a directory, as an NFS server goes it after a restart.
				if path, err := os.Readlink(fmt.Sprint("/proc/self/fd/", fd)); st.Mode&unix.S_IFMT == unix.S_IFDIR &&
					path != on.path(k.name) {
					t.Errorf("%s: the handle of %s leads to %s (%v)", when, k.name, path, err)
				}
				unix.Close(fd)
			}
		}
		check("at once", m)
		c.Sh("echo 3 >/proc/sys/vm/drop_caches")
		check("after the kernel forgot the inodes", m)
		m.remount()
		c.Sh("cd %s && stat f5 f4 f3 f2 f1 >/dev/null", m.dir)
		check("after a new mount", m)
		check("on another mount", other)
		if err := os.Remove(m.path("f1")); err != nil {
			t.Fatal(err)
		}
		c.Sh("echo 3 >/proc/sys/vm/drop_caches")
		root, _ := os.Open(m.dir)
		if _, err := unix.OpenByHandleAt(int(root.Fd()), all[0].handle, unix.O_RDONLY); err != syscall.ESTALE {
			t.Errorf("the handle of a removed file: %v, want ESTALE", err)
		}
		made := unix.NewFileHandle(all[0].handle.Type(), make([]byte, all[0].handle.Size()))
		if _, err := unix.OpenByHandleAt(int(root.Fd()), made, unix.O_RDONLY); err != syscall.ESTALE {
			t.Errorf("a handle that was made up: %v, want ESTALE", err)
		}
		root.Close()
	}
}

func inode(t *testing.T, name string) uint64 {
	t.Helper()
	var st unix.Stat_t
	if err := unix.Lstat(name, &st); err != nil {
		t.Fatal(err)
	}
	return st.Ino
}

// TestUnlinked: a descriptor tells the attributes of its file until it is closed. That holds for one that cannot read
// (O_PATH), and after the file lost its last name, on this mount or another.
func TestUnlinked(t *testing.T) {
	t.Parallel()
	for _, lay := range []layout{arbiter, plain3} {
		c := start(t, lay)
		// The kernel asks each time.
		const always = "attribute-timeout=0,entry-timeout=0"
		m, other := c.mount(always), c.mount(always)
		for _, by := range []*mounted{m, other} {
			for _, how := range []string{"unlink", "rename", "rmdir"} {
				for kind, flags := range map[string]int{"O_PATH": unix.O_PATH, "O_RDONLY": unix.O_RDONLY} {
					name := m.path(how)
					if how == "rmdir" {
						c.Sh("rm -rf %s && mkdir %[1]s", name)
					} else {
						c.Sh("rm -rf %s && echo old >%[1]s", name)
					}
					fd, err := unix.Open(name, flags, 0)
					if err != nil {
						t.Fatal(err)
					}
					var before, after unix.Stat_t
					if err := unix.Fstat(fd, &before); err != nil {
						t.Fatal(err)
					}
					if how == "rename" {
						c.Sh("cd %s && echo new >new && mv new rename", by.dir)
					} else {
						c.Sh("rm -r %s", by.path(how))
					}
					err = unix.Fstat(fd, &after)
					if err != nil || after.Ino != before.Ino || after.Size != before.Size ||
						after.Mode != before.Mode || after.Nlink != 0 {
						t.Errorf("%s after %s on %s: %v\n%+v; it was\n%+v", kind, how, by.dir, err, after, before)
					}
					unix.Close(fd)
				}
			}
		}
	}
}
