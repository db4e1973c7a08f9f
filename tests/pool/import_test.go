package pool

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/diskcopy"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/tests/gofsd"
	"github.com/gofs/gofs/tests/tier"
)

// ownMachine starts a daemon that sees no files but the system's and its node's, and no disks but those that are
// listed in its file "attached". A search would otherwise find those of all nodes, and of other tests.
const ownMachine = `#!/bin/bash -e
[ "$1" = inside ] || exec unshare --mount "$0" inside "$@"
shift
home=%[1]s program=%[2]s root=%[1]s.root
mkdir -p $root; mount -t tmpfs -o mode=755 root $root; cd $root
mkdir -p dev proc sys run tmp old ./$home ./$(dirname $program)
for d in bin sbin lib lib64 usr etc; do
	if [ -L /$d ]; then cp -a /$d .; elif [ -d /$d ]; then mkdir $d; mount --bind /$d $d; fi
done
cp -a /dev/null /dev/zero /dev/urandom $(cat $home/attached 2>/dev/null) dev
touch ./$program; mount --bind $program ./$program
mount --rbind /proc proc; mount --rbind /sys sys; mount --rbind $home ./$home
[ ! -e $home/launcher ] || export GOFS_DISK_LAUNCHER="sh $home/launcher"
pivot_root . old; umount -l /old # or the other nodes could not mount their disks anew
TMPDIR=/tmp exec $program "$@"
`

// install adds freshly installed servers, whose daemons are not started yet.
func (p *pool) install(numbers ...int) (added []*node) {
	for _, number := range numbers {
		n := p.join(number)
		n.isolate()
		added = append(added, n)
	}
	p.nodes = append(p.nodes, added...)
	return added
}

// isolate has the node's programs run in ownMachine.
func (n *node) isolate() {
	n.Program, n.Patience = n.Home+".sh", 2*time.Minute
	if err := os.WriteFile(n.Program, fmt.Appendf(nil, ownMachine, n.Home, gofs), 0o755); err != nil {
		n.T.Fatal(err)
	}
}

// form starts the daemons, and makes them one pool.
func (p *pool) form() {
	p.T.Helper()
	for _, n := range p.nodes {
		n.Start()
	}
	p.probeAll()
}

func threeMachines(t *testing.T) *pool {
	p := newPool(t, 0)
	p.install(1, 2, 3)
	p.form()
	return p
}

// loseSystemDisks kills servers, and erases all that is not on their data disks.
func (p *pool) loseSystemDisks(nodes ...*node) {
	for _, n := range nodes {
		n.Freeze() // or else the last one would record the others' end
	}
	for _, n := range nodes {
		n.End()
		n.eraseSystemDisk()
	}
}

func (n *node) eraseSystemDisk() { n.p.Sh("rm -rf %[1]s/work %[1]s/work-devices %[1]s/run/*", n.Home) }

// namedCopy is the copy of the configuration in the node's brick of vol.
func (n *node) namedCopy() diskcopy.File { return diskcopy.InBrick(n.Path("bricks/vol")) }

// copied waits until the copies have a change that is made after all others.
func (p *pool) copied(files ...diskcopy.File) {
	p.T.Helper()
	mark := fmt.Sprint("t", time.Now().UnixNano())
	p.nodes[0].Do("peer label %s tag mark=%s", p.nodes[0].Addr, mark)
	for _, f := range files {
		p.WaitFor(time.Minute, func() error {
			_, err := gofsd.Shell(time.Minute, "zcat %s | grep -q %s", f, mark)
			return err
		})
	}
}

func (p *pool) copiedToBricks() {
	p.T.Helper()
	p.copied(p.nodes[0].namedCopy(), p.nodes[1].namedCopy(), p.nodes[2].namedCopy())
}

func says(t *testing.T, out string, wanted ...string) {
	t.Helper()
	for _, want := range wanted {
		if !strings.Contains(strings.Join(strings.Fields(out), " "), want) {
			t.Fatalf("want %q in:\n%s", want, out)
		}
	}
}

// serves waits until so many bricks of a volume are online.
func (n *node) serves(vol string, bricks int) {
	n.T.Helper()
	n.p.eventually(time.Minute, func() string {
		if status, _ := n.Try("volume", "status", vol); running(status) != bricks {
			return status
		}
		return ""
	})
}

