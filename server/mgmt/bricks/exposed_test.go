package bricks

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/tests/tier"
	"github.com/gofs/gofs/xlators/fop"
)

// An empty filesystem is closed to local users when it gets a brick, unless it is meant for all of them.
// A brick there takes force.
func TestOnlyDedicatedDiskIsClosed(t *testing.T) {
	tier.Root(t)
	tier.Needs(t, "mkfs.ext4")
	for mode, private := range map[string]bool{"755": true, "1777": false} {
		disk, err := os.MkdirTemp("/var/tmp", "gofs") // the parent of t.TempDir is private already
		if err != nil {
			t.Fatal(err)
		}
		defer os.Remove(disk)
		const script = "mkfs.ext4 -q $0 16M; mount -o loop $0 $1; chmod $2 $1"
		out, err := exec.Command("sh", "-ec", script, t.TempDir()+"/image", disk, mode).CombinedOutput()
		if err != nil {
			t.Fatalf("%v: %s", err, out)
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
			t.Errorf("a disk with mode %s: private = %v, want %v", mode, !private, private)
		}
		for _, force := range []bool{false, true} {
			b := store.Brick{Path: fmt.Sprint(disk, "/", force)}
			p := &prepared{volumeID: fop.NewGFID().String(), brick: b, path: b.Path}
			err := p.prepare(&mgmt.PrepareReq{Force: force})
			if private || force {
				if err != nil {
					t.Errorf("a disk with mode %s, force %t: %v", mode, force, err)
				}
			} else if err == nil || !strings.Contains(err.Error(), "nosuid") {
				t.Errorf("a brick that is open to local users: %v", err)
			}
		}
	}
}
