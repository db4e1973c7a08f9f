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

// prints waits until a command prints these expressions, in this order.
func (n *node) prints(command string, story ...string) {
	n.p.T.Helper()
	want := regexp.MustCompile(strings.Join(story, "(?s:.*)"))
	n.p.eventually(patience, func() string {
		if out, _ := n.Try(strings.Fields(command)...); !want.MatchString(out) {
			time.Sleep(time.Second)
			return fmt.Sprintf("gofs %s does not print %q:\n%s", command, story, out)
		}
		return ""
	})
}

func (n *node) bricksOf(vol string) []mgmt.Brick {
	n.p.T.Helper()
	list, err := call(n, mgmt.VolumeInfo, &mgmt.NameReq{Name: vol})
	if err != nil {
		n.p.T.Fatal(err)
	}
	return list[0].Bricks
}

// holdsEqualCopies waits until the bricks of a volume with one replica set are equal.
func (n *node) holdsEqualCopies(vol string) {
	n.p.T.Helper()
	var set []brickdiff.Brick
	for _, b := range n.bricksOf(vol) {
		set = append(set, brickdiff.Brick{Dir: b.Path, Arbiter: b.Arbiter})
	}
	if err := gofsd.Eventually(patience, func() error { return brickdiff.Differ(set, true) }); err != nil {
		n.p.T.Fatal(err)
	}
}

// remountDisk brings back a disk after killDisk.
func (n *node) remountDisk() {
	n.p.Sh("timeout 60 sh -c 'until umount %[1]s; do sleep 0.2; done' && mount -o loop %[1]s.img %[1]s",
		n.Path("bricks"))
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
	ctx, cancel := context.WithCancel(p.T.Context())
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
			p.T.Errorf("the writer: %v", err)
		}
	})
	p.T.Cleanup(wg.Wait)
	return func() { cancel(); wg.Wait() }
}

