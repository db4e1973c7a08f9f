package pool

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
)

// hasBricksOn waits until a volume of one set has its bricks on these servers.
func (n *node) hasBricksOn(vol string, want ...*node) {
	n.p.t.Helper()
	n.p.eventually(patience, func() string {
		got := n.bricksOf(vol)
		if !slices.EqualFunc(got, want, func(b mgmt.Brick, on *node) bool { return b.Host == on.addr }) {
			time.Sleep(time.Second)
			return fmt.Sprintf("volume %s has %v\n%s", vol, got, n.do("pool plan"))
		}
		return ""
	})
}

// The copy alone has to be enough at once: nothing is healed here, and the other data brick goes right afterwards.
func TestMoveLowersNoRedundancy(t *testing.T) {
	for _, kind := range []string{"replica 2 arbiter 1", "disperse 3 redundancy 1"} {
		t.Run(kind, func(t *testing.T) {
			p := newPool(t, 4)
			first, old, fresh := p.nodes[0], p.nodes[1], p.nodes[3]
			p.probeAll()
			p.createAs("vol", kind)
			p.mount("vol")
			p.sh("cd %s && mkdir -p a/b && seq 300000 >a/b/f && ln a/b/f link && ln -s a/b/f symlink && sync link",
				p.mnt)
			first.do("snapshot create old vol no-timestamp")
			first.do("snapshot activate old")
			p.sh("seq 7 300000 | dd of=%s/link conv=fsync", p.mnt)
			unlinked, err := os.Create(p.mnt + "/temporary")
			if err != nil {
				t.Fatal(err)
			}
			defer unlinked.Close()
			p.sh("echo precious >%s/temporary && sync %[1]s/temporary && rm %[1]s/temporary", p.mnt)
			// The mount keeps its marks for a moment, and would blame a brick that is offline when it removes them.
			p.sh("timeout 60 sh -c 'while getfattr -d -m dirty -e hex %s %[1]s/link | grep =0x.*[1-9]; "+
				"do sleep 0.2; done'", old.path("bricks/vol"))
			p.healed("vol")
			first.do("volume heal vol disable")

			to := fresh.addr + ":" + fresh.path("bricks/vol")
			first.do("volume replace-brick vol %s:%s %s commit force", old.addr, old.path("bricks/vol"), to)
			first.prints("events", "Moving brick", "has moved to "+to)
			first.prints("job history", "move:vol-client-1 +completed")
			if strings.HasPrefix(kind, "replica") { // a dispersed brick drops such files whenever it starts
				p.sh("ls %s/.glusterfs/unlink | grep -- '-.*-.*-.*-'", fresh.path("bricks/vol"))
			}
			if _, err := unlinked.ReadAt(make([]byte, 9), 0); err != nil {
				t.Errorf("the deleted file: %v", err)
			}
			unlinked.Close()
			p.unmount()
			first.end()
			p.mountFrom(fresh.addr + ":/vol")
			p.sh("seq 7 300000 | cmp - %s/symlink && umount %[1]s", p.mnt)
			p.mountFrom(fresh.addr + ":/snaps/old/vol")
			p.sh("seq 300000 | cmp - %s/link", p.mnt)
		})
	}
}

