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
	n.p.T.Helper()
	n.p.Sh("truncate -s %[1]s %[2]s.img && mkfs.xfs -q %[2]s.img && mkdir -p %[2]s && mount -o loop %[2]s.img %[2]s",
		size, n.Path("bricks"))
	n.p.T.Cleanup(func() {
		exec.Command("fsfreeze", "-u", n.Path("bricks")).Run() // if the test ended too early
		exec.Command("umount", "-l", n.Path("bricks")).Run()
	})
}

// copies are the bricks of a volume that create made.
func (p *pool) copies(vol string) (out []brickdiff.Brick) {
	for i, n := range p.nodes {
		out = append(out, brickdiff.Brick{Dir: n.Path("bricks/" + vol), Arbiter: i == 2})
	}
	return out
}

// brickPid is the process of the node's brick; 0: there is none.
func (n *node) brickPid() int {
	if pids := gofsd.Running(n.Path("run/vols/vol/*.pid")); len(pids) == 1 {
		return pids[0]
	}
	return 0
}

// losePower takes the power from the node's brick and its disk, and mounts the disk again: what
// was not on it is gone. The daemon sleeps meanwhile, since it would start the brick.
func (n *node) losePower() {
	n.p.T.Helper()
	n.Freeze()
	defer n.Thaw()
	if pid := n.brickPid(); pid != 0 {
		syscall.Kill(pid, syscall.SIGSTOP)
		n.p.Sh("xfs_io -x -c shutdown %s", n.Path("bricks")) // without writing the log
		syscall.Kill(pid, syscall.SIGKILL)
	}
	n.p.Sh("until umount %[1]s; do sleep 0.1; done && mount -o loop %[1]s.img %[1]s", n.Path("bricks"))
}

// fill leaves no space on the disk of the node's brick.
func (n *node) fill() {
	n.p.T.Helper()
	f, err := os.Create(n.Path("bricks/filler"))
	if err != nil {
		n.p.T.Fatal(err)
	}
	defer f.Close()
	for size := int64(64 << 20); size >= 4096; {
		st, err := f.Stat()
		if err != nil {
			n.p.T.Fatal(err)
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
		full.KillDaemon()
		work := full.Path("work")
		p.Sh("rm -rf %s/ballast", work) // it does not fit
		p.Sh("mv %[1]s %[1]s.was && mkdir %[1]s && mount -t tmpfs -o size=1m none %[1]s && cp -a %[1]s.was/. %[1]s/",
			work)
		t.Cleanup(func() { full.KillDaemon(); p.Sh("umount -l %s", work) })
		full.Start()
	}
	p.connected()
	for i, full := range p.nodes {
		p.Sh("head -c 2m /dev/zero > %s/filler || true", full.Path("work"))
		for j, n := range p.nodes {
			value := fmt.Sprintf("%d%d", i, j)
			began := time.Now()
			out, err := n.Try("volume", "set", "vol", "user.k", value+strings.Repeat("x", 20000))
			took := time.Since(began)
			if n == full {
				if err != nil && !strings.Contains(out, "failed: ") {
					t.Errorf("an order at node %d, whose disk is full: %v %s", n.number, err, out)
				}
			} else if err != nil {
				t.Errorf("an order at node %d while the disk of node %d is full: %v %s (%v)", n.number, full.number,
					err, out, took)
			}
		}
		if err := os.Remove(full.Path("work/filler")); err != nil {
			t.Fatal(err)
		}
		want := fmt.Sprintf("9%d", i)
		p.nodes[(i+1)%3].Must("volume", "set", "vol", "user.k", want)
		p.eventually(30*time.Second, func() string {
			for _, n := range p.nodes {
				if out, err := n.Try("volume", "info", "vol"); err != nil ||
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
			n.End()
			p.Sh(`cd %s && rm -r work log && truncate -s 300M image && mkfs.%s -q image && mkdir disk &&
				mount -o loop image disk && mkdir disk/{work,log} && ln -s disk/{work,log} .`, n.Path(""), fs)
			t.Cleanup(func() { n.End(); p.Sh("umount -l %s", n.Path("disk")) })
			n.Start()
			n.Must("volume", "create", "vol", n.Addr+":"+n.Path("bricks/vol"), "force")
			n.Must("volume", "start", "vol")
			reboot := func() {
				n.End()
				// Without its "create" directive, logrotate leaves no log file behind.
				p.Sh(`cd %s && find log -name '*.log' -delete && touch filler && for step in 16M 1M 64K 4K 1K; do
					while fallocate -o $(stat -c %%s filler) -l $step filler; do :; done; sync -f .; done`,
					n.Path("disk"))
				n.Start()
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