// offersImport waits for doctor's advice. Each run of it only glances at the disks, and gives up on a busy machine.
func (p *pool) offersImport() {
	p.T.Helper()
	says(p.T, p.finding("pool-importable", "").Remedies[0].Command, "gofs pool import")
}

func (p *pool) source(vol string) string {
	var hosts []string
	for _, n := range p.nodes {
		hosts = append(hosts, n.Addr)
	}
	return strings.Join(hosts, ",") + ":/" + vol
}

// All system disks are lost. The data disks go to servers with other addresses, in another order and at other paths.
func TestImportOfAWholePool(t *testing.T) {
	p := threeMachines(t)
	old, n := p.nodes, p.nodes[0]
	var copies []diskcopy.File
	for _, n := range old {
		n.addDevice("d1", "size", "64M")
		copies = append(copies, n.namedCopy(), diskcopy.OnDevice(n.Path("d1")))
	}
	p.create("vol")
	for _, command := range []string{"volume create sized size 8M replica 3", "volume set vol features.trash on",
		"volume quota vol enable",
		"snapshot schedule set vol nightly @daily keep 3"} {
		n.Do("%s", command)
	}
	p.mount("vol")
	p.Sh("cd %s && mkdir team && echo monday | tee team/f >settled && echo gone >binned && sync -f .", p.mnt)
	p.Sh("rm %s/binned && umount %[1]s", p.mnt)
	n.Do("volume stop vol") // after a crash, bricks compute the checksums of recent writes anew
	n.Do("volume start vol")
	p.mount("vol")
	n.Do("volume quota vol limit-usage /team 5MB")
	n.Do("snapshot create monday vol no-timestamp")
	p.Sh("cd %s && echo tuesday >team/f && sync -f . && ! cat .glusterfs/gofs-brick-configuration", p.mnt)
	describe := func(n *node) string {
		return n.Do("volume get vol all") + n.Do("volume get sized all") + n.Do("snapshot info") +
			n.Do("snapshot schedule list")
	}
	before := describe(n)
	p.copied(copies...)
	p.switchOffClient()
	p.loseSystemDisks(old...)

	p.nodes = nil
	for i, n := range p.install(11, 12, 13) {
		p.Sh("mkdir -m 700 %[1]s/mnt && mv %[2]s/bricks %[1]s/mnt/a && mv %[3]s/d1 %[1]s/mnt/b", n.Home,
			old[(i+1)%3].Home, old[(i+2)%3].Home)
		n.Start()
	}
	n = p.nodes[0]
	p.offersImport()
	n.Refuses("gofs pool import", "device add", n.Addr+":"+n.Path("mnt/b"), "force")
	n.Refuses("gofs pool import", "volume create vol", n.Addr+":"+n.Path("mnt/a/vol"), "force")
	n.Refuses("of the 3 bricks in the set", "pool import")
	n.Refuses("had 3 servers, and this one has 1", "pool import")
	n.Refuses("gofs peer confirm", "pool import server", p.nodes[1].Addr, "server", p.nodes[2].Addr)
	for _, n := range p.nodes[1:] {
		n.Do("peer confirm")
	}
	declined := exec.Command(gofs, "--gofsd-sock="+n.Socket(), "pool", "import")
	declined.Stdin = strings.NewReader("n\n")
	if out, err := declined.CombinedOutput(); err == nil || n.Do("volume list") != "No volumes present in cluster" {
		t.Fatalf("an import that was declined: %v\n%s", err, out)
	}
	out := n.Do("pool import")
	t.Log(out)
	says(t, out, "vol Started 3 of 3 1", "sized Started 3 of 3 0", "pool import: success")
	if status := n.Do("volume status"); strings.Contains(status, " N ") {
		t.Errorf("the import has ended before the bricks serve:\n%s", status)
	}
	n.serves("vol", 3)
	n.serves("sized", 3)
	p.connected()
	if after := describe(p.nodes[1]); after != before {
		t.Errorf("before:\n%s\nafter:\n%s", before, after)
	}
	p.mountWith(p.source("vol"), p.invite())
	says(t, p.Sh("cd %s && cat team/f .snaps/monday/team/f .trashcan/*/binned*", p.mnt), "tuesday monday gone")
	p.Sh("echo new >%s/team/g && sync -f %[1]s", p.mnt)
	says(t, n.Do("volume quota vol list"), "/team 5.0MB")
	n.Do("volume expand sized size 16M")
	n.Do("snapshot create tuesday vol no-timestamp")
	says(t, p.Sh("cat %s/.snaps/monday/team/f", p.mnt), "monday")
	n.Refuses("nothing to import", "pool import")

	// The checksums are the old ones, and not computed anew from what is there now.
	for _, n := range p.nodes {
		p.Sh("f=%s; [ ! -s $f ] || { t=$(stat -c %%y $f); echo MONDAY | dd of=$f conv=notrunc; touch -d \"$t\" $f; }",
			n.Path("mnt/a/vol/settled"))
	}
	p.unmount()
	p.mountFrom(p.source("vol"))
	if text, err := os.ReadFile(p.mnt + "/settled"); !errors.Is(err, syscall.EIO) {
		t.Errorf("a file that has rotted on all bricks reads as %q, %v", text, err)
	}
}