// A volume without copies moves too. Its programs keep their files and locks.
func TestDrainUnderLoad(t *testing.T) {
	p := newPool(t, 4)
	first, drained, fresh := p.nodes[0], p.nodes[1], p.nodes[3]
	p.probeAll()
	device := drained.addDevice("d1", "size", "200M")
	first.do("volume create single size 20M none")
	first.addDevice("d1", "size", "200M")
	p.nodes[2].addDevice("d1", "size", "200M")
	first.do("volume create vol size 20M replica 3")
	p.mount("single")
	other := p.mountOther("vol")
	p.sh("seq 100000 >%s/f", other)
	locked, err := os.Create(p.mnt + "/locked")
	if err != nil || syscall.Flock(int(locked.Fd()), syscall.LOCK_EX) != nil {
		t.Fatal("cannot lock a file: ", err)
	}
	defer locked.Close()
	stop, stopUnlinked := p.keepWriting(), p.keepWritingUnlinked()

	// One volume has nowhere to go. The pool goes on by itself once it has.
	first.refuses("1 brick(s) remain on device "+device+": No space", "device drain "+device)
	first.prints("events", "volume single has moved", "cannot move brick .* of volume vol")
	fresh.addDevice("d1", "size", "200M")
	first.prints("device list", device+" .* drained ")
	stop()
	stopUnlinked()
	if _, err := locked.WriteString("still locked"); err != nil || locked.Sync() != nil {
		t.Errorf("the locked file: %v", err)
	}
	p.sh("! flock -n %s/locked true && seq 100000 | cmp - %s/f", p.mnt, other)
	first.holdsEqualCopies("vol")
	p.eventually(patience, p.drift)
}

// keepWritingUnlinked writes to a deleted file until stop is called.
func (p *pool) keepWritingUnlinked() (stop func()) {
	f, err := os.Create(p.mnt + "/unlinked")
	if err != nil || f.Sync() != nil || os.Remove(f.Name()) != nil {
		p.t.Fatal("cannot make a file without a name: ", err)
	}
	ctx, cancel := context.WithCancel(p.t.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		defer f.Close()
		for ; ctx.Err() == nil; time.Sleep(10 * time.Millisecond) {
			if _, err := f.WriteAt([]byte("x"), 0); err != nil || f.Sync() != nil {
				p.t.Error("the deleted file cannot be written: ", err)
				return
			}
		}
	})
	p.t.Cleanup(wg.Wait)
	return func() { cancel(); wg.Wait() }
}

func TestFourthServerIsUsed(t *testing.T) {
	p := newPool(t, 4)
	first := p.nodes[0]
	p.probeAll()
	for _, n := range p.nodes[:3] {
		n.addDevice("d1", "size", "100M")
	}
	for i := range 4 {
		first.do("volume create v%d size 24M", i)
	}
	p.mount("v0")
	stop := p.keepWriting()
	p.nodes[3].addDevice("d1", "size", "100M")
	first.prints("pool plan", "96 % allocated, and the new one 0 %", "State: +delayed")
	for i := range 4 {
		first.do("volume set v%d cluster.auto-balance-delay 1", i)
	}
	first.prints("device list", slices.Repeat([]string{"100MiB +72MiB"}, 4)...)
	first.prints("pool plan", "No moves")
	stop()
	first.do("volume create more size 28M")
	p.eventually(patience, p.drift)
}

// replaceBrick runs that command for volume vol, for as long as it takes.
func (n *node) replaceBrick(ctx context.Context, old, fresh string) ([]byte, error) {
	return in(ctx, n.ns, gofs, "--gofsd-sock="+n.path("run/gofsd.socket"), "volume", "replace-brick", "vol", old, fresh,
		"commit", "force").CombinedOutput()
}

// A waitingMove has copied its brick, and cannot end before the test ends a server's maintenance.
type waitingMove struct {
	*pool
	first, old, fresh *node
	result            func() (string, error) // waits for the command
}

func newWaitingMove(t *testing.T) *waitingMove {
	p := newPool(t, 4)
	m := &waitingMove{pool: p, first: p.nodes[2], old: p.nodes[1], fresh: p.nodes[3]}
	m.fresh.ownDisk("300m")
	p.probeAll()
	p.create("vol")
	p.mount("vol")
	p.sh("seq 100000 >%s/f", p.mnt)
	m.first.do("peer maintenance %s on force", m.first.addr)
	m.begin()
	return m
}

