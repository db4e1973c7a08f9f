package sim

import (
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/gofs/gofs/dht"
	"github.com/gofs/gofs/tests/sim/scenario"
	"github.com/gofs/gofs/xlators/faults"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A nemesis performs the steps of a scenario that run in the background: faults and rebalancing.
type nemesis struct {
	s        *sim
	wg       sync.WaitGroup
	ending   atomic.Bool            // all steps have started
	crashing atomic.Bool            // a brick has crashed and is not healed yet
	moving   atomic.Bool            // a mover is connecting or working
	mover    atomic.Pointer[client] // the one that is working
	movers   int                    // how many have started; guarded by moving
}

func (n *nemesis) start(st scenario.Step) {
	n.s.logf("%s %v", st.Actor, untimed(st))
	n.wg.Go(func() {
		switch st.Actor.Kind() {
		case "brick":
			n.failBrick(st.Actor.Number(), st)
		case "client":
			n.failClient(n.s.clients[st.Actor.Number()], st)
		case "mover":
			n.move(st)
		}
	})
}

// untimed returns a step without its time and actor, for the trace.
func untimed(st scenario.Step) scenario.Step {
	st.At, st.Actor = 0, ""
	return st
}

// finish waits until all faults have ended.
func (n *nemesis) finish() {
	n.ending.Store(true)
	n.wg.Wait()
}

func (n *nemesis) failClient(c *client, st scenario.Step) {
	if st.Verb == "crash" {
		c.crash()
		return
	}
	l, d := c.links[st.Args[0].Number()], st.Args[1].Duration()
	if st.Verb == "disconnect" {
		n.disconnect(d, l)
		return
	}
	l.misbehave(n.slowLink(l, st))
	time.Sleep(d)
	l.misbehave(nil)
}

func (n *nemesis) failBrick(i int, st scenario.Step) {
	switch d := st.Args[0].Duration(); st.Verb {
	case "offline":
		n.disconnect(d, n.linksTo(i)...)
	case "stop":
		n.stop(i, d)
	case "crash":
		n.crash(i, st)
	case "disk-full", "disk-error":
		disk := n.s.bricks[i].disk
		disk.SetRule(n.failingDisk(st))
		time.Sleep(d)
		disk.SetRule(nil)
	}
}

// linksTo returns the links of the clients and of the heal daemon to brick i.
func (n *nemesis) linksTo(i int) (links []*link) {
	for _, c := range n.s.clients {
		links = append(links, c.links[i])
	}
	if len(n.s.hlinks) > 0 {
		links = append(links, n.s.hlinks[i])
	}
	return links
}

func (n *nemesis) disconnect(d time.Duration, links ...*link) {
	for _, l := range links {
		n.s.logf("%s down", l.name)
		l.hold()
	}
	time.Sleep(d)
	for _, l := range links {
		l.release()
		n.s.logf("%s up", l.name)
	}
}

// stop shuts a brick down in order: it answers the requests that it has, accepts no more, and closes its connections.
func (n *nemesis) stop(i int, d time.Duration) {
	links, closed := n.linksTo(i), make(chan struct{})
	for _, l := range links {
		l.misbehave(func(fop.Fop, any) faults.Action { return faults.Action{Wait: closed} })
	}
	time.Sleep(50 * time.Millisecond)
	for _, l := range links {
		l.hold()
		l.misbehave(nil)
	}
	close(closed)
	time.Sleep(d)
	n.s.logf("brick %d is back", i)
	for _, l := range links {
		l.release()
	}
}

// crash kills a brick's process or cuts its power, restarts it, and heals it. Another crash is skipped until then,
// because what a majority forgets is lost.
func (n *nemesis) crash(i int, st scenario.Step) {
	s := n.s
	if n.crashing.Swap(true) {
		s.logf("skipped: the previous crash is not healed yet")
		return
	}
	defer n.crashing.Store(false)
	b, own, power := s.bricks[i], s.clinks[i], st.Has("power-loss")
	own.hold()
	s.cutOff(i, own)
	time.Sleep(st.Args[0].Duration())
	j, err := b.journal.afterLoss(s.randomFor(st.At), !power)
	if err == nil {
		s.logf("brick %d is back with %d of %d changes", i, len(j.log), len(b.journal.log))
		err = b.start(j, power)
	}
	if err != nil {
		s.fail("brick %d: %v", i, err)
		return
	}
	own.release()
	for {
		was, err := s.confirmerOf(i).Confirm(ctx, i%s.conf.replicas())
		s.logf("brick %d was quarantined %v: %v", i, was, err)
		if err == nil {
			break
		}
		time.Sleep(200 * time.Millisecond)
	}
	s.reconnect()
	for s.blamed(i) {
		if time.Sleep(300 * time.Millisecond); n.ending.Load() {
			return
		}
		s.healPending(s.confirmerOf(i))
	}
}

// slowLink delays some requests and some replies. A lossy link also breaks after a request has taken effect.
func (n *nemesis) slowLink(l *link, st scenario.Step) faults.Rule {
	dice := n.s.newDice(st.At)
	return func(op fop.Fop, q any) faults.Action {
		rng := dice.rolls(op, q)
		upTo := func(d time.Duration) time.Duration { return time.Duration(rng.Int64N(int64(d) + 1)) }
		switch k := rng.IntN(20); {
		case k == 0 && st.Has("lossy"):
			lost := make(chan struct{})
			n.wg.Go(func() {
				time.Sleep(upTo(50 * time.Millisecond))
				n.disconnect(upTo(2*st.Args[1].Duration()), l)
				close(lost)
			})
			return faults.Action{Late: lost}
		case k < 5:
			return faults.Action{Wait: after(upTo(300 * time.Millisecond))}
		case k < 8:
			return faults.Action{Late: after(upTo(300 * time.Millisecond))}
		}
		return faults.Action{}
	}
}

// failingDisk is a disk that is full or broken. A request may fail after taking effect, except that a brick reports
// ENOSPC for a write only if it has written nothing.
func (n *nemesis) failingDisk(st scenario.Step) faults.Rule {
	dice, odds := n.s.newDice(st.At), max(st.Option("one-in").Number(), 1)
	changes := []fop.Fop{fop.OpWritev, fop.OpTruncate, fop.OpSetattr, fop.OpSetxattr, fop.OpCreate, fop.OpMkdir,
		fop.OpUnlink, fop.OpRmdir, fop.OpRename, fop.OpLink, fop.OpXattrop}
	reads := []fop.Fop{fop.OpReadv, fop.OpLookup, fop.OpOpen, fop.OpRelease, fop.OpStat}
	if st.Has("more-fops") {
		changes = append(changes, fop.OpMknod, fop.OpSymlink, fop.OpRemovexattr)
		reads = append(reads, fop.OpGetxattr, fop.OpOpendir, fop.OpReaddirp)
	}
	errno := syscall.EIO
	if st.Verb == "disk-full" {
		errno, reads = syscall.ENOSPC, nil
	}
	return func(op fop.Fop, q any) (a faults.Action) {
		switch rng := dice.rolls(op, q); {
		case rng.IntN(odds) != 0:
		case slices.Contains(changes, op):
			a.Err, a.After = errno, rng.IntN(3) == 0 && (errno != syscall.ENOSPC || op != fop.OpWritev)
		case slices.Contains(reads, op):
			a.Err = errno
		}
		return a
	}
}

// move starts a mover unless one is working, or applies a fault to the one that is.
func (n *nemesis) move(st scenario.Step) {
	switch c := n.mover.Load(); {
	case st.Verb == "rebalance" && !n.moving.Swap(true):
		n.rebalance(st)
		n.moving.Store(false)
	case st.Verb == "rebalance":
		n.s.logf("skipped: the previous mover is still working")
	case c == nil:
		n.s.logf("skipped: no mover is working")
	default:
		if st.Verb == "crash" {
			n.s.moverDied.Store(true)
		}
		n.failClient(c, st)
	}
}

// firstMover is where the client IDs of a scenario's movers start.
const firstMover = 1000

func (n *nemesis) rebalance(st scenario.Step) {
	id, opts := firstMover+2*n.movers, xlator.Options{dht.MoverOption: "on"}
	n.movers++
	if set := st.Option("drain"); set != "" {
		opts["decommissioned-bricks"] = setName(&n.s.conf, set.Number())
	}
	if !st.Has("batch") {
		id++                            // see movesTogether
		opts["copied-ahead-size"] = "0" // files are small here, so treat them all as large
	}
	c := n.s.connectWith(id, opts)
	n.mover.Store(c)
	moved, err := n.s.rebalance(c, nil)
	n.mover.Store(nil)
	n.s.logf("mover %d has moved %d files: %v", id, moved, err)
	c.Close()
}
