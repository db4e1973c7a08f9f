package pool

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/tests/brickdiff"
	"github.com/gofs/gofs/tests/gofsd"
)

// do runs a command that must succeed.
func (n *node) do(format string, a ...any) string {
	n.p.t.Helper()
	return n.must(strings.Fields(fmt.Sprintf(format, a...))...)
}

// prints waits until a command prints these expressions, in this order.
func (n *node) prints(command string, story ...string) {
	n.p.t.Helper()
	want := regexp.MustCompile(strings.Join(story, "(?s:.*)"))
	n.p.eventually(patience, func() string {
		if out, _, _ := n.try(strings.Fields(command)...); !want.MatchString(out) {
			time.Sleep(time.Second)
			return fmt.Sprintf("gofs %s does not print %q:\n%s", command, story, out)
		}
		return ""
	})
}

func (n *node) bricksOf(vol string) []mgmt.Brick {
	n.p.t.Helper()
	list, err := call(n, mgmt.VolumeInfo, &mgmt.NameReq{Name: vol})
	if err != nil {
		n.p.t.Fatal(err)
	}
	return list[0].Bricks
}

// holdsEqualCopies waits until the bricks of a volume with one replica set are equal.
func (n *node) holdsEqualCopies(vol string) {
	n.p.t.Helper()
	var set []brickdiff.Brick
	for _, b := range n.bricksOf(vol) {
		set = append(set, brickdiff.Brick{Dir: b.Path, Arbiter: b.Arbiter})
	}
	if err := gofsd.Eventually(patience, func() error { return brickdiff.Differ(set, true) }); err != nil {
		n.p.t.Fatal(err)
	}
}

// remountDisk brings back a disk after killDisk.
func (n *node) remountDisk() {
	n.p.sh("timeout 60 sh -c 'until umount %[1]s; do sleep 0.2; done' && mount -o loop %[1]s.img %[1]s",
		n.path("bricks"))
}

// keepWriting writes, syncs and verifies files on the mount. No call may fail. stop verifies them all again.
func (p *pool) keepWriting() (stop func()) {
	name := func(i int) string { return fmt.Sprint(p.mnt, "/written", i) }
	verify := func(i int) error {
		if got, err := os.ReadFile(name(i)); !bytes.Equal(got, content(name(i), page)) {
			return fmt.Errorf("%s has %d wrong bytes: %v", name(i), len(got), err)
		}
		return nil
	}
	ctx, cancel := context.WithCancel(p.t.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		var err error
		n := 0
		for ; err == nil && ctx.Err() == nil; n++ {
			err = cmp.Or(withFile(name(n), os.O_CREATE|os.O_WRONLY, func(f *os.File) error {
				return cmp.Or(writeAt(f, content(name(n), page), 0), f.Sync())
			}), verify(n/2))
			time.Sleep(200 * time.Millisecond)
		}
		for i := 0; err == nil && i < n; i++ {
			err = verify(i)
		}
		if err != nil {
			p.t.Errorf("the writer: %v", err)
		}
	})
	p.t.Cleanup(wg.Wait)
	return func() { cancel(); wg.Wait() }
}

// addWebhook registers a receiver on a machine of its own. The result has the IDs of the events that have arrived.
func (p *pool) addWebhook() *sync.Map {
	machine, received := p.join(150), new(sync.Map)
	var l net.Listener
	if err := inside(machine.ns, func() (err error) { l, err = net.Listen("tcp4", ":80"); return err }); err != nil {
		p.t.Fatal(err)
	}
	var wg sync.WaitGroup
	wg.Go(func() {
		http.Serve(l, http.HandlerFunc(func(_ http.ResponseWriter, q *http.Request) {
			var e mgmt.Event
			if json.NewDecoder(q.Body).Decode(&e) == nil && q.Header.Get("Authorization") == "Bearer sesame" {
				received.Store(e.ID, true)
			}
		}))
	})
	p.t.Cleanup(func() { l.Close(); wg.Wait() })
	p.nodes[0].do("webhook add ops http://%s/ token sesame", machine.addr)
	return received
}

const shortDelays = "cluster.auto-repair-disk-delay 5 cluster.auto-repair-node-delay 8"

