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
	p.T.Helper()
	p.eventually(time.Minute, func() string {
		out, _ := p.nodes[0].Try("doctor", "--json")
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
	p.T.Helper()
	for _, r := range remedies {
		p.Sh(`gofs() { %s --gofsd-sock=%s --mode=script "$@"; }; %s`, gofs, p.nodes[0].Path("run/gofsd.socket"),
			r.Command)
	}
}

// killDisk shuts the filesystem of the node's bricks down, as XFS does on a dying disk. Their processes live on.
func (n *node) killDisk() { n.p.Sh("xfs_io -x -c shutdown %s", n.Path("bricks")) }

// Each command meets a disk that has only just died, before the periodic health check has noticed it.
func TestDeadDisk(t *testing.T) {
	p := newPool(t, 3)
	first, n := p.nodes[0], p.nodes[1]
	n.ownDisk("300m")
	p.probeAll()
	p.createAs("vol", "replica 3")
	p.mount("vol")
	p.Sh("cd %s && mkdir d && head -c 1M /dev/urandom >d/f && sync -f .", p.mnt)
	disk, brick := n.Path("bricks"), n.Addr+":"+n.Path("bricks/vol")
	unmount := func() { p.Sh("timeout 20 sh -c 'until umount %s; do sleep 0.1; done'", disk) }
	newDisk := func() { p.Sh("mkfs.xfs -qf %[1]s.img && mount -o loop %[1]s.img %[1]s", disk) }
	rebuilt := func() {
		p.healed("vol")
		if err := brickdiff.Differ(p.copies("vol")[:2], false); err != nil {
			t.Fatal(err)
		}
	}

	n.killDisk()
	first.Must("volume", "reset-brick", "vol", brick, "start")
	unmount()
	newDisk()
	first.Must("volume", "reset-brick", "vol", brick, brick, "commit")
	rebuilt()

	n.killDisk()
	first.Refuses("not all of its bricks", "volume start vol force")
	for _, command := range []string{"volume status vol detail", "volume heal vol info", "volume statedump vol",
		"volume set vol features.bitrot on", "volume quota vol enable", "snapshot create s vol",
		"volume log vol rotate"} {
		first.Must(strings.Fields(command)...)
	}
	if got := p.finding("brick-down", "input/output error").Remedies[0].Command; got != "umount "+disk {
		t.Errorf("for a dead disk, doctor advises %q", got)
	}
	unmount()
	newDisk()
	p.follow(p.finding("brick-down", "its disk is new").Remedies...)
	rebuilt()

	n.killDisk()
	first.Must("volume", "replace-brick", "vol", brick, n.Addr+":"+n.Path("spare"), "commit", "force")
	unmount()
	p.healed("vol")
	p.Sh("cmp %s/d/f %s/d/f", n.Path("spare"), first.Path("bricks/vol"))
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
	n.Must("volume", "set", "all", "cluster.brick-multiplex", "on")
	for _, name := range []string{"a", "b"} {
		n.Must("volume", "create", name, "size", "20M", "replica", "3")
	}
	n.addDevice("spare")
	n.killDisk()
	n.Must("device", "drain", n.Addr+":"+n.Path("bricks"))
	p.Sh("umount %s", n.Path("bricks"))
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
	p.Sh("fsfreeze -f %s", n.Path("bricks"))
	defer p.Sh("fsfreeze -u %s", n.Path("bricks"))
	_, err := call(n, mgmt.VolumeReplaceBrick, &mgmt.ReplaceReq{Name: "vol", What: "replace", Force: true,
		Brick: n.Addr + ":" + n.Path("bricks/vol"), New: n.Addr + ":" + n.Path("spare")})
	if err != nil {
		t.Fatal(err)
	}
	p.healed("vol")
}
