package pool

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/tests/brickdiff"
)

// finding waits until gofs doctor has a finding of this kind whose problem contains says.
func (p *pool) finding(check, says string) (found mgmt.Finding) {
	p.t.Helper()
	p.eventually(time.Minute, func() string {
		out, _, _ := p.nodes[0].try("doctor", "--json")
		var h mgmt.Health
		if err := json.Unmarshal([]byte(out), &struct{ Result any }{&h}); err != nil {
			return err.Error() + out
		}
		i := slices.IndexFunc(h.Findings,
			func(f mgmt.Finding) bool { return f.Check == check && strings.Contains(f.Problem, says) })
		if i < 0 {
			return fmt.Sprintf("doctor does not find %s %q: %+v", check, says, h.Findings)
		}
		found = h.Findings[i]
		return ""
	})
	return found
}

// follow runs commands that doctor has printed, as if they were pasted into a shell.
func (p *pool) follow(remedies ...mgmt.Remedy) {
	p.t.Helper()
	for _, r := range remedies {
		p.sh(`gofs() { %s --gofsd-sock=%s --mode=script "$@"; }; %s`, gofs, p.nodes[0].path("run/gofsd.socket"),
			r.Command)
	}
}

// killDisk shuts the filesystem of the node's bricks down, as XFS does on a dying disk. Their processes live on.
func (n *node) killDisk() { n.p.sh("xfs_io -x -c shutdown %s", n.path("bricks")) }

// Each command meets a disk that has only just died, before the periodic health check has noticed it.
func TestDeadDisk(t *testing.T) {
	p := newPool(t, 3)
	first, n := p.nodes[0], p.nodes[1]
	n.ownDisk("300m")
	p.probeAll()
	p.createAs("vol", "replica 3")
	p.mount("vol")
	p.sh("cd %s && mkdir d && head -c 1M /dev/urandom >d/f && sync -f .", p.mnt)
	disk, brick := n.path("bricks"), n.addr+":"+n.path("bricks/vol")
	unmount := func() { p.sh("timeout 20 sh -c 'until umount %s; do sleep 0.1; done'", disk) }
	newDisk := func() { p.sh("mkfs.xfs -qf %[1]s.img && mount -o loop %[1]s.img %[1]s", disk) }
	rebuilt := func() {
		p.healed("vol")
		if err := brickdiff.Differ(p.copies("vol")[:2], false); err != nil {
			t.Fatal(err)
		}
	}

	n.killDisk()
	first.must("volume", "reset-brick", "vol", brick, "start")
	unmount()
	newDisk()
	first.must("volume", "reset-brick", "vol", brick, brick, "commit")
	rebuilt()

	n.killDisk()
	first.refuses("not all of its bricks", "volume start vol force")
	for _, command := range []string{"volume status vol detail", "volume heal vol info", "volume statedump vol",
		"volume set vol features.bitrot on", "volume quota vol enable", "snapshot create s vol",
		"volume log vol rotate"} {
		first.must(strings.Fields(command)...)
	}
	if got := p.finding("brick-down", "input/output error").Remedies[0].Command; got != "umount "+disk {
		t.Errorf("for a dead disk, doctor advises %q", got)
	}
	unmount()
	newDisk()
	p.follow(p.finding("brick-down", "its disk is new").Remedies...)
	rebuilt()

	n.killDisk()
	first.must("volume", "replace-brick", "vol", brick, n.addr+":"+n.path("spare"), "commit", "force")
	unmount()
	p.healed("vol")
	p.sh("cmp %s/d/f %s/d/f", n.path("spare"), first.path("bricks/vol"))
	newDisk()
}

// Small bricks share a process, which has to let go of the disk too.
func TestDeadDevice(t *testing.T) {
	p := newPool(t, 3)
	n := p.nodes[1]
	n.ownDisk("300m")
	p.probeAll()
	for _, n := range p.nodes {
		n.addDevice("bricks")
	}
	n.must("volume", "set", "all", "cluster.brick-multiplex", "on")
	for _, name := range []string{"a", "b"} {
		n.must("volume", "create", name, "size", "20M", "replica", "3")
	}
	n.addDevice("spare")
	n.killDisk()
	n.must("device", "drain", n.addr+":"+n.path("bricks"))
	p.sh("umount %s", n.path("bricks"))
	p.healed("a")
	p.healed("b")
}

// A process whose disk hangs cannot even be killed.
func TestHungDiskIsReplaced(t *testing.T) {
	p := newPool(t, 3)
	n := p.nodes[0]
	n.ownDisk("300m")
	p.probeAll()
	p.createAs("vol", "replica 3")
	p.sh("fsfreeze -f %s", n.path("bricks"))
	defer p.sh("fsfreeze -u %s", n.path("bricks"))
	_, err := call(n, mgmt.VolumeReplaceBrick, &mgmt.ReplaceReq{Name: "vol", What: "replace", Force: true,
		Brick: n.addr + ":" + n.path("bricks/vol"), New: n.addr + ":" + n.path("spare")})
	if err != nil {
		t.Fatal(err)
	}
	p.healed("vol")
}
