package pool

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/tests/tier"
)

// onOwnDisks creates a volume with named bricks, each on a disk of its own.
func onOwnDisks(kind string) func(p *pool, vol string) {
	return func(p *pool, vol string) {
		for _, n := range p.nodes[:3] {
			n.ownDisk("400m")
		}
		p.createAs(vol, kind)
	}
}

// addDisk gives a node another disk, and returns it as a device is named.
func (n *node) addDisk(name, size string) string {
	n.p.T.Helper()
	n.p.Sh("truncate -s %[1]s %[2]s.img && mkfs.xfs -q %[2]s.img && mount --mkdir -o loop %[2]s.img %[2]s", size,
		n.Path(name))
	n.p.T.Cleanup(func() { n.p.Sh("umount -l %s", n.Path(name)) })
	return n.Addr + ":" + n.Path(name)
}

const writeSome = "cd %s && mkdir some && for i in $(seq 30); do yes $i | head -c 1M >some/$i; done && sync -f ."

const verifySome = "cd %s && for i in $(seq 30); do yes $i | head -c 1M | cmp - some/$i || exit; done"

// repairsAndGrows kills a disk under the mounted volume vol, whose three bricks were named, and then gives it a size
// that takes one more server. Nobody sets an option but the delay.
func (p *pool) repairsAndGrows() {
	first, second := p.nodes[0], p.nodes[1]
	p.Sh(writeSome, p.mnt)
	stop := p.keepWriting()
	first.prints("status", "Rebuild: +no room for the disk of ")
	first.Do("device add %s", second.addDisk("spare", "400m"))
	first.Do("volume set vol " + shortDelays)
	second.killDisk()
	first.prints("events", "is rebuilt")

	fourth := p.join(4)
	fourth.Start()
	first.Do("peer probe %s", fourth.Addr)
	first.Do("device add %s", fourth.addDisk("disk", "400m"))
	first.Refuses("needs a size of at least", "volume expand vol size 20M")
	first.Refuses("No space", "volume expand vol size 2G")
	if out := first.Do("volume info vol"); strings.Contains(out, "Size") {
		p.T.Fatalf("a refusal has given it a size:\n%s", out)
	}
	had, _ := p.df()
	size := had + had/10
	first.Patience = patience
	first.Do("volume expand vol size %d", size)
	p.eventually(patience, func() string {
		if now, _ := p.df(); now < size-1<<20 {
			return fmt.Sprintf("df shows %d of %d bytes", now, size)
		}
		return ""
	})
	if !slices.ContainsFunc(first.bricksOf("vol"), func(b mgmt.Brick) bool { return b.Host == fourth.Addr }) {
		p.T.Errorf("the fourth server has no brick: %v", first.bricksOf("vol"))
	}
	stop()
	p.Sh(verifySome, p.mnt)
}

func TestNamedBricksRepairAndGrow(t *testing.T) {
	p := newPool(t, 3)
	p.probeAll()
	onOwnDisks("replica 3")(p, "vol")
	p.mount("vol")
	first, file := p.nodes[0], p.Dir+"/pool.yaml"
	p.Sh("%s --gofsd-sock=%s pool export >%s", gofs, first.Socket(), file)
	p.repairsAndGrows()

	// The pool's file of before needs only the size, and a new one nothing.
	first.Refuses("volumes cannot shrink", "apply", file)
	p.Sh("sed -i 's/^  vol:/&\\n    size: max/' %s", file)
	first.prints("apply --dry-run "+file, "The pool has rebuilt or moved")
	p.Sh("%s --gofsd-sock=%s pool export >%s", gofs, first.Socket(), file)
	first.prints("apply "+file, `^Nothing to change\.\s*$`)
}

// A size is a limit from the moment that it is given. The pool still deletes and moves no directory of a person's.
func TestFirstSize(t *testing.T) {
	for _, kind := range []string{"replica 2 arbiter 1", "disperse 3", ""} {
		t.Run(kind, func(t *testing.T) {
			if !strings.Contains(kind, "arbiter") {
				tier.All(t) // each kind costs a pool
			}
			firstSize(newPool(t, 3), kind)
		})
	}
}

