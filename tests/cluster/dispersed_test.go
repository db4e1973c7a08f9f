package cluster

import (
	"errors"
	"fmt"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/tests/tier"
)

var (
	dispersed3 = layout{words: "disperse 3 redundancy 1", bricks: 3, set: 3, redundancy: 1}
	dispersed6 = layout{words: "disperse 6 redundancy 2", bricks: 6, set: 6, redundancy: 2}
)

// A twinned is a dispersed volume with a local directory that gets the same changes.
type twinned struct {
	*cluster
	m *mounted
}

func startTwinned(t *testing.T, lay layout) *twinned {
	lay.heals = true
	c := start(t, lay)
	c.Must("volume", "set", "v", "cluster.heal-timeout", "5")
	c.Sh("cd %s && mkdir twin && head -c 3000001 /dev/urandom >random", c.Dir)
	return &twinned{c, c.mount("outage-timeout=60")}
}

// both runs a script in the volume and in the twin. $R is a file of random bytes.
func (c *twinned) both(script string) {
	c.T.Helper()
	c.Sh("set -e; R=%s/random; for dir in %[1]s/twin %s; do cd $dir; %s; done; sync -f .", c.Dir, c.m.dir, script)
}

// compareWithout waits for healing, and compares the volume with its twin while some bricks are offline.
func (c *twinned) compareWithout(offline ...int) {
	c.T.Helper()
	c.waitOnline()
	c.m.remount()
	c.WaitFor(2*time.Minute, c.unclean)
	release := c.hold(offline...)
	c.Sh("diff -r %s/twin %s", c.Dir, c.m.dir)
	release()
	c.waitOnline()
}

// Bricks that were offline, replaced or damaged get fragments from which the files can be read.
func TestDispersedHealing(t *testing.T) {
	t.Parallel()
	test := func(t *testing.T, lay layout, stale, others []int) {
		c := startTwinned(t, lay)
		c.both("mkdir d; for f in patched grown cut gone d/moved; do cp $R $f; done; echo small >small")
		c.WaitFor(time.Minute, c.unclean)
		release := c.hold(stale...)
		c.both(`dd if=$R of=patched bs=777 seek=1001 count=9 conv=notrunc; cat $R >>grown; truncate -s 12345 cut
			rm gone; mv d/moved .; ln moved d/link; echo new >d/new; dd if=$R of=sparse bs=1k seek=30000 count=1`)
		release()
		c.compareWithout(others...)

		c.mustRebuild(0, c.bricks[0]+"new")
		c.compareWithout(others...)
		c.Sh("test $(du -k %s/sparse | cut -f1) -lt 2000", c.bricks[0])

		release = c.hold(0)
		c.Sh("truncate -s 1000 %s/patched", c.bricks[0])
		release()
		c.waitOnline()
		c.m.remount()
		c.Sh("cmp %s/twin/patched %s", c.Dir, c.m.path("patched"))
		c.compareWithout(others...)
	}
	t.Run("2+1", func(t *testing.T) { test(t, dispersed3, []int{0}, []int{1}) })
	t.Run("4+2", func(t *testing.T) { tier.All(t); test(t, dispersed6, []int{0, 4}, []int{1, 2}) })
}

// The client and all bricks lose power while records are overwritten. Those in between, which share stripes with them,
// must be intact, and those that were synced must be new.
func TestDispersedBlackout(t *testing.T) {
	t.Parallel()
	const record, records, synced = 700, 2000, 100
	c := startTwinned(t, dispersed3)
	c.both("cp $R f")
	c.WaitFor(time.Minute, c.unclean)
	old, _ := os.ReadFile(c.Dir + "/random")
	overwrite := func(n int) string { // every other one of the first n records
		return fmt.Sprintf("for i in $(seq 0 2 %d); do echo pwrite -S %d $((i*%d)) %[3]d; done | xfs_io -d %s",
			n-1, 'n', record, c.m.path("f"))
	}
	c.Sh("%s && sync %s", overwrite(synced), c.m.path("f"))
	c.Sh("(%s) >/dev/null 2>&1 & sleep 0.2", overwrite(records))
	c.Sh("sync -f %s; sleep 0.1; sync -f %s", c.disks[0], c.disks[1]) // each disk keeps another state
	c.cutPower([]*mounted{c.m}, 0, 1, 2)()
	c.waitOnline()
	c.m = c.mount("outage-timeout=60")
	c.WaitFor(2*time.Minute, c.unclean)
	got, err := os.ReadFile(c.m.path("f"))
	if err != nil || len(got) != len(old) {
		t.Fatalf("read %d of %d bytes: %v", len(got), len(old), err)
	}
	for off, b := range got {
		i := off / record
		written := i%2 == 0 && i < records
		if mayBeOld := !written || i >= synced; !(written && b == 'n' || mayBeOld && b == old[off]) {
			t.Fatalf("byte %d, in record %d, is wrong", off, i)
		}
	}
	c.Sh("cp %s %s/twin", c.m.path("f"), c.Dir)
	for i := range c.bricks {
		c.compareWithout(i)
	}
}

func TestDispersedLimits(t *testing.T) {
	t.Parallel()
	lay := dispersed3
	lay.size = "320M"
	c := startTwinned(t, lay)
	c.both("cp $R kept")

	c.Sh(`set -e; cd %s; truncate -s 100T huge; echo end >>huge; test "$(tail -c 4 huge)" = end
		truncate -s 50T huge; sync huge; test $(du -k huge | cut -f1) -lt 10000; rm huge`, c.m.dir)

	// Two bricks fill up, at different points of a write.
	for i, disk := range c.disks[:2] {
		c.Sh("fallocate -l $(($(df -k --output=avail %s | tail -1) - %d))K %[1]s/filler", disk, 15000+333*i)
	}
	c.Sh(`set -e; cd %s; yes | dd of=full bs=99999 iflag=fullblock conv=fsync 2>&1 | grep 'No space'`, c.m.dir)
	c.m.remount()
	c.Sh(`set -e; cd %s; test -s full; yes | cmp -n 1000000 - full; cat full >/dev/null; rm full %s/d?/filler`,
		c.m.dir, c.Dir)
	c.compareWithout(2)

	impatient := c.mount("")
	defer c.hold(0, 1)()
	if got, err := os.ReadFile(impatient.path("kept")); !errors.Is(err, syscall.ENOTCONN) {
		t.Errorf("with one brick of three, read %d bytes: %v", len(got), err)
	}
}
