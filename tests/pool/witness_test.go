package pool

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
)

// newPair returns a pool of so many servers, with a volume of two copies on the first two. Its mount gives up after a
// short outage, and has a file f that says "old".
func newPair(t *testing.T, servers int) (p *pool, s1, s2 *node) {
	p = newPool(t, servers)
	s1, s2 = p.nodes[0], p.nodes[1]
	s1.ownDisk("300m")
	s2.ownDisk("300m")
	p.probeAll()
	s1.Do("volume create vol replica 2 %s %s force", s1.pairBrick(), s2.pairBrick())
	s1.Do("volume start vol")
	p.mountWith(s1.Addr+","+s2.Addr+":/vol", p.invite()+",outage-timeout=3")
	p.store("old")
	return p, s1, s2
}

func (n *node) pairBrick() string { return n.Addr + ":" + n.Path("bricks/vol") }

// store writes text to the file f, and syncs it, as soon as the volume is available.
func (p *pool) store(text string) {
	p.T.Helper()
	p.eventually(patience, func() string {
		script := fmt.Sprintf("cd %s && printf %s >f && sync f .", p.mnt, text)
		if out, err := exec.Command("sh", "-c", script).CombinedOutput(); err != nil {
			return fmt.Sprintf("storing %q: %v: %s", text, err, out)
		}
		return ""
	})
}

// reads waits until f has this text, or fails with that error. It must never have any other text.
func (p *pool) reads(want string, errno error) {
	p.T.Helper()
	p.eventually(patience, func() string {
		got, err := os.ReadFile(p.mnt + "/f")
		if err == nil && string(got) != want {
			p.T.Fatalf("f has %q, want %q or an error", got, want)
		}
		if errno == nil && err != nil || errno != nil && (err == nil || !strings.Contains(err.Error(), errno.Error())) {
			return fmt.Sprintf("reading f: %q, %v; want %q, %v", got, err, want, errno)
		}
		return ""
	})
}

// mayStop waits until the other brick has caught up with that of n.
func (n *node) mayStop() {
	n.p.T.Helper()
	n.p.eventually(patience, func() string {
		out, _ := n.Try("peer", "maintenance", n.Addr, "check")
		if strings.Contains(out, "can be stopped now") ||
			strings.Contains(out, "no majority") && !strings.Contains(out, "Set 0") {
			return ""
		}
		return out
	})
}

// In a pool of three, a set of two goes on without either server, and never with the one that has missed something.
func TestPairWithWitness(t *testing.T) {
	p, s1, s2 := newPair(t, 3)
	s1.End()
	p.store("new")
	s2.End()
	s1.Start()
	p.finding("set-quorum", s1.pairBrick()+" may lack changes")
	p.reads("new", syscall.ENOTCONN)
	s1.Refuses("may lack its latest changes", fmt.Sprintf("volume replace-brick vol %s %s:%s commit force",
		s2.pairBrick(), s1.Addr, s1.Path("spare")))
	s1.Refuses("may lack changes", "snapshot create stale vol")

	s2.Start()
	p.reads("new", nil)
	s2.mayStop()
	s2.End()
	p.store("newer")
	s2.Start()
	s1.mayStop()

	// Both lose power, and only one returns. It has all that was synced.
	s1.KillDaemon()
	s2.KillDaemon()
	s1.losePower()
	s2.losePower()
	s2.Start()
	p.reads("newer", nil)
}

// The brick that serves alone cannot be given up, even with nothing to heal. Nor can the pool become the witness of a
// set that would stop then.
func TestPairKeepsItsCurrentBrick(t *testing.T) {
	p, s1, s2 := newPair(t, 3)
	p.Sh("ip -n %s-100 route add unreachable %s", p.name, s2.Addr)
	p.logSays(s1.Path("log/gofsd.log"), "change=claim")
	p.healed("vol")
	s1.Refuses("could not serve without it", "volume reset-brick vol "+s1.pairBrick()+" start")

	s1.Do("volume set vol cluster.quorum-type none")
	s2.End()
	s1.Refuses("would stop", "volume reset vol cluster.quorum-type")
	p.store("new")
}

