package pool

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/tests/gofsd"
	"github.com/gofs/gofs/tests/machine"
	"github.com/gofs/gofs/tests/slowdisk"
)

// The machines of the promise test: their filesystems, disks, kernels and clocks, and the faults of those.

var source = flag.String("source", "../..", "the tree from which trials with other clocks or kernels build gofs")

// hasTraits reports whether the plan needs package machine.
func (p plan) hasTraits() bool {
	return p.has("clocks") || p.has("old-kernel") || p.causes("jump-server") || p.causes("jump-client")
}

// buildForMachines has to be called before any machine has joined.
func (t *trial) buildForMachines() {
	if !t.plan.hasTraits() {
		return
	}
	t.program, t.buildFlags = t.Dir+"/gofs-with-traits", []string{machine.BuildFlag(t.T)}
	if err := gofsd.BuildFrom(*source, t.program, "", t.buildFlags...); err != nil {
		t.T.Fatal(err)
	}
}

// addMachine is join for a machine with the plan's traits.
func (t *trial) addMachine(number int) *node {
	n := t.join(number)
	t.setClock(n, 0)
	return n
}

// setClock makes a machine's clock wrong by so much, in addition to the error that it has with the feature "clocks".
func (t *trial) setClock(n *node, ahead time.Duration) {
	if t.plan.has("clocks") {
		ahead += []time.Duration{0, 4, -7, 11, -3}[(n.number+n.number/100*2)%5] * time.Minute
	}
	if t.plan.hasTraits() {
		machine.Set(t.T, n.Namespace, machine.Traits{Ahead: ahead, OldKernel: t.plan.has("old-kernel")})
	}
}

// jump sets a clock back by an hour, and at the end of the fault as far ahead.
func (t *trial) jump(n *node) func() {
	t.setClock(n, -time.Hour)
	return func() { t.setClock(n, time.Hour) }
}

func (t *trial) jumpServer(i int) func() { return t.jump(t.nodes[i]) }
func (t *trial) jumpClient(i int) func() { return t.jump(t.clients[i].node) }

// formatDisk gives a server an empty disk, and mounts it.
func (t *trial) formatDisk(n *node) {
	mkfs, size := "mkfs.xfs -q", "1G"
	if t.plan.has("ext4") {
		mkfs = "mkfs.ext4 -q -b 4096 -I 512 -E lazy_itable_init=0,lazy_journal_init=0"
	} else if t.plan.has("btrfs") {
		mkfs = "mkfs.btrfs -q"
	}
	if t.plan.causes("scatter") {
		size = "40G"
	}
	disk := fmt.Sprint(n.Path("disk"), len(t.disks[n]))
	t.Sh("truncate -s %s %s && %s %[2]s", size, disk, mkfs)
	if t.plan.has("hard-disks") {
		disk = slowdisk.New(t.T, disk, slowdisk.HardDisk())
		t.T.Cleanup(t.tearDown) // before the disk goes
	}
	t.disks[n] = append(t.disks[n], disk)
	t.mountDisk(n)
}

// mountDisk mounts a server's newest disk. For an image, mount(8) attaches a loop device by itself.
func (t *trial) mountDisk(n *node) {
	disk := t.disks[n][len(t.disks[n])-1]
	if t.plan.has("hard-disks") {
		t.limitDevice(disk, 0)
	}
	t.Sh("mount %s %s", disk, n.Path("bricks"))
}

func (t *trial) unmountDisk(n *node) {
	if !t.await(func() bool { return unix.Unmount(n.Path("bricks"), 0) == nil }) {
		t.broke(repairable, "", "the disk of server %d cannot be unmounted", n.number-1)
		t.T.FailNow()
	}
}

// shutDownDisk has a server's filesystem forget what it has not written yet. XFS and ext4 then refuse all calls.
// btrfs has no such command, so its device shrinks to nothing, which it notices only when it next writes.
func (t *trial) shutDownDisk(n *node) {
	const shutdown, noLogFlush = 0x8004587d, 2 // XFS_IOC_GOINGDOWN, which ext4 has too
	if t.plan.has("btrfs") {
		device, err := exec.Command("findmnt", "-no", "SOURCE", n.Path("bricks")).Output()
		t.need(err)
		t.limitDevice(strings.TrimSpace(string(device)), 4096)
		return
	}
	t.need(withFile(n.Path("bricks"), os.O_RDONLY, func(f *os.File) error {
		return unix.IoctlSetPointerInt(int(f.Fd()), shutdown, noLogFlush)
	}))
}

// limitDevice has a loop device fail all requests beyond so many bytes. 0 lifts the limit.
func (t *trial) limitDevice(device string, size uint64) {
	t.need(withFile(device, os.O_RDONLY, func(f *os.File) error {
		status, err := unix.IoctlLoopGetStatus64(int(f.Fd()))
		if err != nil {
			return err
		}
		status.Sizelimit = size
		return unix.IoctlLoopSetStatus64(int(f.Fd()), status)
	}))
}

// need ends the trial if the test itself has failed to do something.
func (t *trial) need(err error) {
	t.T.Helper()
	if err != nil {
		t.T.Fatal(err)
	}
}

// scatter has a client overwrite blocks all over a large image and sync them, which takes hard disks over a minute.
func (t *trial) scatter(i int) func() {
	const blocks = 40000
	path, done := t.clients[i].mountPoint()+"/scattered", make(chan error, 1)
	t.Sh("fallocate -l %d %s", int64(blocks*scatterStride), path)
	go func() { done <- errors.Join(scatter(path, blocks), os.Remove(path)) }()
	return func() {
		if err := <-done; err != nil && t.episode.spares(i) {
			t.broke(contained, "", "client %d cannot overwrite an image: %v", i, err)
		}
	}
}

// ejections returns the lines in which the clients have logged that they go on without a brick.
func (t *trial) ejections() (lines []string) {
	for _, c := range t.clients {
		lines = append(lines, linesWith(c.Path("log/mount.log"), "; continuing without it")...)
	}
	return lines
}

// checkEjections checks that no brick was ejected in an episode in which all servers were well. before is how many
// ejections there had been.
func (t *trial) checkEjections(before int) {
	if now := t.ejections(); len(now) > before && t.episode.outages() == 0 && !t.episode.causes("freeze-set") {
		t.broke(contained, "", "a healthy brick was ejected:\n%s", strings.Join(now, ""))
	}
}

// checkInvariants looks for assertions that have failed, since gofs recovers from most panics.
func (t *trial) checkInvariants() {
	for _, pattern := range []string{"*/out", "*/log/*.log", "*/log/bricks/*.log"} {
		logs, _ := filepath.Glob(filepath.Join(t.Dir, pattern))
		for _, log := range logs {
			for _, line := range linesWith(log, "broken invariant") {
				t.T.Errorf("%s: %s", log, line)
			}
		}
	}
}

func linesWith(path, text string) (lines []string) {
	log, _ := os.ReadFile(path)
	for line := range strings.Lines(string(log)) {
		if strings.Contains(line, text) {
			lines = append(lines, line)
		}
	}
	return lines
}