// A disk that has dropped out comes back after another has died. Its obsolete brick has the only space for the repair.
func TestRepairOnReturnedDisk(t *testing.T) {
	p := newPool(t, 4)
	first, second, third, fourth := p.nodes[0], p.nodes[1], p.nodes[2], p.nodes[3]
	second.ownDisk("300m")
	third.ownDisk("300m")
	p.probeAll()
	for _, n := range p.nodes[:3] {
		n.addDevice("bricks", "size", "150M")
	}
	first.do("volume create vol size 100M replica 3")
	first.do("volume set vol %s", shortDelays)
	fourth.addDevice("bricks", "size", "150M")
	p.mount("vol")
	p.sh("seq 100000 >%s/f && umount %[1]s", p.mnt)

	second.killDisk()
	first.prints("events", fourth.addr+".* is rebuilt")
	third.killDisk()
	first.prints("pool plan", "No space", "replaced brick "+second.addr)
	second.remountDisk()
	first.prints("events", fourth.addr+".* is rebuilt", second.addr+".* is rebuilt")
	first.holdsEqualCopies("vol")
}

// A disk dies, and later the server that has been leading. Nobody types anything.
func TestPoolRepairsItself(t *testing.T) {
	p := newPool(t, 4)
	first, second, third, fourth := p.nodes[0], p.nodes[1], p.nodes[2], p.nodes[3]
	second.ownDisk("300m")
	p.probeAll()
	for _, n := range p.nodes[:3] {
		n.addDevice("bricks", "size", "200M")
	}
	first.do("volume create ec size 20M disperse 3 redundancy 1")
	first.do("volume create vol size 20M replica 3")
	for _, vol := range []string{"ec", "vol"} {
		first.do("volume set %s %s", vol, shortDelays)
		p.mount(vol)
		p.sh("seq 100000 >%s/f && sync %[1]s/f", p.mnt)
		first.do("snapshot create old-%s %[1]s no-timestamp", vol)
		p.sh("echo new >%s/f && umount %[1]s", p.mnt)
	}
	fourth.addDevice("bricks", "size", "200M")
	received := p.addWebhook()
	p.mountFrom(third.addr + ":/vol")
	stop := p.keepWriting()

	second.killDisk()
	story := []string{"warning +Device " + second.addr, "Rebuilding brick " + second.addr + ".*its disk",
		fourth.addr + ".* is rebuilt", fourth.addr + ".* is rebuilt"}
	third.prints("events", story...)

	first.end()
	story = append(story, "warning +Node "+first.addr, "cannot rebuild brick "+first.addr+".*No space")
	third.prints("events", story...)
	second.remountDisk()
	third.prints("events", append(story, second.addr+".* is rebuilt", second.addr+".* is rebuilt")...)
	stop()
	third.holdsEqualCopies("vol")
	p.unmount()

	first.start()
	first.prints("events", append(story, "resolved +Node "+first.addr+" is back")...)
	first.prints("device list", first.addr+`:\S+ .* 0B `, second.addr+`:\S+ .* 30MiB `)
	p.sh(`[ -z "$(ls %s)" ]`, first.path("bricks"))
	t.Logf("%s\n%s", first.do("events"), first.do("status"))
	p.eventually(patience, func() string {
		r, err := call(first, mgmt.EventList, nil)
		if err != nil || slices.ContainsFunc(r.Events, func(e mgmt.Event) bool {
			_, arrived := received.Load(e.ID)
			return !arrived && strings.HasPrefix(e.Kind, "repair")
		}) {
			return fmt.Sprint("the webhook lacks events: ", err, first.do("webhook list"))
		}
		return ""
	})

	// The snapshots must be readable without the last of the original bricks.
	first.do("snapshot activate old-ec")
	first.do("snapshot activate old-vol")
	first.do("peer maintenance %s on", third.addr)
	third.end()
	for _, vol := range []string{"ec", "vol"} {
		p.mountFrom(first.addr + ":/snaps/old-" + vol + "/" + vol)
		p.sh("seq 100000 | cmp - %s/f && umount %[1]s", p.mnt)
	}
}