// The disk with the latest changes dies. The old file is an error until its loss is accepted.
func TestPairLosesItsCurrentDisk(t *testing.T) {
	p, s1, s2 := newPair(t, 3)
	s1.End()
	p.store("new")
	s2.killDisk()
	s1.Start()
	p.follow(p.finding("only-copy", "all files of the set count as affected").Remedies[0])
	s1.Do("volume replace-brick vol %s %s:%s commit force", s2.pairBrick(), s2.Addr, s2.Path("spare"))
	p.finding("split-brain", `"/f"`)
	p.reads("new", syscall.EIO)
	p.eventually(patience, func() string { // until the new brick has the file
		out, _ := s1.Try("volume", "heal", "vol", "split-brain", "source-brick", s1.pairBrick(), "/f")
		if !strings.Contains(out, "Healed") {
			return out
		}
		return ""
	})
	p.reads("old", nil)
}

// The server with the latest changes is gone for good. A mount cannot take the new brick list before the new brick
// runs, so that must not wait for the mount.
func TestPairLosesItsCurrentServer(t *testing.T) {
	p, s1, s2 := newPair(t, 3)
	s3 := p.nodes[2]
	s1.End()
	p.store("new")
	s2.End()
	s1.Start()
	p.reads("new", syscall.ENOTCONN)
	s1.prints("pool list", "Disconnected")
	s1.Do("volume set vol user.lose-changes %s", s2.pairBrick())
	s1.Do("volume replace-brick vol %s %s commit force", s2.pairBrick(), s3.pairBrick())
	p.reads("new", syscall.EIO)
}

// A cut between the servers leaves two mounts with one brick each. Only one of them can take a lock.
func TestPairIsCut(t *testing.T) {
	p, s1, s2 := newPair(t, 3)
	other := p.mountOther("vol")
	p.Sh("cat %s/f", other)
	p.Sh("ip -n %s-100 route add blackhole %s && ip -n %[1]s-101 route add blackhole %[3]s", p.name, s1.Addr, s2.Addr)
	p.Sh("ip -n %s route add blackhole %s", s1.Namespace, s2.Addr)
	// Each is killed at the end of its time, and leaves a file if it has got the lock.
	p.Sh(`for m in %s %s; do timeout -s KILL 25 sh -c "sleep 8; until flock -n $m/f -c 'touch $m.held; exec sleep 20';
		do sleep 0.5; done" >/dev/null 2>&1 & done; wait; test $(ls %[1]s.held %[2]s.held | wc -l) = 1`, p.mnt, other)
}

// In a pool of two, the only voter passes its vote on when it is shut down. After a crash, one command lets the other
// go on, but not if it may have missed changes.
func TestPairWithoutThirdServer(t *testing.T) {
	p, s1, s2 := newPair(t, 2)
	s1.Stop()
	s1.End()
	p.store("new")
	s1.Start()
	s2.mayStop()

	s2.End()
	p.reads("new", syscall.ENOTCONN)
	s1.Do("--yes cluster recover")
	p.store("newer")
	s2.Start()
	s1.mayStop()

	s2.End()
	p.store("newest")
	s1.End()
	s2.Start()
	s2.Do("--yes cluster recover")
	s2.prints("doctor", s2.pairBrick()+" may lack changes")
	p.reads("newest", syscall.ENOTCONN)
	s1.Start()
	p.reads("newest", nil)
}

// One copy becomes three while a client cannot reach the second. A deleted file keeps that client on the list of two
// bricks, with which it could neither connect to the second nor use the first alone, once the third has joined.
func TestThirdCopyWaitsForClientOfTheFirst(t *testing.T) {
	p := newPool(t, 3)
	p.probeAll()
	s1, s2, s3 := p.nodes[0], p.nodes[1], p.nodes[2]
	s1.Do("volume create vol %s force", s1.pairBrick())
	s1.Do("volume start vol")
	p.mountWith(s1.Addr+":/vol", p.invite()+",outage-timeout=10")
	f, err := os.Create(p.mnt + "/f")
	p.check(err)
	defer f.Close()
	p.Sh("rm %s/f && sync %[1]s", p.mnt)
	write := func() {
		t.Helper()
		_, err := f.WriteString("text")
		p.check(errors.Join(err, f.Sync()))
	}

	p.Sh("ip -n %s-100 route add blackhole %s", p.name, s2.Addr)
	s1.Do("volume add-brick vol replica 3 arbiter 1 %s %s force", s2.pairBrick(), s3.pairBrick())
	p.logSays(s3.Path("log/gofsd.log"), "cannot reach")
	write()
	p.Sh("ip -n %s-100 route del blackhole %s", p.name, s2.Addr)
	write()
	f.Close()
	s3.prints("volume heal vol info", "Status: Connected", "Status: Connected", "Status: Connected")
}
