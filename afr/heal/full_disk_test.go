package heal_test

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/tests/tier"
	"github.com/gofs/gofs/xlators/fop"
)

// onEachFilesystem runs a test on a replica set whose bricks share a small disk. fill takes all its free space, as a
// program outside gofs would.
func onEachFilesystem(t *testing.T, test func(t *testing.T, r *rig, fill func())) {
	for _, fs := range []string{"xfs", "ext4", "btrfs"} {
		t.Run(fs, func(t *testing.T) {
			disk := smallDisk(t, fs)
			r := newRigOn(t, []string{disk + "/0", disk + "/1", disk + "/2"}, false, nil)
			test(t, r, func() { fillDisk(t, disk) })
		})
	}
}

// smallDisk mounts a new filesystem that has the directories 0, 1 and 2.
func smallDisk(t *testing.T, fs string) string {
	tier.Root(t)
	tier.Needs(t, "mkfs."+fs)
	disk, size := diskInMemory(t), map[string]string{"xfs": "300M", "ext4": "64M", "btrfs": "128M"}[fs]
	if fs == "ext4" {
		fs += " -b 4096"
	}
	const script = `truncate -s $2 $0/image && mkfs.$1 -q $0/image && mount -o loop $0/image $0 && mkdir $0/0 $0/1 $0/2`
	t.Cleanup(func() { unix.Unmount(disk, unix.MNT_DETACH) })
	if out, err := exec.Command("sh", "-c", script, disk, fs, size).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return disk
}

func fillDisk(t *testing.T, disk string) {
	f, err := os.OpenFile(disk+"/filler", os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	must(t, err)
	defer f.Close()
	for range 2 { // syncing releases space that was only reserved
		for step := int64(16 << 20); step >= 4096; {
			st, err := f.Stat()
			must(t, err)
			if unix.Fallocate(int(f.Fd()), 0, st.Size(), step) != nil {
				step /= 16
			}
		}
		for os.WriteFile(fmt.Sprint(disk, "/", fop.NewGFID()), make([]byte, 4096), 0o600) == nil {
		}
		must(t, unix.Syncfs(int(f.Fd())))
	}
}

func TestFullDiskIsHealthy(t *testing.T) {
	onEachFilesystem(t, func(t *testing.T, r *rig, fill func()) {
		check := new(req())
		ok[*fop.Empty](t)(r.bricks[0].Brick().ProbeDisk(ctx, check)) // the others have yet to create their health file
		fill()
		for i, b := range r.bricks {
			if _, err := b.Brick().ProbeDisk(ctx, check); err != nil {
				t.Errorf("health check of brick %d: %v", i, err)
			}
		}
	})
}

func TestFullDiskCanBeEmptiedAfterRestart(t *testing.T) {
	onEachFilesystem(t, func(t *testing.T, r *rig, fill func()) {
		text := strings.Repeat("x", 200<<10)
		d := mkdir(t, r.client, fop.RootGFID, "d")
		create(t, r.client, d, "removed", text)
		g := create(t, r.client, d, "truncated", text)
		restart := func() {
			r.unmount()
			fill()
			for i, b := range r.bricks {
				b.Close()
				r.start(i)
			}
			fill()
			r.mount()
		}
		restart()
		unlink(t, r.client, d, "removed")
		restart()
		ok[*fop.InodeReply](t)(r.client.Truncate(ctx, &fop.TruncateReq{Req: req(), GFID: g}))
	})
}

// The other bricks need space to record what the offline one misses.
func TestFullDiskCanBeEmptiedWithBrickOffline(t *testing.T) {
	onEachFilesystem(t, func(t *testing.T, r *rig, fill func()) {
		d := mkdir(t, r.client, fop.RootGFID, "d")
		create(t, r.client, d, "removed", strings.Repeat("x", 200<<10))
		r.without(2, func() {
			fill()
			unlink(t, r.client, d, "removed")
		})
		must(t, os.Truncate(r.dirs[0]+"/../filler", 0))
		r.healAll()
		if _, err := os.Lstat(r.dirs[2] + "/d/removed"); !os.IsNotExist(err) {
			t.Errorf("healing did not remove the file from the offline brick: %v", err)
		}
	})
}
