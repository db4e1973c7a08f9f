package sim

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/gofs/gofs/dht"
	"github.com/gofs/gofs/tests/sim/scenario"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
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
		case "pool":
			n.crashAll(st)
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
	if st.Verb == "cut" {
		if st.Has("lossy") {
			n.loseNextReply(c)
		}
		n.disconnect(st.Args[0].Duration(), c.links...)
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

// loseNextReply returns when the client's next change has had time to reach the bricks, whose replies to it never
// arrive. It gives up if there is no change for a while.
func (n *nemesis) loseNextReply(c *client) {
	changes := []fop.Fop{fop.OpWritev, fop.OpCreate, fop.OpMkdir, fop.OpUnlink, fop.OpRename}
	waiting, found := context.WithTimeout(ctx, 100*time.Millisecond)
	defer found()
	for _, l := range c.links {
		defer l.misbehave(nil)
		l.misbehave(func(op fop.Fop, _ any) (a faults.Action) {
			if slices.Contains(changes, op) {
				a.Late = make(chan struct{})
				found()
			}
			return a
		})
	}
	<-waiting.Done()
	time.Sleep(n.s.latency * 3 / 2) // three requests in four are quicker
}

func (n *nemesis) failBrick(i int, st scenario.Step) {
	if st.Verb == "lose-shards" {
		n.loseShards(i)
		return
	}
	switch d := st.Args[0].Duration(); st.Verb {
	case "offline":
		n.disconnect(d, n.linksTo(i)...)
	case "stop":
		n.stop(i, d)
	case "crash":
		n.crash(i, st)
	case "die":
		n.die(i, st)
	case "disk-full", "disk-error":
		disk := n.s.bricks[i].disk.Load()
		disk.SetRule(n.failingDisk(st))
		time.Sleep(d)
		disk.SetRule(nil)
	}
}

// loseShards removes the shards from the disk of brick i, as xfs_repair might. Only a full heal brings them back.
func (n *nemesis) loseShards(i int) {
	disk := n.s.bricks[i].fsJournal
	for _, name := range shardNames(&client{volume: disk}) {
		disk.Unlink(ctx, &fop.UnlinkReq{Req: req(), Parent: fop.ShardDir, Name: name})
	}
	n.s.lostShards.Store(true)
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
	own := s.clinks[i]
	own.hold()
	s.cutOff(i, own)
	time.Sleep(st.Args[0].Duration())
	n.restart(i, st, s.randomFor(st.At))
	own.release()
	n.confirm(i)
	if s.reconnect(); !st.Has("no-heal") {
		n.awaitHealed(i)
	}
}

// die is a crash with a loss of power. If that happens silently, requests go unanswered until the clients notice.
func (n *nemesis) die(i int, st scenario.Step) {
	if st.Has("silently") {
		never, dead := make(chan struct{}), time.Now().Add(2*n.s.latency)
		for _, l := range n.linksTo(i) {
			l.misbehave(func(fop.Fop, any) faults.Action {
				return either(time.Now().Before(dead), faults.Action{Late: never}, faults.Action{Wait: never})
			})
			n.wg.Go(func() { time.Sleep(6 * time.Second); l.misbehave(nil) })
		}
		time.Sleep(5 * time.Second)
	}
	n.crash(i, st)
}

// crashAll is crash for all bricks at the same moment.
func (n *nemesis) crashAll(st scenario.Step) {
	s := n.s
	if n.crashing.Swap(true) {
		s.logf("skipped: the previous crash is not healed yet")
		return
	}
	defer n.crashing.Store(false)
	s.mu.Lock()
	links := slices.DeleteFunc(slices.Clone(s.links), func(l *link) bool { return slices.Contains(s.clinks, l) })
	s.mu.Unlock()
	holders := make([]holderList, len(s.bricks))
	for i, b := range s.bricks {
		holders[i] = slices.Clone(b.holders) // a dead brick does not see its connections end
	}
	for _, l := range slices.Concat(links, s.clinks) {
		l.hold()
	}
	for i, b := range s.bricks {
		b.holders, b.fsJournal.marksFirst = holders[i], true
		n.restart(i, st, s.randomFor(st.At, i))
		s.clinks[i].release()
	}
	for i := range s.bricks {
		n.confirm(i)
	}
	time.Sleep(st.Args[0].Duration())
	for _, l := range links {
		l.release()
	}
	for i := range s.bricks {
		n.awaitHealed(i)
	}
}

// restart starts a new process of brick i, to which nobody is connected, on what the crash has left.
func (n *nemesis) restart(i int, crash scenario.Step, rng *rand.Rand) {
	b, power := n.s.bricks[i], crash.Has("power-loss") || crash.Verb == "die"
	if power {
		n.s.powerLosses.Add(1)
	}
	j, err := b.fsJournal.afterLoss(rng, !power)
	if err == nil {
		n.s.logf("brick %d is back with %d of %d changes", i, len(j.log), len(b.fsJournal.log))
		err = b.start(j, power)
	}
	if err != nil {
		n.s.fail("brick %d: %v", i, err)
	}
}

// confirm ends the quarantine of brick i, as its heal daemon would.
func (n *nemesis) confirm(i int) {
	for {
		was, err := n.s.confirmerOf(i).Confirm(ctx, i%n.s.conf.replicas())
		if n.s.logf("brick %d was quarantined %v: %v", i, was, err); err == nil {
			return
		}
		time.Sleep(200 * time.Millisecond)
	}
}

// awaitHealed heals until brick i is not blamed any more, or the scenario is over.
func (n *nemesis) awaitHealed(i int) {
	for n.s.blamed(i) {
		if time.Sleep(300 * time.Millisecond); n.ending.Load() {
			return
		}
		n.s.healPending(n.s.confirmerOf(i))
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
	if st.Has("subtrees") {
		n.s.logf("mover %d has balanced the subtrees: %v", id, balanceSubtrees(c, st.Option("drain") != ""))
	}
	moved, err := n.s.rebalance(c, nil)
	n.mover.Store(nil)
	n.s.logf("mover %d has moved %d files: %v", id, moved, err)
	c.Close()
}
