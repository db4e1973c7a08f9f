package pool

import (
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/gofs/gofs/tests/slowdisk"
	"github.com/gofs/gofs/tests/tier"
)

// The periodic health check is out of the way, so only the brick's verdict can let the write go on.
func TestHungDiskIsEjectedAndReported(t *testing.T) {
	p := newPool(t, 3)
	hung, n := p.nodes[0], p.nodes[1]
	hung.ownDisk("300m")
	p.probeAll()
	p.create("vol")
	n.Do("volume set vol storage.health-check-interval 3600")
	n.Do("volume stop vol")
	n.Do("volume start vol")
	p.mount("vol")
	p.healed("vol")
	p.Sh("fsfreeze -f %s", hung.Path("bricks"))
	p.Sh("echo data | timeout 300 dd of=%s/f conv=fsync", p.mnt)
	p.finding("disk-hung", hung.Path("bricks/vol"))
	p.Sh("fsfreeze -u %s", hung.Path("bricks"))
	n.prints("events", "warning +The disk of brick "+hung.Addr)
	hung.getsCopy("f", "data\n")
}

// hardDisk gives a node a disk for its bricks that is as slow as a hard disk.
func (n *node) hardDisk() {
	bricks := n.Path("bricks")
	n.p.Sh("truncate -s 20G %[1]s.img && mkfs.xfs -q %[1]s.img && mkdir -p %[1]s", bricks)
	n.p.Sh("mount %s %s", slowdisk.New(n.p.T, bricks+".img", slowdisk.HardDisk()), bricks)
	n.p.T.Cleanup(func() { n.End(); n.p.Sh("umount -l %s", bricks) })
}

const scatterStride = 320 << 10

// scatter overwrites blocks of a file that are a seek apart, in random order, and syncs it.
func scatter(path string, blocks int) error {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	block := []byte(strings.Repeat("x", 4096))
	for _, i := range rand.Perm(blocks) {
		if _, err := f.WriteAt(block, int64(i)*scatterStride); err != nil {
			return err
		}
	}
	return f.Sync()
}

// keepSaving saves small files, and syncs them. stop returns how many, and the longest time that one has taken.
func (p *pool) keepSaving(dir string) (stop func() (int, time.Duration)) {
	var saved int
	var longest time.Duration
	var saving sync.WaitGroup
	done := make(chan struct{})
	saving.Go(func() {
		for ; ; saved++ {
			began := time.Now()
			script := fmt.Sprintf("cd %s && for i in 1 2 3 4 5 6; do echo text >%d.$i; done && sync -f .", dir, saved)
			if out, err := exec.Command("sh", "-c", script).CombinedOutput(); err != nil {
				p.T.Errorf("a save: %v: %s", err, out)
			}
			longest = max(longest, time.Since(began))
			select {
			case <-done:
				return
			case <-time.After(time.Second):
			}
		}
	})
	return func() (int, time.Duration) {
		close(done)
		saving.Wait()
		return saved + 1, longest
	}
}

// ejectedNone checks the logs of all mounts, heal daemons and bricks.
func (p *pool) ejectedNone() {
	p.T.Helper()
	p.Sh("cd %s; grep -r -e 'treating the brick as offline' -e 'failed its health check' -e 'disk hangs' "+
		"*.log */log; test $? = 1", p.Dir)
}

// Each data brick needs more than a minute for the writes, and a sync of its filesystem waits for all that it has
// accepted.
func TestBusyHardDisksAreNotEjected(t *testing.T) {
	tier.All(t)
	const blocks = 40000
	p := newPool(t, 3)
	p.nodes[0].hardDisk()
	p.nodes[1].hardDisk()
	p.probeAll()
	p.create("vol")
	p.mount("vol")
	other, image := p.mountOther("vol"), p.mnt+"/image"
	p.Sh("mkdir %s/small && fallocate -l %d %s && sync %[3]s", other, int64(blocks*scatterStride), image)
	began, stop := time.Now(), p.keepSaving(other+"/small")
	if err := scatter(image, blocks); err != nil {
		t.Error(err)
	}
	took := time.Since(began)
	saves, longest := stop()
	t.Logf("the image took %v; the longest of %d saves took %v", took, saves, longest)
	if longest > took/2 {
		t.Error("a save has waited for much of the image")
	}
	p.ejectedNone()
}

// Another program has filled the disk's queue, so the brick's bound on dirty data is of no help.
func TestDiskThatOthersKeepBusyIsNotEjected(t *testing.T) {
	tier.All(t)
	const blocks = 30000
	p := newPool(t, 3)
	busy := p.nodes[0]
	busy.hardDisk()
	p.probeAll()
	p.create("vol")
	p.nodes[1].Do("volume set vol storage.health-check-interval 1 storage.health-check-timeout 5")
	p.nodes[1].Do("volume set vol network.frame-timeout 3")
	p.nodes[1].Do("volume stop vol")
	p.nodes[1].Do("volume start vol")
	p.mount("vol")
	p.Sh("fallocate -l %d %s", int64(blocks*scatterStride), busy.Path("bricks/foreign"))
	stop := p.keepSaving(p.mnt)
	if err := scatter(busy.Path("bricks/foreign"), blocks); err != nil {
		t.Error(err)
	}
	saves, longest := stop()
	t.Logf("the longest of %d saves took %v", saves, longest)
	p.ejectedNone()
}
