package pool

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/tests/brickdiff"
	"github.com/gofs/gofs/tests/gofsd"
	"github.com/gofs/gofs/tests/tier"
)

// ownDisk gives a node a disk for its bricks.
func (n *node) ownDisk(size string) {
	n.p.t.Helper()
	n.p.sh("truncate -s %[1]s %[2]s.img && mkfs.xfs -q %[2]s.img && mkdir -p %[2]s && mount -o loop %[2]s.img %[2]s",
		size, n.path("bricks"))
	n.p.t.Cleanup(func() {
		exec.Command("fsfreeze", "-u", n.path("bricks")).Run() // if the test ended too early
		exec.Command("umount", "-l", n.path("bricks")).Run()
	})
}

// copies are the bricks of a volume that create made.
func (p *pool) copies(vol string) (out []brickdiff.Brick) {
	for i, n := range p.nodes {
		out = append(out, brickdiff.Brick{Dir: n.path("bricks/" + vol), Arbiter: i == 2})
	}
	return out
}

// brickPid is the process of the node's brick; 0: there is none.
func (n *node) brickPid() int {
	if pids := gofsd.Running(n.path("run/vols/vol/*.pid")); len(pids) == 1 {
		return pids[0]
	}
	return 0
}

// losePower takes the power from the node's brick and its disk, and mounts the disk again: what
// was not on it is gone. The daemon sleeps meanwhile, since it would start the brick.
func (n *node) losePower() {
	n.p.t.Helper()
	n.freeze()
	defer n.thaw()
	if pid := n.brickPid(); pid != 0 {
		syscall.Kill(pid, syscall.SIGSTOP)
		n.p.sh("xfs_io -x -c shutdown %s", n.path("bricks")) // without writing the log
		syscall.Kill(pid, syscall.SIGKILL)
	}
	n.p.sh("until umount %[1]s; do sleep 0.1; done && mount -o loop %[1]s.img %[1]s", n.path("bricks"))
}

// fill leaves no space on the disk of the node's brick.
func (n *node) fill() {
	n.p.t.Helper()
	f, err := os.Create(n.path("bricks/filler"))
	if err != nil {
		n.p.t.Fatal(err)
	}
	defer f.Close()
	for size := int64(64 << 20); size >= 4096; {
		st, err := f.Stat()
		if err != nil {
			n.p.t.Fatal(err)
		}
		if unix.Fallocate(int(f.Fd()), 0, st.Size(), size) != nil {
			size /= 2
		}
	}
}

// TestStateDiskFull: a node whose disk with the state is full keeps nobody from changing the
// configuration, and follows when there is space again.
func TestStateDiskFull(t *testing.T) {
	p := newPool(t, 3)
	p.probeAll()
	p.create("vol")
	for _, full := range p.nodes {
		// A small disk of its own for the state from now on.
		full.kill()
		work := full.path("work")
		p.sh("rm -rf %s/ballast", work) // it does not fit
		p.sh("mv %[1]s %[1]s.was && mkdir %[1]s && mount -t tmpfs -o size=1m none %[1]s && cp -a %[1]s.was/. %[1]s/",
			work)
		t.Cleanup(func() { full.kill(); p.sh("umount -l %s", work) })
		full.start()
	}
	p.connected()
	for i, full := range p.nodes {
		p.sh("head -c 2m /dev/zero > %s/filler || true", full.path("work"))
		for j, n := range p.nodes {
			value := fmt.Sprintf("%d%d", i, j)
			out, took, err := n.try("volume", "set", "vol", "user.k", value+strings.Repeat("x", 20000))
			if n == full {
				if err != nil && !strings.Contains(out, "failed: ") {
					t.Errorf("an order at node %d, whose disk is full: %v %s", n.number, err, out)
				}
			} else if err != nil {
				t.Errorf("an order at node %d while the disk of node %d is full: %v %s (%v)", n.number, full.number,
					err, out, took)
			}
		}
		if err := os.Remove(full.path("work/filler")); err != nil {
			t.Fatal(err)
		}
		want := fmt.Sprintf("9%d", i)
		p.nodes[(i+1)%3].must("volume", "set", "vol", "user.k", want)
		p.eventually(30*time.Second, func() string {
			for _, n := range p.nodes {
				if out, _, err := n.try("volume", "info", "vol"); err != nil ||
					!strings.Contains(out, "user.k: "+want) {
					return fmt.Sprintf("node %d after the disk of node %d has room again: %v\n%s", n.number,
						full.number, err, out)
				}
			}
			return ""
		})
	}
}

// A server reboots several times while something keeps its system disk full, first alone and then with a peer.
func TestStartsOnFullSystemDisk(t *testing.T) {
	for _, fs := range []string{"xfs", "ext4"} {
		t.Run(fs, func(t *testing.T) {
			tier.Needs(t, "mkfs."+fs)
			p := newPool(t, 2)
			n := p.nodes[0]
			n.end()
			p.sh(`cd %s && rm -r work log && truncate -s 300M image && mkfs.%s -q image && mkdir disk &&
				mount -o loop image disk && mkdir disk/{work,log} && ln -s disk/{work,log} .`, n.path(""), fs)
			t.Cleanup(func() { n.end(); p.sh("umount -l %s", n.path("disk")) })
			n.start()
			n.must("volume", "create", "vol", n.addr+":"+n.path("bricks/vol"), "force")
			n.must("volume", "start", "vol")
			reboot := func() {
				n.end()
				// Without its "create" directive, logrotate leaves no log file behind.
				p.sh(`cd %s && find log -name '*.log' -delete && touch filler && for step in 16M 1M 64K 4K 1K; do
					while fallocate -o $(stat -c %%s filler) -l $step filler; do :; done; sync -f .; done`,
					n.path("disk"))
				n.start()
				n.showsBricks(1)
			}
			reboot()
			p.probeAll()
			reboot()
			reboot()
			p.connected()
		})
	}
}
