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

// apps generates their timetables.
func (g *generator) apps() {
	g.clients = 2 + g.IntN(2)
	pause := pick(g, time.Second, 8*time.Second) // clients get no delegations for what they have just contended for
	g.end += 3 * pause
	for c := range g.clients {
		for at := g.begin + g.upTo(pause); at < g.end; at += g.upTo(pause) {
			if g.oneIn(8) {
				g.contest(at, c)
			} else {
				g.burst(at, c, pause > time.Second || g.oneIn(4))
			}
		}
	}
}

// burst lets an app do similar things in a row, of which write-back buffers the later ones. An outage at a random time
// would hardly ever meet those, so it is part of the burst. Another app then does the same work.
func (g *generator) burst(at time.Duration, client int, outage bool) {
	app, kind, last := fmt.Sprint("app", client), g.IntN(8), ""
	d := lasting(g.upTo(time.Second))
	for range 1 + g.IntN(4) {
		last = g.appOperation(kind, 6)
		g.add(at, app, last)
	}
	switch {
	case !outage || g.profile.minority:
	case g.oneIn(4):
		g.add(at+g.upTo(g.sc.Latency<<g.IntN(7)), "pool", "crash "+d+option(g.profile.blackout, "power-loss"))
	case g.oneIn(4):
		g.add(at+g.upTo(g.sc.Latency<<g.IntN(12)), fmt.Sprint("client", client), "cut "+d)
	default:
		g.add(at, app, "cut "+d+option(g.oneIn(2), "lossy"))
	}
	for range g.IntN(3) {
		g.add(at, app, pick(g, g.appOperation(kind, 6), g.appOperation(kind, 6), "syncfs"))
	}
	if outage {
		g.add(at+g.upTo(pick(g, 10*g.sc.Latency, time.Second/2)), fmt.Sprint("app", (client+1)%g.clients), last)
	}
}

// contest lets two apps take the same jobs, while an outage interrupts the first.
func (g *generator) contest(at time.Duration, client int) {
	d, later := lasting(g.upTo(time.Second)), at+g.upTo(pick(g, 50*g.sc.Latency, time.Second/2))
	for k := range time.Duration(1 + g.IntN(3)) {
		take := fmt.Sprint("take job", len(g.sc.Steps))
		g.add(at, fmt.Sprint("app", client), take+option(g.oneIn(2), "unlink"))
		g.add(later+k*time.Microsecond, fmt.Sprint("app", (client+1)%g.clients), take+option(g.oneIn(2), "unlink"))
	}
	switch at += g.upTo(g.sc.Latency << (3 + g.IntN(4))); {
	case g.profile.minority:
	case g.oneIn(4):
		g.add(at, "pool", "crash "+d+option(g.profile.blackout, "power-loss"))
	default:
		g.add(at, fmt.Sprint("client", client), "cut "+d+option(g.oneIn(2), "lossy"))
	}
}

// death lets one brick die in the middle of some app's operation, and stay away until all have finished. A client may
// crash too. A mover would connect to a brick that is merely silent.
func (g *generator) death(rebalanced bool) {
	at := pick(g, g.sc.Steps...).At + g.upTo(g.sc.Latency<<g.IntN(9))
	g.add(at, g.victim(), "die 90s"+option(!rebalanced && g.oneIn(2), "silently"))
	if g.oneIn(2) {
		g.add(at+g.upTo(pick(g, 100*g.sc.Latency, 5*time.Second)), fmt.Sprint("client", g.IntN(g.clients)), "crash")
	}
}

// appOperation returns an operation of one of eight kinds. One write in syncOdds is synced.
func (g *generator) appOperation(kind, syncOdds int) string {
	fsync := option(g.oneIn(syncOdds), "fsync")
	box := func() string { return fmt.Sprint("box", g.IntN(Boxes)) }
	return []string{
		"append" + fsync,
		"append identical" + fsync,
		fmt.Sprint("write ", g.IntN(Blocks), fsync),
		fmt.Sprint("write ", g.IntN(Blocks), " shared", fsync),
		pick(g, "save", "save", "remove"),
		fmt.Sprint("archive day", len(g.sc.Steps)) + option(g.oneIn(2), "link"),
		"draw " + lasting(g.upTo(pick(g, time.Millisecond, time.Second/2))) + option(g.oneIn(2), "flock") + fsync,
		"move " + box() + option(!g.oneIn(3), "into="+box()),
	}[kind]
}
