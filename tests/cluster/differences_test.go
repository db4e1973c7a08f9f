package cluster

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/tests/gofsd"
)

// differences are the ways in which a mount differs from XFS that no other test is about. docs/reference/posix.md has a
// line for each. A function returns an error if the mount does not behave as that line says.
var differences = map[string]func(m, other *mounted) error{
	"attributes": func(m, other *mounted) error {
		other.c.Sh("chmod 600 %s/f && stat %s/f", m.dir, other.dir)
		time.Sleep(1100 * time.Millisecond)
		other.c.Sh("stat %s/f", other.dir)
		if err := os.Chmod(m.path("f"), 0o644); err != nil {
			return err
		}
		if st, err := os.Stat(other.path("f")); err != nil || st.Mode() != 0o600 {
			return fmt.Errorf("another mount sees a new mode at once: %v, %v", st.Mode(), err)
		}
		return gofsd.Eventually(2*time.Second, func() error {
			if st, err := os.Stat(other.path("f")); err != nil || st.Mode() != 0o644 {
				return fmt.Errorf("another mount sees %v, %v", st.Mode(), err)
			}
			return nil
		})
	},
	"removed": func(m, other *mounted) error {
		// While a set is not known to be clean, all bricks open the file.
		return gofsd.Eventually(time.Minute, func() error {
			m.c.Sh("echo text >%s && sync %[1]s", m.path("removed"))
			f, err := os.Open(other.path("removed"))
			if err != nil {
				return err
			}
			defer f.Close()
			m.c.Sh("rm %s && sync %s", m.path("removed"), m.dir)
			if text, err := io.ReadAll(f); string(text) != "text\n" {
				m.c.T.Errorf("a removed file reads %q, %v", text, err)
			}
			return wants(unix.Flock(int(f.Fd()), unix.LOCK_EX), unix.ESTALE)
		})
	},
	"moved": func(m, other *mounted) error {
		m.c.Sh("cd %s && mkdir -p here/moved there", m.dir)
		known, err := os.Open(m.path("here/moved")) // the kernel keeps its old place
		if err != nil {
			return err
		}
		defer known.Close()
		m.c.Sh("cd %s && mv here/moved there", other.dir)
		if err := wants(unix.Rename(m.path("there/moved"), m.path("moved")), unix.ESTALE); err != nil {
			return err
		}
		m.c.Sh("stat %s", m.path("there/moved"))
		return unix.Rename(m.path("there/moved"), m.path("moved"))
	},
	"inotify": func(m, other *mounted) error {
		fd, err := unix.InotifyInit1(unix.IN_NONBLOCK)
		if err != nil {
			return err
		}
		defer unix.Close(fd)
		if _, err := unix.InotifyAddWatch(fd, m.dir, unix.IN_CREATE); err != nil {
			return err
		}
		events := func(by *mounted) bool {
			os.WriteFile(by.path("watched"), nil, 0o644)
			defer os.Remove(by.path("watched"))
			_, err := unix.Read(fd, make([]byte, 4096))
			return err == nil
		}
		if !events(m) || events(other) {
			return errors.New("events are not those of this mount alone")
		}
		return nil
	},
	"blocks": func(m, _ *mounted) error {
		m.c.Sh("xfs_io -f -c 'truncate 1g' %s %s", strings.Repeat("-c 'pwrite 4k 4k' ", 200), m.path("holes"))
		return gofsd.Eventually(time.Minute, func() error {
			var st unix.Stat_t
			if err := unix.Stat(m.path("holes"), &st); err != nil || st.Blocks < 8 || st.Blocks > 16 {
				return fmt.Errorf("a block that was written 200 times counts as %d sectors: %v", st.Blocks, err)
			}
			return nil
		})
	},
	"tmpfile": func(m, _ *mounted) error {
		_, err := unix.Open(m.dir, unix.O_TMPFILE|unix.O_RDWR, 0o600)
		return wants(err, syscall.EOPNOTSUPP)
	},
	"collapse": func(m, _ *mounted) error {
		return onFile(m, func(fd int) error {
			return errors.Join(wants(unix.Fallocate(fd, unix.FALLOC_FL_COLLAPSE_RANGE, 0, 4096), syscall.EOPNOTSUPP),
				wants(unix.Fallocate(fd, unix.FALLOC_FL_INSERT_RANGE, 0, 4096), syscall.EOPNOTSUPP))
		})
	},
	"reflink": func(m, _ *mounted) error {
		return onFile(m, func(fd int) error {
			to, err := os.Create(m.path("clone"))
			if err != nil {
				return err
			}
			defer to.Close()
			return wants(unix.IoctlFileClone(int(to.Fd()), fd), syscall.EOPNOTSUPP)
		})
	},
	"chattr": func(m, _ *mounted) error {
		return onFile(m, func(fd int) error {
			_, err := unix.IoctlGetInt(fd, unix.FS_IOC_GETFLAGS)
			return wants(err, syscall.ENOTTY)
		})
	},
	"birth": func(m, _ *mounted) error {
		var st unix.Statx_t
		if err := unix.Statx(unix.AT_FDCWD, m.path("f"), 0, unix.STATX_BTIME, &st); err != nil ||
			st.Mask&unix.STATX_BTIME != 0 {
			return fmt.Errorf("there is a time of birth: %v", err)
		}
		return nil
	},
	"lease": func(m, _ *mounted) error {
		return onFile(m, func(fd int) error {
			_, err := unix.FcntlInt(uintptr(fd), unix.F_SETLEASE, unix.F_RDLCK)
			if err == nil {
				return errors.New("there are leases")
			}
			return nil
		})
	},
	"glusterfs": func(m, _ *mounted) error {
		if err := os.Mkdir(m.path(".glusterfs"), 0o755); err == nil {
			return errors.New("the name .glusterfs can be used in the root")
		}
		return os.MkdirAll(m.path("d/.glusterfs"), 0o755)
	},
}