// Named bricks have got a size, and come back at other paths with the devices beside them. Files that look like a
// device are in the volume's root and in a user's directory, and one disk is mounted inside a device.
func TestImportOfNamedBricksWithASize(t *testing.T) {
	p := threeMachines(t)
	n := p.nodes[0]
	p.createAs("vol", "replica 3")
	n.Do("volume expand vol size 16M")
	n.Do("volume quota vol enable")
	p.mount("vol")
	p.Sh("mkdir -p %s/home/anna", p.mnt)
	n.Do("volume quota vol default-usage /home 1MB")
	var copies []diskcopy.File
	for _, n := range p.nodes {
		copies = append(copies, n.namedCopy(), diskcopy.OnDevice(n.Path("bricks/gofs-device")))
	}
	p.copied(copies...)
	p.Sh("cd %s && cp %s/.gofs-device* . && echo kept >home/anna/f && sync -f .", p.mnt, n.Path("bricks/gofs-device"))
	p.switchOffClient()
	p.loseSystemDisks(p.nodes...)
	for _, n := range p.nodes {
		p.Sh("cd %s && mkdir -m 700 mnt && mv bricks mnt/a", n.Home)
	}
	p.Sh("cd %s && cp -a mnt/a/gofs-device anna && chown -R 1000 anna", n.Home)
	p.Sh("cd %s && mv mnt/a/gofs-device mnt/outer && mv mnt/a mnt/outer", p.nodes[2].Home)

	p.form()
	out := n.Do("pool import")
	if says(t, out, "vol Started 3 of 3"); strings.Contains(out, "anna") || strings.Contains(out, "not found") {
		t.Errorf("the plan is:\n%s", out)
	}
	n.serves("vol", 3)
	says(t, n.Do("device list"), n.Path("mnt/a/gofs-device"), p.nodes[2].Path("mnt/outer"))
	n.Refuses("holds 1 brick", "device remove", n.Addr+":"+n.Path("mnt/a/gofs-device"))
	n.Do("volume expand vol size 32M")
	p.mountWith(p.source("vol"), p.invite())
	says(t, p.Sh("cd %s && cat home/anna/f && df -m --output=size .", p.mnt), "kept", " 32")
	says(t, n.Do("volume quota vol list"), "/home/anna 1.0MB")
	p.unmount()
	n.Do("volume stop vol")
	n.Do("volume delete vol")
	says(t, p.Sh("cat %s", n.Path("mnt/a/vol/home/anna/f")), "kept")
}