func (m *waitingMove) begin() {
	var wg sync.WaitGroup
	var out []byte
	var err error
	wg.Go(func() {
		out, err = m.first.replaceBrick(m.t.Context(), m.old.addr+":"+m.old.path("bricks/vol"),
			m.fresh.addr+":"+m.fresh.path("bricks/vol"))
		m.t.Logf("replace-brick has ended (%v): %s", err, out)
	})
	m.t.Cleanup(wg.Wait)
	m.result = func() (string, error) { wg.Wait(); return string(out), err }
	m.waits()
}

func (m *waitingMove) waits() {
	m.t.Helper()
	m.first.prints("pool plan", "replace-brick", "stalled", "is in maintenance")
}

// The move starts over after each of these, and the brick serves all the while.
func TestMoveSurvivesFaults(t *testing.T) {
	m := newWaitingMove(t)
	stop := m.keepWriting()
	for _, n := range []*node{m.fresh, m.old, m.first.leader()} {
		if n != m.first {
			n.kill()
			n.start()
			m.waits()
		}
	}
	m.sh("kill -9 %d", m.old.brickPid())
	m.fresh.killDisk()
	m.sh("seq 5 100000 | dd of=%s/f conv=fsync", m.mnt)
	m.first.prints("pool plan", "cannot be filled")
	m.fresh.remountDisk()
	m.waits()
	m.first.do("peer maintenance %s off", m.first.addr)
	if out, err := m.result(); err != nil {
		t.Fatal(out, err)
	}
	stop()
	m.first.hasBricksOn("vol", m.nodes[0], m.fresh, m.first)
	m.first.holdsEqualCopies("vol")
}

// The brick on the hung disk still counts as online.
func TestMoveWaitsForHungDisk(t *testing.T) {
	p := newPool(t, 3)
	hung, n := p.nodes[0], p.nodes[1]
	hung.ownDisk("300m")
	p.probeAll()
	p.create("vol")
	n.do("volume set vol storage.health-check-interval 3600")
	n.do("peer maintenance %s on force", p.nodes[2].addr)
	var moving sync.WaitGroup
	defer moving.Wait()
	moving.Go(func() {
		at := n.addr + ":" + n.path("bricks/vol")
		if out, err := n.replaceBrick(t.Context(), at, at+"2"); err != nil {
			t.Errorf("%v: %s", err, out)
		}
	})
	n.prints("pool plan", "is in maintenance")
	p.sh("fsfreeze -f %s", hung.path("bricks"))
	defer p.sh("fsfreeze -u %s", hung.path("bricks"))
	n.do("peer maintenance %s off", p.nodes[2].addr)
	n.prints("pool plan", hung.addr+".* its disk does not answer")
}

func TestUnfinishedMoveLeavesNothing(t *testing.T) {
	m := newWaitingMove(t)
	endsWith := func(says string) {
		t.Helper()
		if out, err := m.result(); err == nil || !strings.Contains(out, says) {
			t.Fatalf("replace-brick says %s (%v), want %q", out, err, says)
		}
		m.sh("timeout 60 sh -c 'while test -e %s; do sleep 0.2; done'", m.fresh.path("bricks/vol"))
		m.first.hasBricksOn("vol", m.nodes[:3]...)
	}
	m.first.refuses("a set moves one brick at a time",
		fmt.Sprintf("volume replace-brick vol %s %[1]s2 commit force", m.first.addr+":"+m.first.path("bricks/vol")))
	m.first.do("job stop vol move:vol-client-1")
	endsWith("was stopped")

	m.begin()
	m.sh("fallocate -l $(($(stat -f -c '%%a*%%S' %s) - 8000000)) %[1]s/filler", m.fresh.path("bricks"))
	m.sh("head -c 16M /dev/urandom >%s/large", m.mnt)
	endsWith(`cannot write "/large": no space left on device`)
	m.first.prints("events", "warning +Brick .* was not moved")
	m.sh("seq 100000 | cmp - %s/f", m.mnt)
}
