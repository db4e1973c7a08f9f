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
	"github.com/gofs/gofs/tests/gofsd"
)

// hasBricksOn waits until a volume of one set has its bricks on these servers.
func (n *node) hasBricksOn(vol string, want ...*node) {
	n.p.T.Helper()
	n.p.eventually(patience, func() string {
		got := n.bricksOf(vol)
		if !slices.EqualFunc(got, want, func(b mgmt.Brick, on *node) bool { return b.Host == on.Addr }) {
			time.Sleep(time.Second)
			return fmt.Sprintf("volume %s has %v\n%s", vol, got, n.Do("pool plan"))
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
			p.Sh("cd %s && mkdir -p a/b && seq 300000 >a/b/f && ln a/b/f link && ln -s a/b/f symlink && sync link",
				p.mnt)
			first.Do("snapshot create old vol no-timestamp")
			first.Do("snapshot activate old")
			p.Sh("seq 7 300000 | dd of=%s/link conv=fsync", p.mnt)
			unlinked, err := os.Create(p.mnt + "/temporary")
			if err != nil {
				t.Fatal(err)
			}
			defer unlinked.Close()
			p.Sh("echo precious >%s/temporary && sync %[1]s/temporary && rm %[1]s/temporary", p.mnt)
			// The mount keeps its marks for a moment, and would blame a brick that is offline when it removes them.
			p.Sh("timeout 60 sh -c 'while getfattr -d -m dirty -e hex %s %[1]s/link | grep =0x.*[1-9]; "+
				"do sleep 0.2; done'", old.Path("bricks/vol"))
			p.healed("vol")
			first.Do("volume heal vol disable")

			to := fresh.Addr + ":" + fresh.Path("bricks/vol")
			first.Do("volume replace-brick vol %s:%s %s commit force", old.Addr, old.Path("bricks/vol"), to)
			first.prints("events", "Moving brick", "has moved to "+to)
			first.prints("job history", "move:vol-client-1 +completed")
			if strings.HasPrefix(kind, "replica") { // a dispersed brick drops such files whenever it starts
				p.Sh("ls %s/.glusterfs/unlink | grep -- '-.*-.*-.*-'", fresh.Path("bricks/vol"))
			}
			if _, err := unlinked.ReadAt(make([]byte, 9), 0); err != nil {
				t.Errorf("the deleted file: %v", err)
			}
			unlinked.Close()
			p.unmount()
			first.End()
			p.mountFrom(fresh.Addr + ":/vol")
			p.Sh("seq 7 300000 | cmp - %s/symlink && umount %[1]s", p.mnt)
			p.mountFrom(fresh.Addr + ":/snaps/old/vol")
			p.Sh("seq 300000 | cmp - %s/link", p.mnt)
		})
	}
}

// A volume without copies moves too. Its programs keep their files and locks.
func TestDrainUnderLoad(t *testing.T) {
	p := newPool(t, 4)
	first, drained, fresh := p.nodes[0], p.nodes[1], p.nodes[3]
	p.probeAll()
	device := drained.addDevice("d1", "size", "200M")
	first.Do("volume create single size 20M none")
	first.addDevice("d1", "size", "200M")
	p.nodes[2].addDevice("d1", "size", "200M")
	first.Do("volume create vol size 20M replica 3")
	p.mount("single")
	other := p.mountOther("vol")
	p.Sh("seq 100000 >%s/f", other)
	locked, err := os.Create(p.mnt + "/locked")
	if err != nil || syscall.Flock(int(locked.Fd()), syscall.LOCK_EX) != nil {
		t.Fatal("cannot lock a file: ", err)
	}
	defer locked.Close()
	stop, stopUnlinked := p.keepWriting(), p.keepWritingUnlinked()

	// One volume has nowhere to go. The pool goes on by itself once it has.
	first.Refuses("1 brick(s) remain on device "+device+": No space", "device drain "+device)
	// The leader's monitor may notice that before or after the other volume's move ends.
	first.prints("events", "volume single has moved")
	first.prints("events", "cannot move brick .* of volume vol")
	fresh.addDevice("d1", "size", "200M")
	first.prints("device list", device+" .* drained ")
	stop()
	stopUnlinked()
	if _, err := locked.WriteString("still locked"); err != nil || locked.Sync() != nil {
		t.Errorf("the locked file: %v", err)
	}
	p.Sh("! flock -n %s/locked true && seq 100000 | cmp - %s/f", p.mnt, other)
	first.holdsEqualCopies("vol")
	p.eventually(patience, p.drift)
}