// A disk dies with changes that the other data brick has missed. The pool waits, with or without an arbiter. If a
// person replaces the brick all the same, the pool keeps it when the disk returns.
func TestRepairSparesTheOnlyGoodCopy(t *testing.T) {
	p := newPool(t, 3)
	first, stale, good := p.nodes[0], p.nodes[1], p.nodes[2]
	stale.ownDisk("300m")
	good.ownDisk("300m")
	p.probeAll()
	stale.addDevice("bricks")
	good.addDevice("bricks")
	first.addDevice("bricks", "tag", "arbiter=required")
	first.do("volume create pair size 20M replica 2")
	first.do("volume create vol size 20M replica 2 arbiter 1")
	good.addDevice("spare")
	p.sh("sync -f %s", stale.path("bricks"))
	stale.killDisk()
	first.prints("pool plan", "delayed", "delayed")
	for _, vol := range []string{"pair", "vol"} {
		p.mount(vol)
		p.sh("echo precious >%s/f && sync %[1]s/f && umount %[1]s", p.mnt)
	}
	p.sh("sync -f %s", good.path("bricks"))
	good.killDisk()
	stale.remountDisk()
	first.prints("status", "pair +unavailable", "vol +degraded")
	first.do("volume set pair " + shortDelays)
	first.do("volume set vol " + shortDelays)
	first.prints("pool plan", "Volume: +pair", "blocked", "too few bricks", "Volume: +vol", "blocked", "only good copy")
	drain := "device drain " + good.addr + ":" + good.path("bricks")
	first.prints(drain, `2 brick\(s\) remain`)
	for _, b := range first.bricksOf("pair") {
		if b.Host == good.addr {
			first.do("volume set pair user.lose-changes %s", b.Name())
		}
	}
	first.prints(drain, `1 brick\(s\) remain.*unknown whether a good copy would remain`) // it is in quarantine

	good.remountDisk()
	first.prints("events", "may have changes that volume pair lacks")
	p.sh("grep precious %s/pair-*/f", good.path("bricks"))
	first.holdsEqualCopies("vol")
	p.sh("grep precious %s/vol-*/f", stale.path("bricks"))
}

// Such a volume has to opt in. It gets no size limit, and the pool deletes none of its files.
func TestRepairOfNamedBricks(t *testing.T) {
	p := newPool(t, 3)
	first, n := p.nodes[0], p.nodes[1]
	first.ownDisk("400m")
	n.ownDisk("300m")
	p.probeAll()
	p.create("vol")
	p.mount("vol")
	p.sh("echo precious >%s/f && sync %[1]s/f", p.mnt)
	n.addDevice("spare")
	first.do("volume set vol " + shortDelays)
	n.killDisk()
	p.finding("brick-down", n.addr)
	first.prints("pool plan", "No moves")
	first.do("peer maintenance %s on", n.addr)
	first.do("volume set vol cluster.auto-repair on")
	first.prints("pool plan", "its server is in maintenance")
	first.do("peer maintenance %s off", n.addr)
	first.prints("events", "is rebuilt")
	n.remountDisk()
	p.sh("fallocate -l 200M %s/large && rm %[1]s/large && umount %[1]s", p.mnt)
	first.holdsEqualCopies("vol")
	first.do("volume stop vol")
	first.do("volume delete vol")
	first.prints("device list", "does not belong to any volume")
	p.sh("grep precious %s/vol-*/f && grep precious %s/f", n.path("spare"), n.path("bricks/vol"))
}

// withSpare makes a volume with short delays, and returns a server that has a disk of its own and a spare device.
func withSpare(t *testing.T) *node {
	p := newPool(t, 3)
	n := p.nodes[1]
	n.ownDisk("300m")
	p.probeAll()
	for _, each := range p.nodes {
		each.addDevice("bricks", "size", "200M")
	}
	n.do("volume create vol size 20M replica 3")
	n.do("volume set vol " + shortDelays)
	n.addDevice("spare")
	return n
}

// The brick is offline, but its process cannot exit and still answers.
func TestRepairOfHungDisk(t *testing.T) {
	n := withSpare(t)
	n.do("volume stop vol")
	n.do("volume set vol storage.health-check-interval 1 storage.health-check-timeout 5")
	n.do("volume start vol")
	n.p.sh("fsfreeze -f %s", n.path("bricks"))
	n.prints("events", "is rebuilt")
	n.do("device drain %s:%s", n.addr, n.path("bricks")) // which cannot wait until the old brick is deleted
}

