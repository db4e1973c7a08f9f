package scenario

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// roughness is how many times faster everything happens in a rough profile. Most bugs need two or three faults within
// one operation, which is rare at the normal pace.
const roughness = 5

// concurrent generates the timetables of all actors and merges them.
func (g *generator) concurrent(rebalanced bool) {
	v := g.sc.Volume
	g.sc.Latency = pick(g, 20*time.Microsecond, 200*time.Microsecond, 2*time.Millisecond)
	g.sc.Cache = pick(g, g.profile.caches...)
	g.sc.SmallBrick = rebalanced && v.Replicas == 1 && g.oneIn(3)
	g.clients = 1 + g.IntN(3)
	g.begin = pick(g, 1200*time.Millisecond, 4*time.Second) // before or after the leases of the setup expire
	g.end = g.begin + 12*time.Second
	if g.profile.rough || g.profile.calm {
		g.end = g.begin + 4*time.Second
	}
	g.chooseVictims()
	if g.profile.sharded {
		g.sc.SmallBrick = false
		g.writers()
	} else if g.profile.chains {
		g.chains()
	} else if g.profile.apps {
		g.apps()
	} else {
		g.owners(rebalanced)
		g.sharers()
	}
	if g.profile.minority {
		g.death(rebalanced)
	} else if !g.profile.calm && !g.profile.outages && !g.profile.chains {
		if g.faults(); v.Sets == 1 {
			g.orderlyStops()
		}
	}
	if v.Replicas > 1 && (g.oneIn(2) || g.profile.outages) {
		g.healers()
	}
	if rebalanced {
		g.movers()
	}
	steps := g.sc.Steps
	slices.SortStableFunc(steps, func(a, b Step) int { return cmp.Compare(a.At, b.At) })
	for i := 1; i < len(steps); i++ {
		steps[i].At = max(steps[i].At, steps[i-1].At+time.Microsecond)
	}
}

// chooseVictims picks both bricks of a set of two only if it has a witness. Otherwise each could serve alone, which is
// a split-brain by design.
func (g *generator) chooseVictims() {
	switch v := g.sc.Volume; {
	case g.sc.Witness && !g.oneIn(3):
		g.victims = []int{0, 1}
	case v.Bricks() == 2 || !g.oneIn(3):
		g.victims = []int{g.IntN(v.Bricks())}
	case v.Replicas == 2:
		g.victims = []int{0, 3}
	default:
		g.victims = []int{0, 1, 2}
	}
}

func (g *generator) victim() string { return fmt.Sprint("brick", pick(g, g.victims...)) }

func (g *generator) upTo(d time.Duration) time.Duration { return time.Duration(g.Int64N(int64(d))) }

// paced is upTo for durations that are shorter in a rough profile.
func (g *generator) paced(d time.Duration) time.Duration {
	if g.profile.rough {
		d /= roughness
	}
	return g.upTo(d)
}

// lasting returns a duration as an argument.
func lasting(d time.Duration) string {
	unit := time.Microsecond
	if d > 20*time.Millisecond {
		unit = time.Millisecond
	}
	return strings.Replace(d.Round(unit).String(), "µ", "u", 1)
}

func (g *generator) faults() {
	disksFail := g.profile.moreFops || g.oneIn(2) && !g.profile.apps
	survivor := g.IntN(g.clients)
	for at := g.begin + g.paced(2*time.Second); at < g.end; at += g.paced(2 * time.Second) {
		brick, c := g.victim(), g.IntN(g.clients)
		client, clientCrashes := fmt.Sprint("client", c), false
		switch k := g.IntN(14); {
		case k < 3:
			g.add(at, client, "disconnect "+brick+" "+lasting(g.paced(4*time.Second)))
		case k < 5:
			g.offline(at, brick)
		case k < 9:
			g.add(at, client, "slow-link "+brick+" "+lasting(g.paced(3*time.Second))+option(g.oneIn(2), "lossy"))
		case k < 11 && disksFail:
			g.add(at, brick, fmt.Sprint(pick(g, "disk-full ", "disk-error "), lasting(g.paced(3*time.Second)),
				" one-in=", 1+g.IntN(8), option(g.profile.moreFops, "more-fops")))
		case k == 11:
			clientCrashes = g.oneIn(4)
		case k > 11 && (g.sc.Volume.Sets == 1 || g.profile.crashes):
			// A change that one brick missed and another one forgets is lost, so only a sole victim loses power.
			power := len(g.victims) == 1 && !g.oneIn(3)
			g.add(at, brick, "crash "+lasting(g.paced(3*time.Second))+option(power, "power-loss"))
			clientCrashes = k == 13 // it ran on the same machine
		case k > 11:
			clientCrashes = true
		}
		if clientCrashes && c != survivor && (!g.profile.rough || g.oneIn(roughness)) {
			g.add(at, client, "crash")
		}
	}
}