// The servers are reinstalled under their old addresses. With a backup, an old client mounts as before; without one, it
// needs a new invitation.
func TestImportAndOldClients(t *testing.T) {
	p := threeMachines(t)
	n, backup := p.nodes[0], p.Dir+"/backup"
	p.create("vol")
	p.mountWith(p.source("vol"), p.invite())
	p.Sh("echo kept >%s/f && umount %[1]s", p.mnt)
	p.mountFrom(p.nodes[1].Addr + ":/vol") // so the client knows the pool by this name too
	p.unmount()
	n.Do("login create operator")
	n.Do("webhook add chat http://127.0.0.1:9/hunter2")
	n.Do("pool backup %s", backup)
	p.copiedToBricks()
	p.Sh(`set -e; [ $(stat -c %%a %[1]s) = 600 ]; cp %[2]s/credential %[2]s/credential.old
		grep -oE '[A-Za-z0-9+/]{43}=|hunter2' %[1]s >%[1]s.secrets; [ $(wc -l <%[1]s.secrets) -ge 4 ]
		! zcat %[3]s | grep -Ff %[1]s.secrets`, backup, p.Dir, n.namedCopy())

	p.loseSystemDisks(p.nodes...)
	p.form()
	n.Refuses("run 'gofs pool import' first", "pool restore", backup)
	n.Do("pool import")
	n.serves("vol", 3)
	p.mountWith(p.source("vol"), p.invite())
	says(t, p.Sh("cat %s/f && umount %[1]s", p.mnt), "kept")

	n.Do("client revoke laptop")
	p.Sh("head -c 200 %[1]s >%[1]s.cut && cp %[2]s/credential.old %[2]s/credential", backup, p.Dir)
	n.Refuses("is damaged", "pool restore", backup+".cut")
	says(t, n.Do("pool restore %s", backup), "client laptop", "login operator", "webhook chat")
	says(t, n.Do("pool restore %s", backup), "the pool already has all of it")
	p.mountFrom(p.source("vol"))
	says(t, p.Sh("cd %s && echo more >>f && sync f && cat f", p.mnt), "kept more")
}

// A server is reinstalled under its name, and later its disks go to another one, while a client goes on writing.
func TestImportOfOneServer(t *testing.T) {
	p := threeMachines(t)
	n, lost := p.nodes[0], p.nodes[2]
	for _, n := range p.nodes {
		n.addDevice("d1", "size", "64M")
	}
	p.createAs("vol", "replica 3")
	n.Do("volume create sized size 8M replica 3")
	n.Do("volume expand vol size 16M") // so its named bricks take the space of the devices
	n.Do("peer label %s zone cellar", lost.Addr)
	p.mount("vol")
	p.Sh("echo before >%s/before && sync -f %[1]s", p.mnt)
	p.copied(lost.namedCopy(), diskcopy.OnDevice(lost.Path("d1")))
	p.loseSystemDisks(lost)
	p.Sh("echo meanwhile >%s/meanwhile && sync -f %[1]s", p.mnt)
	lost.Start()
	lost.Refuses("'gofs pool import server "+lost.Addr+"' there", "pool import force")
	n.Refuses("gofs pool import server", "peer probe", lost.Addr)
	lost.Do("peer accept")
	p.eventually(time.Minute, func() string { // until then, the old node would not be detached
		if out, _ := n.Try("pool", "list"); !strings.Contains(out, "Disconnected") {
			return out
		}
		return ""
	})
	out := n.Do("pool import server %s", lost.Addr)
	t.Log(out)
	says(t, out, "vol Started 3 of 3", "is detached")
	p.connected()
	lost.getsCopy("meanwhile", "meanwhile\n")
	n.serves("sized", 3)
	if out := n.Do("device list"); strings.Count(out, "cellar") != 1 {
		t.Errorf("the zone is lost:\n%s", out)
	}

	// An image of a disk that the pool is using is not taken.
	p.copied(lost.namedCopy(), diskcopy.OnDevice(lost.Path("d1")))
	next := p.install(4)[0]
	p.Sh("cp -a %s %s", lost.Path("d1"), next.Path("image"))
	next.Start()
	next.Do("peer accept")
	n.Refuses("the pool is using this disk", "pool import server", next.Addr)
	p.loseSystemDisks(lost)
	p.nodes = slices.Delete(p.nodes, 2, 3)
	p.Sh("mv %[1]s/bricks/vol %[2]s/bricks && mv %[1]s/d1 %[2]s/disk", lost.Home, next.Home)
	n.Refuses("one is an image of the other", "pool import")
	p.Sh("rm -r %s", next.Path("image"))
	n.Refuses("gofs pool import", "volume replace-brick vol", lost.Addr+":"+lost.Path("bricks/vol"),
		next.Addr+":"+next.Path("bricks/vol"), "commit force")
	n.Do("pool import")
	p.connected()
	p.Sh("echo after >%s/after && sync -f %[1]s", p.mnt)
	next.getsCopy("after", "after\n")
	n.serves("sized", 3)
}

