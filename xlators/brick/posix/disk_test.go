package posix

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

func TestDiskOf(t *testing.T) {
	a, b, other := diskOf(t.TempDir()), diskOf(t.TempDir()), diskOf("/dev/shm")
	if a == 0 || a != b || a == other {
		t.Errorf("two directories of one disk have %x and %x, another disk has %x", a, b, other)
	}
}

// The kernel tells a project's quota as the size of its disk. That is not shared with other projects.
func TestDiskOfProject(t *testing.T) {
	disk := xfs(t)
	project := filepath.Join(disk, "project")
	if err := os.Mkdir(project, 0o755); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command("xfs_io", "-c", "chproj 7", project).CombinedOutput(); err != nil {
		t.Fatalf("xfs_io: %v: %s", err, out)
	}
	if diskOf(project) == diskOf(disk) {
		t.Error("the project shares the room of its filesystem")
	}
}