func wants(err error, want syscall.Errno) error {
	if err != want {
		return fmt.Errorf("error %v, want %v", err, want)
	}
	return nil
}

func onFile(m *mounted, f func(fd int) error) error {
	file, err := os.OpenFile(m.path("f"), os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer file.Close()
	return f(int(file.Fd()))
}

// TestDifferences checks that docs/reference/posix.md is true, and that each of its lines names a test.
func TestDifferences(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile("../../docs/reference/posix.md")
	if err != nil {
		t.Fatal(err)
	}
	tests := ""
	for _, where := range []string{"../*/*_test.go", "../../client/*/*_test.go", "../../dht/*_test.go",
		"../../afr/*/*_test.go", "../../xlators/*/*_test.go", "../../xlators/*/*/*_test.go"} {
		files, _ := filepath.Glob(where)
		for _, name := range files {
			code, _ := os.ReadFile(name)
			tests += string(code)
		}
	}
	told := map[string]bool{}
	for _, row := range regexp.MustCompile(`(?m)^\|.*\| (\w+)(?:/(\w+))? \|$`).FindAllStringSubmatch(string(text), -1) {
		if row[1] == "TestDifferences" {
			told[row[2]] = true
		} else if !strings.Contains(tests, "func "+row[1]+"(t *testing.T)") {
			t.Errorf("docs/reference/posix.md names %s, which does not exist", row[1])
		}
	}
	c := start(t, arbiter)
	m, other := c.mount(""), c.mount("")
	c.Sh("dd if=/dev/zero of=%s/f bs=4096 count=4 2>&1", m.dir)
	for name, differs := range differences {
		if !told[name] {
			t.Errorf("docs/reference/posix.md does not tell of %s", name)
		}
		if err := differs(m, other); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	if len(told) != len(differences) {
		t.Errorf("docs/reference/posix.md tells of %d differences, there are %d", len(told), len(differences))
	}
}