// One disk is an old image, and the others have copies from before a snapshot and from the middle of a restore.
func TestImportOfDisksOfDifferentAges(t *testing.T) {
	tier.All(t) // two bricks of three stay in quarantine for 20 s
	p := threeMachines(t)
	n, image := p.nodes[0], p.nodes[0]
	p.createAs("vol", "replica 3")
	p.mount("vol")
	p.Sh("echo old >%s/f && umount %[1]s", p.mnt)
	n.Do("snapshot create first vol no-timestamp")
	n.Do("volume stop vol")
	p.copiedToBricks()
	p.Sh("cp -a %s %s/image", image.Path("bricks/vol"), p.Dir)
	n.Do("snapshot restore first")
	p.copiedToBricks() // tells the others that the first disk has gone on
	p.copiedToBricks()
	for _, n := range p.nodes[1:] {
		p.Sh("cp %s %s.copy", n.namedCopy(), n.Home)
	}
	n.Do("volume start vol")
	p.mount("vol")
	p.Sh("echo new >%s/f && sync -f %[1]s", p.mnt)
	p.healed("vol")
	n.Do("snapshot create second vol no-timestamp")
	p.Sh("echo newest >%s/f && umount %[1]s", p.mnt)
	p.loseSystemDisks(p.nodes...)
	p.Sh("rm -r %[1]s && mv %[2]s/image %[1]s", image.Path("bricks/vol"), p.Dir)
	for _, n := range p.nodes[1:] {
		backToRestore(t, diskcopy.File(n.Home+".copy"), n.namedCopy())
	}

	p.form()
	out := n.Do("pool import")
	t.Log(out)
	says(t, out, "older than the other disks remember it", "vol Stopped 2 of 3 2", "it is kept as recovered-vol-")
	n.Refuses("is an old copy of brick", "volume start vol force")
	n.serves("vol", 2)
	// Once they are out of quarantine, a new snapshot has the bricks delete older ones that are not listed.
	p.WaitFor(2*time.Minute, func() error { _, err := n.Try("snapshot", "create", "third", "vol"); return err })
	recovered := strings.Fields(n.Do("snapshot list"))[1]
	n.Do("snapshot activate %s", recovered)
	p.mountWith(p.source("vol"), p.invite())
	says(t, p.Sh("cd %s && cat f .snaps/%s/f", p.mnt, recovered), "newest new")
	says(t, p.Sh("cat %s", image.Path("bricks/vol/f")), "old")
	n.Refuses("reset-brick", "doctor")
}