// With two of three bricks lost, healing cannot know that the third is up to date. The pool has to say so, and doctor's
// commands have to bring the volume back.
func TestSecondDiskFailsDuringRepair(t *testing.T) {
	p := newPool(t, 3)
	first := p.nodes[0]
	p.probeAll()
	for _, n := range p.nodes {
		n.ownDisk("300m")
		n.addDevice("bricks")
	}
	first.do("volume create vol size 20M replica 3")
	p.mount("vol")
	p.sh("mkdir %s/d && echo precious >%[1]s/d/f && umount %[1]s", p.mnt)
	first.holdsEqualCopies("vol")
	bricks := first.bricksOf("vol")
	survivor := bricks[slices.IndexFunc(bricks, func(b mgmt.Brick) bool { return b.Host == first.addr })].Path
	signalHealers := func(signal string) {
		p.sh("kill -%s $(cat %s/*/run/vols/*/*heald*.pid)", signal, p.dir)
	}
	signalHealers("STOP")
	first.do("volume set vol " + shortDelays)
	p.nodes[1].addDevice("spare")
	p.nodes[1].killDisk()
	first.prints("events", "Rebuilding")
	p.nodes[2].killDisk()
	p.nodes[2].addDevice("spare")
	signalHealers("CONT")
	first.prints("events", "critical +Files of volume vol may be unavailable")
	first.prints("status", "vol +unavailable")

	p.follow(p.finding("only-copy", "Older copies may be left").Remedies...)
	p.follow(p.finding("brick-down", p.nodes[2].addr).Remedies[1])
	p.finding("split-brain", `"/d/f"`) // the administrator has to accept what may be an old version
	first.prints("volume heal vol split-brain source-brick "+first.addr+":"+survivor+" /d/f", "Healed")
	first.holdsEqualCopies("vol")
	p.sh("grep precious %s/vol-*/d/f", p.nodes[2].path("spare"))
}

// The brick's process accepts every question, and answers none.
func TestRepairOfFrozenBrick(t *testing.T) {
	n := withSpare(t)
	n.p.sh("kill -STOP %d", gofsd.Running(n.path("run/vols/vol/*.pid"))[0])
	n.prints("pool plan", "State: +(ready|running)")
	n.prints("events", "Rebuilding brick")
	n.prints("events", "is rebuilt")
}

// The restart would wait for that brick, and keep its server in maintenance, where it is never repaired.
func TestPoolRestartRefusesWithDeadBrick(t *testing.T) {
	n := withSpare(t)
	n.do("volume set vol cluster.auto-repair off")
	n.killDisk()
	n.p.finding("brick-down", n.addr)
	n.refuses("is offline; bring it back or replace it", "pool restart force")
}

// A FIFO in place of the device's mark stands for a disk on which reads never return.
func TestLeaderReportsItsOwnHungDevice(t *testing.T) {
	p := newPool(t, 1)
	n := p.nodes[0]
	n.addDevice("hung")
	n.addDevice("sound")
	p.sh("cd %s && mkfifo fifo && mv fifo .gofs-device", n.path("hung"))
	defer p.sh("cd %s && rm .gofs-device 3<>.gofs-device", n.path("hung"))
	n.prints("events", "/hung cannot be used: its disk did not respond")
	n.prints("status", "Devices: +1 of 2 online")
}

func TestPoolRestart(t *testing.T) {
	p := newPool(t, 3)
	first := p.nodes[0]
	p.probeAll()
	p.create("vol")
	p.mount("vol")
	stop := p.keepWriting()
	first.prints("peer maintenance "+first.addr+" on", "success: .* can be stopped now")
	first.refuses("would have no quorum", "peer maintenance "+p.nodes[1].addr+" on")
	first.refuses("is in maintenance", "pool restart")
	first.do("peer maintenance %s off", first.addr)

	var before []int
	for _, n := range p.nodes {
		before = append(before, n.brickPids()...)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 2*patience)
	defer cancel()
	out, err := in(ctx, first.ns, gofs, "--gofsd-sock="+first.path("run/gofsd.socket"), "pool",
		"restart").CombinedOutput()
	if t.Logf("%s", out); err != nil {
		t.Fatal(err)
	}
	stop()
	for _, pid := range before {
		p.sh("! test -e /proc/%d", pid)
	}
	first.holdsEqualCopies("vol")
	first.prints("status", `3 of 3 online, led by \S+\n`, "vol +healthy +3 of 3")
	first.prints("events", slices.Repeat([]string{"is in maintenance", "has ended"}, 4)...)
}
