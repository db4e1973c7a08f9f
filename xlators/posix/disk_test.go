package posix

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

func TestDiskOf(t *testing.T) {
	a, b, other := diskOf(t.TempDir()), diskOf(t.TempDir()), diskOf("/dev/shm")
	if a == 0 || a != b || a == other {
		t.Errorf("two directories of one disk have %x and %x, another disk has %x", a, b, other)
	}
}

// The kernel's answers are played: not every kernel has quotas.
func TestProjectOf(t *testing.T) {
	disk := t.TempDir()
	project := filepath.Join(disk, "project")
	statfs := func(dir string, s *unix.Statfs_t) error {
		switch *s = (unix.Statfs_t{Blocks: 1000}); {
		case strings.HasPrefix(dir, project):
			s.Blocks = 10
		case !strings.HasPrefix(dir, disk):
			s.Blocks, s.Fsid.Val[0] = 77, 1
		}
		return nil
	}
	for dir, want := range map[string]string{"project": project, "project/brick": project, "beside/brick": ""} {
		dir = filepath.Join(disk, dir)
		if err := os.MkdirAll(dir, 0o755); err != nil {
			t.Fatal(err)
		}
		if got := projectOf(dir, statfs); got != want {
			t.Errorf("%s is in the project %q, want %q", dir, got, want)
		}
	}
}