// backToRestore writes a copy as it was before the bricks had reported the end of a restore.
func backToRestore(t *testing.T, from, to diskcopy.File) {
	h, packed, err := from.Read()
	if err != nil {
		t.Fatal(err)
	}
	s, err := diskcopy.Unpack(packed)
	if err != nil {
		t.Fatal(err)
	}
	for v, i := s.Volumes["vol"], 0; i < len(v.Bricks); i++ {
		v.Bricks[i].Restores = v.Snapshots[0].ID
	}
	if packed, err = diskcopy.Pack(s); err == nil {
		err = to.Write(h, packed)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// The disks of two pools are mixed up, a process still has one of them, and most of one pool's come later.
func TestImportOfTooFewAndTooMany(t *testing.T) {
	p := threeMachines(t)
	n, other := p.nodes[0], p.install(4)[0]
	p.createAs("vol", "replica 3")
	p.mount("vol")
	p.Sh("echo kept >%s/f && umount %[1]s", p.mnt)
	p.healed("vol")
	p.copiedToBricks()
	other.Start()
	other.Do("volume create far %s:%s force", other.Addr, other.Path("bricks/far"))
	other.Stop() // which writes the copy
	p.nodes = p.nodes[:3]
	p.loseSystemDisks(p.nodes[1:]...)
	n.KillDaemon()
	p.Sh("rm -r %s && mv %s %s", n.Path("work"), other.Path("bricks/far"), n.Path("far"))
	n.Start()
	n.Refuses("belong to different pools", "pool import force")
	use := "use " + n.Addr + ":" + n.Path("bricks/vol")
	n.Refuses("still in use by a running process", "pool import force", use)
	gofsd.Kill(n.Children()...)
	n.Refuses("1 can serve", "pool import", use)
	n.Refuses("not a disk with the configuration", "pool import use", n.Addr+":/nowhere")
	says(t, n.Do("pool import force %s", use), "vol Started 1 of 3", "it belongs to another pool")

	for _, late := range p.nodes[1:] {
		late.Start()
		late.Do("peer accept")
		says(t, n.Do("pool import server %s", late.Addr), "is detached")
	}
	p.connected()
	n.serves("vol", 3)
	p.mountWith(p.source("vol"), p.invite())
	says(t, p.Sh("cat %s/f", p.mnt), "kept")
	if diskcopy.TagOf(n.Path("far")).Pool == "" {
		t.Error("the other pool's brick was changed")
	}
}

// Raw disks are in other servers, and the daemons are killed at different moments of their import.
func TestImportOfRawDisksIsInterrupted(t *testing.T) {
	tier.Needs(t, "losetup", "mkfs.xfs", "blkid")
	p := newPool(t, 0)
	var disks []string
	for _, n := range p.install(1, 2, 3) {
		disk := strings.TrimSpace(p.Sh("truncate -s 400M %s.img && losetup --find --show %[1]s.img", n.Home))
		t.Cleanup(func() { exec.Command("losetup", "--detach", disk).Run() })
		p.Sh("echo %s >%s", disk, n.Path("attached"))
		disks = append(disks, disk)
	}
	p.form()
	n := p.nodes[0]
	var copies []diskcopy.File
	for i, n := range p.nodes {
		n.Do("device add %s:%s", n.Addr, disks[i])
		dirs, _ := filepath.Glob(n.Path("work-devices/*"))
		copies = append(copies, diskcopy.OnDevice(fmt.Sprintf("/proc/%d/root%s", n.DaemonPID(), dirs[0])))
	}
	n.Do("volume create vol size 64M disperse 3 redundancy 1")
	p.mount("vol")
	p.Sh("seq 100000 >%s/f && umount %[1]s", p.mnt)
	p.copied(copies...)

	// A machine that merely sees a disk, as on a SAN, does not write to it. At first the disk's files are only in its
	// journal, and freezing it puts them in their places.
	shared := p.install(4)[0]
	p.nodes = p.nodes[:3]
	view := strings.TrimSpace(p.Sh("truncate -s 400M %s.img && losetup --find --show %[1]s.img | tee %s", shared.Home,
		shared.Path("attached")))
	t.Cleanup(func() { exec.Command("losetup", "--detach", view).Run() })
	shared.Start()
	defer shared.End()
	for _, refusal := range []string{"nothing was imported", "is still running"} {
		written := p.Sh(`set -e; cp --sparse=always %s.img %s.img; blockdev --flushbufs %s; stat -c %%y %[2]s.img
			fsfreeze -f %[4]s; fsfreeze -u %[4]s`, n.Home, shared.Home, view, filepath.Dir(string(copies[0])))
		shared.Refuses(refusal, "pool import")
		if p.Sh("stat -c %%y %s.img", shared.Home) != written {
			t.Error("a disk that another server has mounted was written to")
		}
	}

	p.loseSystemDisks(p.nodes...)
	for i, n := range p.nodes {
		p.Sh("echo %s >%s", disks[(i+1)%3], n.Path("attached"))
		p.Sh(`echo 'sleep 0.15; exec "$@"' >%s`, n.Path("launcher")) // as slow as systemd-run
	}
	p.form()
	p.offersImport()
	for _, n := range p.nodes {
		p.Sh(`echo 'exec "$@"' >%s`, n.Path("launcher"))
	}
	n.Refuses("gofs pool import", "device add", n.Addr+":"+disks[1])
	began := time.Now()
	plan, err := call(n, mgmt.PoolImport, &mgmt.ImportReq{})
	if err != nil || plan.Digest == "" {
		t.Fatalf("%+v, %v", plan, err)
	}
	searching := time.Since(began)
	for part := time.Duration(1); strings.HasPrefix(n.Do("volume list"), "No volumes"); part++ {
		if part > 20 {
			t.Fatal(n.Do("pool import"))
		}
		done := make(chan struct{})
		go func() {
			defer close(done)
			call(n, mgmt.PoolImport, &mgmt.ImportReq{Accept: plan.Digest})
		}()
		time.Sleep(searching * part * part / 6)
		for _, n := range p.nodes {
			n.End()
		}
		<-done
		for _, n := range p.nodes {
			n.Start()
		}
		p.connected()
		n.Do("peer label %s enabled", n.Addr) // whatever was committed has then been applied
	}
	n.serves("vol", 3)
	p.mountWith(p.source("vol"), p.invite())
	p.Sh("seq 100000 | cmp - %s/f", p.mnt)
	says(t, n.Do("device list"), n.Addr+":"+disks[1])
}

// A set of two has its witness again, a paused job goes on, and geo-replication does once its key is restored.
func TestImportOfWorkInProgress(t *testing.T) {
	tier.All(t) // for the cost of two sites
	p := threeMachines(t)
	n, elsewhere := p.nodes[0], p.install(4)[0]
	p.nodes = p.nodes[:3]
	elsewhere.Start()
	defer elsewhere.End()
	home := &site{node: n, nodes: p.nodes[:2], volume: "vol"}
	far := &site{node: elsewhere, nodes: []*node{elsewhere}, volume: "copy"}
	n.Do("volume create vol replica 2 %s %s force", n.pairBrick(), p.nodes[1].pairBrick())
	n.Do("volume start vol")
	far.create("", 1, false)
	p.mount("vol")
	p.Sh("cd %s && for i in $(seq 50); do seq 1000 >$i; done && sync -f .", p.mnt)
	home.pairWith(far, "invite")
	home.checkpoint()
	n.Do("volume add-brick vol%s force", home.nextSet())
	n.Do("volume rebalance vol start")
	n.Do("job pause vol rebalance")
	n.Do("pool backup %s/backup", p.Dir)
	elsewhere.Do("pool backup %s/far", p.Dir)
	p.copied(n.namedCopy(), p.nodes[1].namedCopy())
	p.switchOffClient()
	elsewhere.Stop()
	p.loseSystemDisks(append(p.nodes, elsewhere)...)

	p.form()
	elsewhere.Start()
	for n, backup := range map[*node]string{n: "backup", elsewhere: "far"} {
		if says(t, n.Do("pool import"), "its key is only in a backup"); n == home.node {
			home.geo("start")
			home.awaitProblem("imported without")
		}
		says(t, n.Do("pool restore %s/%s", p.Dir, backup), "the key of geo-replication")
	}
	n.Do("job resume vol rebalance")
	home.insist("volume rebalance vol status | grep completed")
	p.mount("vol")
	p.store("new")
	home.checkpoint()
	says(t, p.Sh("cat %[1]s/f; cat %[1]s/[0-9]* | wc -l", elsewhere.Path("bricks/set1")), "new50000")
	n.mayStop()
	n.End()
	p.store("alone")
}

// A disk that hangs holds up neither commands nor the copies on other disks.
func TestCopiesWhileADiskHangs(t *testing.T) {
	tier.Needs(t, "mkfs.xfs", "fsfreeze")
	p := newPool(t, 1)
	n := p.nodes[0]
	n.ownDisk("400M")
	n.addDevice("d1")
	for _, vol := range []string{"vol", "wol"} {
		n.Do("volume create %s %s:%s force", vol, n.Addr, n.Path("bricks/"+vol))
	}
	p.copied(n.namedCopy())
	p.Sh("fsfreeze -f %s", n.Path("bricks"))
	for range 2 {
		p.copied(diskcopy.OnDevice(n.Path("d1")))
	}
	p.Sh("fsfreeze -u %s", n.Path("bricks"))
	p.copied(n.namedCopy())

	// The disk has one copy, which goes to another brick with its volume.
	other := diskcopy.InBrick(n.Path("bricks/wol"))
	p.Sh("! test -e %s", other)
	n.Do("volume delete vol")
	p.copied(other)
	n.Stop()
	p.Sh("! ls %s/gofs-brick-*", n.Path("bricks/vol/.glusterfs"))
}

// A copy that came later would keep the disk busy just when its administrator unmounts it.
func TestStopWritesTheCopyFirst(t *testing.T) {
	p := newPool(t, 1)
	n := p.nodes[0]
	n.Do("volume create vol %s:%s force", n.Addr, n.Path("bricks/vol"))
	for range 3 {
		n.Do("volume start vol")
		n.Do("volume stop vol")
		_, packed, err := n.namedCopy().Read()
		if err != nil {
			t.Fatal(err)
		}
		if s, err := diskcopy.Unpack(packed); err != nil || s.Volumes["vol"].Status != store.Stopped {
			t.Fatalf("the copy has %+v, %v", s, err)
		}
	}
}