func firstSize(p *pool, kind string) {
	first, second := p.nodes[0], p.nodes[1]
	p.probeAll()
	onOwnDisks(kind)(p, "vol")
	p.mount("vol")
	p.Sh(writeSome, p.mnt)
	first.Do("volume expand vol size 60M")
	p.eventually(patience, func() string {
		if size, used := p.df(); size>>20 < 59 || size>>20 > 60 || used>>20 < 30 || used>>20 > 31 {
			return fmt.Sprintf("df shows %d of %d bytes", used, size)
		}
		return ""
	})
	p.fill("more", 24, 30)
	first.prints("device list", "bricks/gofs-device", "bricks/gofs-device", "bricks/gofs-device")
	first.Do("volume expand vol by 20M")
	p.fill("again", 14, 24)
	p.Sh(verifySome, p.mnt)
	p.createAs("other", kind) // the disks still take named bricks
	p.unmount()

	if kind != "" {
		brick := second.Addr + ":" + second.Path("bricks/vol")
		first.Do("volume stop other")
		first.Do("volume delete other")
		first.Do("volume reset-brick vol %s start", brick)
		p.Sh("timeout 20 sh -c 'until umount %[1]s; do sleep 0.1; done' && mkfs.xfs -qf %[1]s.img && "+
			"mount -o loop %[1]s.img %[1]s", second.Path("bricks"))
		first.Do("volume reset-brick vol %s %[1]s commit force", brick)
		p.healed("vol")
		first.prints("device list", "(gofs-device +- +enabled(?s:.*)){3}")
	}

	first.Do("volume stop vol")
	first.Do("volume delete vol")
	first.prints("device list", "(gofs-device +- +enabled +\\S+ +0(?s:.*)){3}")
	if d, _ := call(first, mgmt.DeviceList, nil); d[0].Size > 310<<20 { // of 327 MiB
		p.T.Errorf("the space of the files that stay can be promised again: %+v", d[0])
	}
	p.Sh("test -s %s || test -s %s || test -s %s", first.Path("bricks/vol/some/1"), second.Path("bricks/vol/some/1"),
		p.nodes[2].Path("bricks/vol/some/1"))
}

// Bricks on the root filesystem get a size that their disks can hold, and no devices.
func TestFirstSizeWithoutDevices(t *testing.T) {
	p := newPool(t, 3)
	first := p.nodes[0]
	p.probeAll()
	args := "volume create vol replica 3"
	for _, n := range p.nodes {
		n.ownDisk("400m")
		args += " " + n.Addr + ":" + n.Path("bricks")
	}
	first.Do("%s force", args)
	first.Refuses("is not started", "volume expand vol size 100M")
	first.Do("volume start vol")
	first.Do("volume expand vol size 100M")
	first.Refuses("No space", "volume expand vol size 400M")
	first.prints("volume expand vol size max", `success: 3\d\d(\.\d)?MiB`)
	if out := first.Do("device list"); strings.Contains(out, "enabled") {
		t.Errorf("there are devices:\n%s", out)
	}
}

func TestSizeMax(t *testing.T) {
	p := newPool(t, 3)
	first := p.nodes[0]
	first.prints("peer probe "+p.nodes[1].Addr+" "+p.nodes[2].Addr, p.nodes[1].Addr+": success",
		p.nodes[2].Addr+": success")
	p.connected()
	var disks []string
	for _, n := range p.nodes {
		disks = append(disks, n.addDisk("a", "400m"), n.addDisk("b", "400m"))
	}
	first.Refuses("1 of 7", "device add", first.Addr+":/nowhere", strings.Join(disks, " ")) // and goes on
	first.Do("volume create vol size 64M")
	first.prints("status", "Rebuild: +room for any one disk")
	says(t, first.Do("volume expand vol size 450M"), "no room to rebuild")
	first.prints("status", "Health: +OK", "Rebuild: +no room for the disk of ")
	first.Do("volume stop vol")
	first.Do("volume delete vol")

	for range 2 {
		first.prints("volume create vol size max", "to rebuild a dead disk", `success: [23]\d\d(\.\d)?MiB`)
	}
	first.prints("status", "Rebuild: +room for any one disk, but not for the server ")
	first.Do("volume set vol " + shortDelays)
	p.mount("vol")
	p.Sh(writeSome, p.mnt)
	p.Sh("xfs_io -x -c shutdown %s", first.bricksOf("vol")[0].Path)
	first.prints("events", "is rebuilt")
	p.Sh(verifySome, p.mnt)
}

// The daemons have noted a day ago that the bricks were empty.
func TestForecast(t *testing.T) {
	p := withDevices(t, "1G")
	first := p.nodes[0]
	first.Do("volume create vol size 330M")
	p.mount("vol")
	p.Sh(writeSome, p.mnt)
	if out := first.Do("status"); strings.Contains(out, "Full:") {
		t.Errorf("a forecast from a few seconds:\n%s", out)
	}
	bricks := first.bricksOf("vol")
	own := bricks[slices.IndexFunc(bricks, func(b mgmt.Brick) bool { return b.Host == first.Addr })]
	first.Stop()
	marks := fmt.Sprintf(`{%q: [{"time": %q, "bytes": 0, "counted": true}]}`, own.Path,
		time.Now().Add(-24*time.Hour).Format(time.RFC3339))
	if err := os.WriteFile(first.Path("work/growth.json"), []byte(marks), 0o600); err != nil {
		t.Fatal(err)
	}
	first.Start()
	first.prints("status", `Full: +vol in about 10 days, at 30(\.\d)?MiB a day`)
}
