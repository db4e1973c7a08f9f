package pool

import (
	"bytes"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/gofs/gofs/tests/slowdisk"
	"github.com/gofs/gofs/tests/tier"
)

// slowSystemDisk moves the daemon's state to a disk of its own, and starts the daemon again.
func (n *node) slowSystemDisk(timing slowdisk.Timing) {
	n.KillDaemon()
	work := n.Path("work")
	n.p.Sh("rm -rf %[1]s/ballast && truncate -s 1G %[1]s.img && mkfs.ext4 -q -E lazy_itable_init=0 -d %[1]s %[1]s.img",
		work)
	n.p.Sh("mount %s %s", slowdisk.New(n.p.T, work+".img", timing), work)
	n.p.T.Cleanup(func() { n.End(); n.p.Sh("umount -l %s", work) })
	n.Start()
}

// On SD cards too, a pool that has just been formed takes a command.
func TestCommandAfterProbesOnSlowDisks(t *testing.T) {
	tier.All(t)
	p := newPool(t, 3)
	for _, n := range p.nodes {
		n.slowSystemDisk(slowdisk.SDCard())
	}
	p.probeAll()
	p.create("vol")
	if log, _ := os.ReadFile(p.nodes[0].Path("log/gofsd.log")); bytes.Contains(log, []byte("leadership lost")) {
		t.Error("the leader has lost its place while it gave the others a vote")
	}
}

// On SD cards, a vote takes longer than an election may on other disks.
func TestSlowSystemDisks(t *testing.T) {
	tier.All(t)
	p := newPool(t, 3)
	for _, n := range p.nodes {
		n.slowSystemDisk(slowdisk.SDCard())
	}
	p.probeAll()
	p.create("vol")
	for round := range 3 {
		for _, n := range p.nodes {
			n.cut()
		}
		time.Sleep(3 * time.Second)
		for _, n := range p.nodes {
			n.uncut()
		}
		began := time.Now()
		p.eventually(time.Minute, func() string {
			if out, err := p.nodes[round].Try("volume", "set", "vol", "user.round", fmt.Sprint(round)); err != nil {
				return out
			}
			return ""
		})
		t.Logf("the pool took a command %v after the cut", time.Since(began))
	}
	if out, _ := p.nodes[0].Try("doctor"); !strings.Contains(out, "is slow") {
		t.Errorf("doctor says:\n%s", out)
	}
}
