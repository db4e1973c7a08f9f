package pool

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// moveTo gives the machine another address, and returns the old one.
func (n *node) moveTo(addr string) (old string) {
	n.p.sh("ip -n %[1]s addr flush dev eth0 && ip -n %[1]s addr add %s/24 dev eth0", n.ns, addr)
	old, n.addr = n.addr, addr
	return old
}

func mountedPoolOnAllAddresses(t *testing.T) *pool {
	all := ipv4
	all.all = true
	p := newPoolIn(t, all, 3)
	p.probeAll()
	p.create("vol")
	p.mount("vol")
	return p
}

func TestOneAddressChanges(t *testing.T) {
	p := mountedPoolOnAllAddresses(t)
	first, moved := p.nodes[0], p.nodes[1]
	processes := moved.brickPids()
	old := moved.moveTo("10.99.0.52")
	p.sh("echo missed > %s/during", p.mnt)
	p.eventually(time.Minute, func() string {
		status := first.must("volume", "status", "vol")
		if running(status) != 2 || !strings.Contains(status, "gofs peer rename "+old) {
			return "status:\n" + status
		}
		if out, _, _ := first.try("doctor"); !strings.Contains(out, "gofs peer rename "+old) {
			return "doctor:\n" + out
		}
		return ""
	})
	if out, _, _ := first.try("peer", "rename", old, p.nodes[2].addr); !strings.Contains(out, "another daemon") {
		t.Fatalf("renaming a server to the address of another: %s", out)
	}
	first.must("peer", "rename", old, moved.addr)
	moved.getsCopy("during", "missed\n")
	p.eventually(time.Minute, func() string {
		if out := moved.must("volume", "status", "vol", moved.addr+":"+moved.path("bricks/vol"),
			"clients"); !strings.Contains(out, "10.99.0.100") {
			return "the mount does not use the brick:\n" + out
		}
		return ""
	})
	moved.kill()
	moved.start()
	first.showsBricks(3)
	if now := moved.brickPids(); !slices.Equal(now, processes) {
		t.Errorf("the server runs processes %v, want the same as before: %v", now, processes)
	}
}

func TestPoolMovesToAnotherSubnet(t *testing.T) {
	p := mountedPoolOnAllAddresses(t)
	p.sh("echo kept > %[1]s/before && umount %[1]s", p.mnt)
	rename := []string{"peer", "rename"}
	for _, n := range p.nodes {
		n.end()
		old := n.moveTo(fmt.Sprint("10.98.0.", n.number))
		rename = append(rename, old, n.addr)
		n.start()
	}
	p.nodes[2].must(rename...)
	p.connected()
	p.nodes[0].showsBricks(3)
	p.sh("ip -n %s-100 addr add 10.98.0.100/24 dev eth0", p.name)
	p.mount("vol")
	p.sh("cp %[1]s/before %[1]s/after", p.mnt)
	for _, n := range p.nodes[:2] {
		n.getsCopy("after", "kept\n")
	}
}

// Bricks outlive their daemon, and would go on listening where its --address used to be.
func TestDaemonGetsAnotherAddressFlag(t *testing.T) {
	p := newPool(t, 1)
	n := p.nodes[0]
	n.must("volume", "create", "vol", n.addr+":"+n.path("bricks/vol"), "force")
	n.must("volume", "start", "vol")
	n.kill()
	old := n.moveTo("10.99.0.51")
	n.start()
	n.must("peer", "rename", old, n.addr)
	n.showsBricks(1)
	p.mountFrom(n.addr + ":/vol")
	p.sh("echo text > %s/f", p.mnt)
}