// keepWritingUnlinked writes to a deleted file until stop is called.
func (p *pool) keepWritingUnlinked() (stop func()) {
	f, err := os.Create(p.mnt + "/unlinked")
	if err != nil || f.Sync() != nil || os.Remove(f.Name()) != nil {
		p.T.Fatal("cannot make a file without a name: ", err)
	}
	ctx, cancel := context.WithCancel(p.T.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		defer f.Close()
		for ; ctx.Err() == nil; time.Sleep(10 * time.Millisecond) {
			if _, err := f.WriteAt([]byte("x"), 0); err != nil || f.Sync() != nil {
				p.T.Error("the deleted file cannot be written: ", err)
				return
			}
		}
	})
	p.T.Cleanup(wg.Wait)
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
		first.Do("volume create v%d size 24M", i)
	}
	p.mount("v0")
	stop := p.keepWriting()
	p.nodes[3].addDevice("d1", "size", "100M")
	first.prints("pool plan", "96 % allocated, and the new one 0 %", "State: +delayed")
	for i := range 4 {
		first.Do("volume set v%d cluster.auto-balance-delay 1", i)
	}
	first.prints("device list", slices.Repeat([]string{"100MiB +72MiB"}, 4)...)
	first.prints("pool plan", "No moves")
	stop()
	first.Do("volume create more size 28M")
	p.eventually(patience, p.drift)
}

// replaceBrick runs that command for volume vol, for as long as it takes.
func (n *node) replaceBrick(ctx context.Context, old, fresh string) ([]byte, error) {
	return gofsd.In(ctx, n.Namespace, gofs, "--gofsd-sock="+n.Socket(), "volume", "replace-brick", "vol", old, fresh,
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
	p.Sh("seq 100000 >%s/f", p.mnt)
	m.first.Do("peer maintenance %s on force", m.first.Addr)
	m.begin()
	return m
}

func (m *waitingMove) begin() {
	var wg sync.WaitGroup
	var out []byte
	var err error
	wg.Go(func() {
		out, err = m.first.replaceBrick(m.T.Context(), m.old.Addr+":"+m.old.Path("bricks/vol"),
			m.fresh.Addr+":"+m.fresh.Path("bricks/vol"))
		m.T.Logf("replace-brick has ended (%v): %s", err, out)
	})
	m.T.Cleanup(wg.Wait)
	m.result = func() (string, error) { wg.Wait(); return string(out), err }
	m.waits()
}

func (m *waitingMove) waits() {
	m.T.Helper()
	m.first.prints("pool plan", "replace-brick", "stalled", "is in maintenance")
}

// The move starts over after each of these, and the brick serves all the while.
func TestMoveSurvivesFaults(t *testing.T) {
	m := newWaitingMove(t)
	stop := m.keepWriting()
	for _, n := range []*node{m.fresh, m.old, m.first.leader()} {
		if n != m.first {
			n.KillDaemon()
			n.Start()
			m.waits()
		}
	}
	m.Sh("kill -9 %d", m.old.brickPid())
	m.fresh.killDisk()
	m.Sh("seq 5 100000 | dd of=%s/f conv=fsync", m.mnt)
	m.first.prints("pool plan", "cannot be filled")
	m.fresh.remountDisk()
	m.waits()
	m.first.Do("peer maintenance %s off", m.first.Addr)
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
	n.Do("volume set vol storage.health-check-interval 3600")
	n.Do("peer maintenance %s on force", p.nodes[2].Addr)
	var moving sync.WaitGroup
	defer moving.Wait()
	moving.Go(func() {
		at := n.Addr + ":" + n.Path("bricks/vol")
		if out, err := n.replaceBrick(t.Context(), at, at+"2"); err != nil {
			t.Errorf("%v: %s", err, out)
		}
	})
	n.prints("pool plan", "is in maintenance")
	p.Sh("fsfreeze -f %s", hung.Path("bricks"))
	defer p.Sh("fsfreeze -u %s", hung.Path("bricks"))
	n.Do("peer maintenance %s off", p.nodes[2].Addr)
	n.prints("pool plan", hung.Addr+".* its disk does not answer")
}

func TestUnfinishedMoveLeavesNothing(t *testing.T) {
	m := newWaitingMove(t)
	endsWith := func(says string) {
		t.Helper()
		if out, err := m.result(); err == nil || !strings.Contains(out, says) {
			t.Fatalf("replace-brick says %s (%v), want %q", out, err, says)
		}
		m.Sh("timeout 60 sh -c 'while test -e %s; do sleep 0.2; done'", m.fresh.Path("bricks/vol"))
		m.first.hasBricksOn("vol", m.nodes[:3]...)
	}
	m.first.Refuses("a set moves one brick at a time",
		fmt.Sprintf("volume replace-brick vol %s %[1]s2 commit force", m.first.Addr+":"+m.first.Path("bricks/vol")))
	m.first.Do("job stop vol move:vol-client-1")
	endsWith("was stopped")

	m.begin()
	m.Sh("fallocate -l $(($(stat -f -c '%%a*%%S' %s) - 8000000)) %[1]s/filler", m.fresh.Path("bricks"))
	m.Sh("head -c 16M /dev/urandom >%s/large", m.mnt)
	endsWith(`cannot write "/large": no space left on device`)
	m.first.prints("events", "warning +Brick .* was not moved")
	m.Sh("seq 100000 | cmp - %s/f", m.mnt)
}
