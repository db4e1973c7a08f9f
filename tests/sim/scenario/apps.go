package scenario

import (
	"fmt"
	"time"
)

// What apps work on: images of so many blocks, and the directories /box0 and up.
const (
	Blocks = 4
	Boxes  = 3
)

// HasApps reports whether the scenario's clients run client/recovery.
func (sc Scenario) HasApps() bool { return sc.has("app") }

// apps generates their timetables. Apps work in bursts, and some of those meet an outage, since one at a random time
// would hardly ever find a request under way. Another app then does the same work.
func (g *generator) apps() {
	g.clients = 2 + g.IntN(2)
	pause := pick(g, time.Second, 8*time.Second) // clients get no delegations for what they have just contended for
	g.end += 3 * pause
	for c := range g.clients {
		for at := g.begin + g.upTo(pause); at < g.end; at += g.upTo(pause) {
			favourite := g.appOperation(at) // a second change of the same file is more often buffered
			for range 1 + g.IntN(6) {
				g.add(at, fmt.Sprint("app", c), pick(g, favourite, favourite, g.appOperation(at)))
			}
			if pause > time.Second || g.oneIn(4) {
				g.outage(at+g.upTo(g.sc.Latency<<g.IntN(7)), c)
				g.add(at+g.upTo(time.Second/2), fmt.Sprint("app", (c+1)%g.clients), favourite)
			}
		}
	}
}

func (g *generator) appOperation(at time.Duration) string {
	fsync := option(g.oneIn(4), "fsync")
	box := func() string { return fmt.Sprint("box", g.IntN(Boxes)) }
	return pick(g,
		"append"+option(g.oneIn(2), "identical")+fsync,
		fmt.Sprint("write ", g.IntN(Blocks), option(g.oneIn(2), "shared"), fsync),
		pick(g, "save", "save", "remove"),
		pick(g, "syncfs", fmt.Sprint("archive day", int(at.Seconds()))),
		"draw "+lasting(g.upTo(pick(g, time.Millisecond, time.Second/2)))+option(g.oneIn(2), "flock")+fsync,
		"move "+box()+option(!g.oneIn(3), "into="+box()))
}

// outage takes all bricks away from a client, or from everybody.
func (g *generator) outage(at time.Duration, client int) {
	if d := lasting(g.upTo(time.Second)); g.oneIn(4) {
		g.add(at, "pool", "crash "+d+option(g.profile.blackout, "power-loss"))
	} else {
		g.add(at, fmt.Sprint("client", client), "cut "+d+option(g.oneIn(2), "lossy"))
	}
}
