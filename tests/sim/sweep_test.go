package sim

import (
	"fmt"
	"maps"
	"os"
	"runtime/pprof"
	"strings"
	"testing"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
	"github.com/gofs/gofs/xlators/xlator"
)

// TestWorkBesideSweeps: programs pause, and come back just while their client gives up idle leases. Other clients look
// or work now and then, and a brick may be offline. A quorum is always there. So no change may fail or get stuck, and
// all see the tree of the model.
func TestWorkBesideSweeps(t *testing.T) {
	for _, name := range []string{"arbiter", "distributed replica 3"} {
		t.Run(name, func(t *testing.T) {
			eachSeed(t, byTier(1, 16, 32), func(t *testing.T, seed uint64) {
				script(t, kind(name), func(s *sim) {
					s.newMortal(seed).workBesideSweeps()
				})
			})
		})
	}
}

// workBesideSweeps is the course of one seed.
func (m *mortal) workBesideSweeps() {
	watchdog := time.AfterFunc(time.Hour, func() { // a test cannot end while a goroutine is stuck
		fmt.Fprintf(os.Stderr, "%s, seed %d: stuck\n", m.s.conf.name, m.s.seed)
		pprof.Lookup("goroutine").WriteTo(os.Stderr, 1)
		os.Exit(2)
	})
	defer watchdog.Stop()
	defer m.close()
	m.warmUp()
	m.clients = append(m.clients, m.s.connect(2))
	sweeps, other := m.slowSweeps(), m.clients[2].Xlator
	if m.rng.IntN(4) > 0 { // a recall would prevent write delegations for a while
		other = m.clients[2].volume
	}
	for range 8 {
		for range 1 + m.rng.IntN(3) {
			m.burst()
			m.checkOwnDirectory()
		}
		if m.rng.IntN(2) == 0 {
			m.enterNewDirectory()
		} else {
			time.Sleep(time.Duration(m.rng.IntN(int(8 * time.Millisecond)))) // the bricks get a part of the changes
			m.glance(other)
		}
		switch m.rng.IntN(12) {
		case 0:
			m.lend()
		case 1:
			m.loseBrick(other)
		}
		select {
		case <-sweeps:
		case <-time.After(10 * time.Second): // all leases were recalled
		}
		m.burst()
	}
	m.checkSeenBy(other)
}

// slowSweeps has the first brick take some milliseconds for the sync of each sweep. The channel tells when one begins.
func (m *mortal) slowSweeps() <-chan struct{} {
	begins, takes := make(chan struct{}), time.Duration(1+m.rng.IntN(8))*time.Millisecond
	m.c.links[0].misbehave(func(_ fop.Fop, q any) (a faults.Action) {
		if r, ok := q.(*fop.ReleaseReq); ok && r.Sync && len(r.Items) == 0 {
			a.Wait = after(takes)
			select {
			case begins <- struct{}{}:
			default:
			}
		}
		return a
	})
	return begins
}

// enterNewDirectory makes a directory, and works there from now on. Half of them get a symlink first: the lease that
// this takes allows no write-back, though the one above does.
func (m *mortal) enterNewDirectory() {
	m.changeDir()
	m.dir = m.newDirectory()
	if m.rng.IntN(2) == 0 {
		l, g := m.newName(), gfid(m.rng)
		m.changeBoth("symlink "+l.Name, func(x xlator.Xlator) error {
			return errorOf(x.Symlink(ctx, &fop.SymlinkReq{Req: req(), Parent: l.Parent, Name: l.Name, GFID: g,
				Target: "x"}))
		})
	}
}

func (m *mortal) checkSeenBy(x xlator.Xlator) {
	if got, want := snapshotOf(x), m.states[len(m.states)-1]; !maps.Equal(got, want) {
		m.s.fail("another client sees\n%v\nwant\n%v", got, want)
	}
}

// glance has another client go to the current directory, and look at a name in it or at everything. The first look at
// each directory recalls the writer's delegation, so that a walk through the whole tree finds little on its way.
func (m *mortal) glance(x xlator.Xlator) {
	n, ok := m.pick()
	if !ok || m.rng.IntN(3) == 0 {
		m.checkSeenBy(x)
		return
	}
	for _, on := range m.names() {
		if strings.HasPrefix(n.path+"/", on.path+"/") {
			m.compare(&client{Xlator: x, id: 1}, on)
		}
	}
}

// lend has a second client make some changes. It finds its way through the whole tree first.
func (m *mortal) lend() {
	m.checkSeenBy(m.clients[1])
	m.c = m.clients[1]
	m.burst()
	m.c = m.clients[0]
	m.checkSeenBy(m.c)
}

// loseBrick cuts a brick off while changes are on their way. It comes back after a while, and is healed.
func (m *mortal) loseBrick(other xlator.Xlator) {
	i := m.rng.IntN(len(m.s.bricks))
	m.burst()
	time.Sleep(time.Duration(m.rng.IntN(int(8 * time.Millisecond))))
	m.s.logf("# without brick %d", i)
	m.s.cutOff(i, nil)
	m.burst()
	m.glance(other)
	m.s.logf("# with all bricks")
	m.s.reconnect()
	m.burst()
	m.glance(other)
	m.closeFiles()
	time.Sleep(20 * time.Second) // leases go, so that the bricks can be compared
	m.s.healSet(i / m.s.conf.replicas())
}

// checkOwnDirectory compares what the writer itself knows of the current directory. That combines predicted attributes
// with the bricks' replies.
func (m *mortal) checkOwnDirectory() {
	q := fop.StatReq{Req: req(), GFID: m.dir}
	want, err := m.model.Stat(ctx, new(q))
	if err != nil || m.dir == fop.RootGFID { // it is removed, or has no time of the model's
		return
	}
	got, err := m.c.Stat(ctx, new(q))
	if err != nil || got.Iatt.Nlink != want.Iatt.Nlink || got.Iatt.Mtime != want.Iatt.Mtime {
		m.s.fail("the writer sees its directory as %+v, want %+v: %v", got, want, err)
	}
}