// offline takes a brick offline. Some clients take longer than others to reconnect.
func (g *generator) offline(at time.Duration, brick string) {
	outage := g.paced(3 * time.Second)
	g.add(at, brick, "offline "+lasting(outage))
	for c := range g.clients {
		if d := g.paced(4 * time.Second); d > outage {
			g.add(at, fmt.Sprint("client", c), "disconnect "+brick+" "+lasting(d))
		}
	}
}

func (g *generator) orderlyStops() {
	for at := g.begin + g.upTo(8*time.Second); at < g.end; at += g.upTo(8 * time.Second) {
		d := g.upTo(4 * time.Second)
		g.add(at, g.victim(), "stop "+lasting(d))
		at += d
	}
}

func (g *generator) healers() {
	for set := range g.sc.Volume.Sets {
		for at := g.begin + g.paced(2*time.Second); at < g.end; at += g.paced(2 * time.Second) {
			g.add(at, fmt.Sprint("healer", set), "heal")
			if g.oneIn(4) { // healing is switched off for a while
				at += g.paced(8 * time.Second)
			}
		}
	}
}

// movers rebalances the volume again and again. Passes drain different sets, so every file moves sooner or later.
func (g *generator) movers() {
	pass := 1000 * g.sc.Latency // roughly how long one takes
	lifetime := 6 * time.Second
	if g.profile.rough {
		lifetime = pick(g, 2*pass, time.Hour)
	}
	for at := g.begin + g.paced(time.Second); at < g.end; {
		set := g.IntN(g.sc.Volume.Sets + 1)
		g.add(at, "mover", "rebalance"+option(set < g.sc.Volume.Sets, fmt.Sprint("drain=set", set))+
			option(g.oneIn(2), "batch")+option(g.profile.subtrees && !g.oneIn(3), "subtrees"))
		next := at + pass/4 + g.paced(time.Second)
		if g.profile.apps { // a mover recalls all delegations
			next += g.upTo(10 * time.Second)
		}
		if crash := at + g.upTo(lifetime); crash < next {
			g.add(crash, "mover", "crash")
		}
		for t := at + g.upTo(pass/2); g.profile.rough && t < min(next, at+2*pass); t += g.upTo(pass / 2) {
			d := g.upTo(pass / 2)
			g.add(t, "mover", "disconnect "+g.victim()+" "+lasting(d))
			t += d
		}
		at = next
	}
}

func (g *generator) sharers() {
	for c := range g.clients {
		for at := g.begin; at < g.end; {
			g.add(at, fmt.Sprint("sharer", c), g.sharedOperation())
			if g.oneIn(2) {
				at += g.upTo(time.Second)
			}
		}
	}
}

func (g *generator) sharedOperation() string {
	name := func() string { return fmt.Sprint(" /shared0/c", g.IntN(SharedNames)) }
	link, file := fmt.Sprint(" /shared0/h", g.IntN(SharedLinks)), fmt.Sprint(" /s", g.IntN(SharedFiles))
	switch k := g.IntN(10); {
	case g.profile.calm && g.oneIn(4):
		return "locked-append"
	case k < 4:
		return pick(g, "create"+name(), "create"+name(), "unlink"+name(), "rename"+name()+name(),
			pick(g, "link"+name()+link, "unlink"+link), "lookup"+pick(g, name(), name(), link))
	case k < 5:
		return "append"
	}
	return pick(g, "write"+file, "write"+file, "truncate"+file, fmt.Sprintf("chmod%s %o", file, g.IntN(0o777)),
		"setxattr"+file, "read"+file, "read"+file)
}
