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
	n.p.Sh("ip -n %[1]s addr flush dev eth0 && ip -n %[1]s addr add %s/24 dev eth0", n.Namespace, addr)
	old, n.Addr = n.Addr, addr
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
	processes := moved.Children()
	old := moved.moveTo("10.99.0.52")
	p.Sh("echo missed > %s/during", p.mnt)
	p.eventually(time.Minute, func() string {
		status := first.Must("volume", "status", "vol")
		if running(status) != 2 || !strings.Contains(status, "gofs peer rename "+old) {
			return "status:\n" + status
		}
		if out, _ := first.Try("doctor"); !strings.Contains(out, "gofs peer rename "+old) {
			return "doctor:\n" + out
		}
		return ""
	})
	if out, _ := first.Try("peer", "rename", old, p.nodes[2].Addr); !strings.Contains(out, "another daemon") {
		t.Fatalf("renaming a server to the address of another: %s", out)
	}
	first.Must("peer", "rename", old, moved.Addr)
	moved.getsCopy("during", "missed\n")
	p.eventually(time.Minute, func() string {
		if out := moved.Must("volume", "status", "vol", moved.Addr+":"+moved.Path("bricks/vol"),
			"clients"); !strings.Contains(out, "10.99.0.100") {
			return "the mount does not use the brick:\n" + out
		}
		return ""
	})
	moved.KillDaemon()
	moved.Start()
	first.showsBricks(3)
	if now := moved.Children(); !slices.Equal(now, processes) {
		t.Errorf("the server runs processes %v, want the same as before: %v", now, processes)
	}
}

func TestPoolMovesToAnotherSubnet(t *testing.T) {
	p := mountedPoolOnAllAddresses(t)
	p.Sh("echo kept > %[1]s/before && umount %[1]s", p.mnt)
	rename := []string{"peer", "rename"}
	for _, n := range p.nodes {
		n.End()
		old := n.moveTo(fmt.Sprint("10.98.0.", n.number))
		rename = append(rename, old, n.Addr)
		n.Start()
	}
	p.nodes[2].Must(rename...)
	p.connected()
	p.nodes[0].showsBricks(3)
	p.Sh("ip -n %s-100 addr add 10.98.0.100/24 dev eth0", p.name)
	p.mount("vol")
	p.Sh("cp %[1]s/before %[1]s/after", p.mnt)
	for _, n := range p.nodes[:2] {
		n.getsCopy("after", "kept\n")
	}
}

// Bricks outlive their daemon, and would go on listening where its --address used to be.
func TestDaemonGetsAnotherAddressFlag(t *testing.T) {
	p := newPool(t, 1)
	n := p.nodes[0]
	n.Must("volume", "create", "vol", n.Addr+":"+n.Path("bricks/vol"), "force")
	n.Must("volume", "start", "vol")
	n.KillDaemon()
	old := n.moveTo("10.99.0.51")
	n.Start()
	n.Must("peer", "rename", old, n.Addr)
	n.showsBricks(1)
	p.mountFrom(n.Addr + ":/vol")
	p.Sh("echo text > %s/f", p.mnt)
}