// addWebhook registers a receiver on a machine of its own. The result has the IDs of the events that have arrived.
func (p *pool) addWebhook() *sync.Map {
	machine, received := p.join(150), new(sync.Map)
	var l net.Listener
	listen := func() (err error) { l, err = net.Listen("tcp4", ":80"); return err }
	if err := inside(machine.Namespace, listen); err != nil {
		p.T.Fatal(err)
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
	p.T.Cleanup(func() { l.Close(); wg.Wait() })
	p.nodes[0].Do("webhook add ops http://%s/ token sesame", machine.Addr)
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
	first.Do("volume create vol size 100M replica 3")
	first.Do("volume set vol %s", shortDelays)
	fourth.addDevice("bricks", "size", "150M")
	p.mount("vol")
	p.Sh("seq 100000 >%s/f && umount %[1]s", p.mnt)

	second.killDisk()
	first.prints("events", fourth.Addr+".* is rebuilt")
	third.killDisk()
	first.prints("pool plan", "No space", "replaced brick "+second.Addr)
	second.remountDisk()
	first.prints("events", fourth.Addr+".* is rebuilt", second.Addr+".* is rebuilt")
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
	first.Do("volume create ec size 20M disperse 3 redundancy 1")
	first.Do("volume create vol size 20M replica 3")
	for _, vol := range []string{"ec", "vol"} {
		first.Do("volume set %s %s", vol, shortDelays)
		p.mount(vol)
		p.Sh("seq 100000 >%s/f && sync %[1]s/f", p.mnt)
		first.Do("snapshot create old-%s %[1]s no-timestamp", vol)
		p.Sh("echo new >%s/f && umount %[1]s", p.mnt)
	}
	fourth.addDevice("bricks", "size", "200M")
	received := p.addWebhook()
	p.mountFrom(third.Addr + ":/vol")
	stop := p.keepWriting()

	second.killDisk()
	story := []string{"warning +Device " + second.Addr, "Rebuilding brick " + second.Addr + ".*its disk",
		fourth.Addr + ".* is rebuilt", fourth.Addr + ".* is rebuilt"}
	third.prints("events", story...)

	first.End()
	story = append(story, "warning +Node "+first.Addr, "cannot rebuild brick "+first.Addr+".*No space")
	third.prints("events", story...)
	second.remountDisk()
	third.prints("events", append(story, second.Addr+".* is rebuilt", second.Addr+".* is rebuilt")...)
	stop()
	third.holdsEqualCopies("vol")
	p.unmount()

	first.Start()
	first.prints("events", append(story, "resolved +Node "+first.Addr+" is back")...)
	first.prints("device list", first.Addr+`:\S+ .* 0B `, second.Addr+`:\S+ .* 30MiB `)
	p.Sh(`[ -z "$(ls %s)" ]`, first.Path("bricks"))
	t.Logf("%s\n%s", first.Do("events"), first.Do("status"))
	p.eventually(patience, func() string {
		r, err := call(first, mgmt.EventList, nil)
		if err != nil || slices.ContainsFunc(r.Events, func(e mgmt.Event) bool {
			_, arrived := received.Load(e.ID)
			return !arrived && strings.HasPrefix(e.Kind, "repair")
		}) {
			return fmt.Sprint("the webhook lacks events: ", err, first.Do("webhook list"))
		}
		return ""
	})

	// The snapshots must be readable without the last of the original bricks.
	first.Do("snapshot activate old-ec")
	first.Do("snapshot activate old-vol")
	first.Do("peer maintenance %s on", third.Addr)
	third.End()
	for _, vol := range []string{"ec", "vol"} {
		p.mountFrom(first.Addr + ":/snaps/old-" + vol + "/" + vol)
		p.Sh("seq 100000 | cmp - %s/f && umount %[1]s", p.mnt)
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
	first.Do("volume create pair size 20M replica 2")
	first.Do("volume create vol size 20M replica 2 arbiter 1")
	good.addDevice("spare")
	p.Sh("sync -f %s", stale.Path("bricks"))
	stale.killDisk()
	first.prints("pool plan", "delayed", "delayed")
	for _, vol := range []string{"pair", "vol"} {
		p.mount(vol)
		p.Sh("echo precious >%s/f && sync %[1]s/f && umount %[1]s", p.mnt)
	}
	p.Sh("sync -f %s", good.Path("bricks"))
	good.killDisk()
	stale.remountDisk()
	first.prints("status", "pair +unavailable", "vol +degraded")
	first.Do("volume set pair " + shortDelays)
	first.Do("volume set vol " + shortDelays)
	first.prints("pool plan", "Volume: +pair", "blocked", "too few bricks", "Volume: +vol", "blocked", "only good copy")
	drain := "device drain " + good.Addr + ":" + good.Path("bricks")
	first.prints(drain, `2 brick\(s\) remain`)
	for _, b := range first.bricksOf("pair") {
		if b.Host == good.Addr {
			first.Do("volume set pair user.lose-changes %s", b.Name())
		}
	}
	first.prints(drain, `1 brick\(s\) remain.*unknown whether a good copy would remain`) // it is in quarantine

	good.remountDisk()
	first.prints("events", "may have changes that volume pair lacks")
	p.Sh("grep precious %s/pair-*/f", good.Path("bricks"))
	first.holdsEqualCopies("vol")
	p.Sh("grep precious %s/vol-*/f", stale.Path("bricks"))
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
	p.Sh("echo precious >%s/f && sync %[1]s/f", p.mnt)
	n.addDevice("spare")
	first.Do("volume set vol cluster.auto-repair off " + shortDelays)
	n.killDisk()
	p.finding("brick-down", n.Addr)
	first.prints("pool plan", "No moves")
	first.Do("peer maintenance %s on", n.Addr)
	first.Do("volume reset vol cluster.auto-repair")
	first.prints("pool plan", "its server is in maintenance")
	first.Do("peer maintenance %s off", n.Addr)
	first.prints("events", "is rebuilt")
	n.remountDisk()
	p.Sh("fallocate -l 200M %s/large && rm %[1]s/large && umount %[1]s", p.mnt)
	first.holdsEqualCopies("vol")
	first.Do("volume stop vol")
	first.Do("volume delete vol")
	first.prints("device list", "does not belong to any volume")
	p.Sh("grep precious %s/vol-*/f && grep precious %s/f", n.Path("spare"), n.Path("bricks/vol"))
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
	n.Do("volume create vol size 20M replica 3")
	n.Do("volume set vol " + shortDelays)
	n.addDevice("spare")
	return n
}

// The brick is offline, but its process cannot exit and still answers.
func TestRepairOfHungDisk(t *testing.T) {
	n := withSpare(t)
	n.Do("volume stop vol")
	n.Do("volume set vol storage.health-check-interval 1 storage.health-check-timeout 5")
	n.Do("volume start vol")
	n.p.Sh("fsfreeze -f %s", n.Path("bricks"))
	n.prints("events", "is rebuilt")
	n.Do("device drain %s:%s", n.Addr, n.Path("bricks")) // which cannot wait until the old brick is deleted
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
	first.Do("volume create vol size 20M replica 3")
	p.mount("vol")
	p.Sh("mkdir %s/d && echo precious >%[1]s/d/f && umount %[1]s", p.mnt)
	first.holdsEqualCopies("vol")
	bricks := first.bricksOf("vol")
	survivor := bricks[slices.IndexFunc(bricks, func(b mgmt.Brick) bool { return b.Host == first.Addr })].Path
	signalHealers := func(signal string) {
		p.Sh("kill -%s $(cat %s/*/run/vols/*/*heald*.pid)", signal, p.Dir)
	}
	signalHealers("STOP")
	first.Do("volume set vol " + shortDelays)
	p.nodes[1].addDevice("spare")
	p.nodes[1].killDisk()
	first.prints("events", "Rebuilding")
	p.nodes[2].killDisk()
	p.nodes[2].addDevice("spare")
	signalHealers("CONT")
	first.prints("events", "critical +Files of volume vol may be unavailable")
	first.prints("status", "vol +unavailable")

	p.follow(p.finding("only-copy", "Older copies may be left").Remedies...)
	p.follow(p.finding("brick-down", p.nodes[2].Addr).Remedies[1])
	p.finding("split-brain", `"/d/f"`) // the administrator has to accept what may be an old version
	first.prints("volume heal vol split-brain source-brick "+first.Addr+":"+survivor+" /d/f", "Healed")
	first.holdsEqualCopies("vol")
	p.Sh("grep precious %s/vol-*/d/f", p.nodes[2].Path("spare"))
}

// Doctor has to say the same if a command has replaced the first brick, although the pool's log then has no rebuild.
func TestSecondDiskFailsAfterReplaceBrick(t *testing.T) {
	for _, kind := range []string{"replica 3", "replica 2 arbiter 1"} {
		t.Run(kind, func(t *testing.T) {
			p := newPool(t, 3)
			first, second, last := p.nodes[0], p.nodes[1], p.nodes[2]
			second.ownDisk("300m")
			p.probeAll()
			p.createAs("vol", kind)
			p.mount("vol")
			p.Sh("mkdir %s/d && echo precious >%[1]s/d/f && umount %[1]s", p.mnt)
			first.Do("volume heal vol disable")
			old := last.Addr + ":" + last.Path("bricks/vol")
			first.Do("volume reset-brick vol %s start", old) // or it would be moved, with all that it has
			first.Do("volume replace-brick vol %s %[1]s-new commit force", old)
			second.killDisk()
			p.finding("set-unfilled", "may be unavailable")
			p.finding("only-copy", "all files of the set count as affected")
		})
	}
}

// The brick's process accepts every question, and answers none.
func TestRepairOfFrozenBrick(t *testing.T) {
	n := withSpare(t)
	n.p.Sh("kill -STOP %d", gofsd.Running(n.Path("run/vols/vol/*.pid"))[0])
	n.prints("pool plan", "State: +(ready|running)")
	n.prints("events", "Rebuilding brick")
	n.prints("events", "is rebuilt")
}

// The restart would wait for that brick, and keep its server in maintenance, where it is never repaired.
func TestPoolRestartRefusesWithDeadBrick(t *testing.T) {
	n := withSpare(t)
	n.Do("volume set vol cluster.auto-repair off")
	n.killDisk()
	n.p.finding("brick-down", n.Addr)
	n.Refuses("is offline; bring it back or replace it", "pool restart force")
}

// A FIFO in place of the device's mark stands for a disk on which reads never return.
func TestLeaderReportsItsOwnHungDevice(t *testing.T) {
	p := newPool(t, 1)
	n := p.nodes[0]
	n.addDevice("hung")
	n.addDevice("sound")
	p.Sh("cd %s && mkfifo fifo && mv fifo .gofs-device", n.Path("hung"))
	defer p.Sh("cd %s && rm .gofs-device 3<>.gofs-device", n.Path("hung"))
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
	first.prints("peer maintenance "+first.Addr+" on", "success: .* can be stopped now")
	first.Refuses("would have no quorum", "peer maintenance "+p.nodes[1].Addr+" on")
	first.Refuses("is in maintenance", "pool restart")
	first.Do("peer maintenance %s off", first.Addr)

	var before []int
	for _, n := range p.nodes {
		before = append(before, n.Children()...)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 2*patience)
	defer cancel()
	out, err := gofsd.In(ctx, first.Namespace, gofs, "--gofsd-sock="+first.Socket(), "pool",
		"restart").CombinedOutput()
	if t.Logf("%s", out); err != nil {
		t.Fatal(err)
	}
	stop()
	for _, pid := range before {
		p.Sh("! test -e /proc/%d", pid)
	}
	first.holdsEqualCopies("vol")
	first.prints("status", `3 of 3 online, led by \S+\n`, "vol +healthy +3 of 3")
	first.prints("events", slices.Repeat([]string{"is in maintenance", "has ended"}, 4)...)
}
