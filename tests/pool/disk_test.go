package pool

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/gofs/gofs/tests/tier"
)

// TestStateDiskFull: a node whose disk with the state is full keeps nobody from changing the
// configuration, and follows when there is room again.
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
