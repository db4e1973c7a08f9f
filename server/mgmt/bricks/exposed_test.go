package bricks

import (
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/tests/tier"
	"github.com/gofs/gofs/xlators/fop"
)

// An empty filesystem is closed to local users when it gets a brick, unless it is meant for all of them.
func TestOnlyDedicatedDiskIsClosed(t *testing.T) {
	tier.Root(t)
	for options, private := range map[string]bool{"mode=755": true, "mode=1777": false} {
		disk, err := os.MkdirTemp("/var/tmp", "gofs") // the parent of t.TempDir is private already
		if err != nil {
			t.Fatal(err)
		}
		defer os.Remove(disk)
		if err := unix.Mount("none", disk, "tmpfs", 0, options); err != nil {
			t.Skip("cannot mount a small filesystem: ", err)
		}
		defer unix.Unmount(disk, unix.MNT_DETACH)
		p := &prepared{path: disk + "/brick"} // whose directory was made by hand
		if err := os.Mkdir(p.path, 0o755); err != nil {
			t.Fatal(err)
		}
		if err := unix.Setxattr(p.path, fop.VolumeIDXattr, make([]byte, 16), 0); err != nil {
			t.Fatal(err)
		}
		if p.protect(); IsPrivate(disk) != private {
			t.Errorf("a disk with %s: private = %v, want %v", options, !private, private)
		}
	}
}
