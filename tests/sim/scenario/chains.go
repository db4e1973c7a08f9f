package scenario

import (
	"fmt"
	"time"
)

// chains generates apps that cause faults between their own operations. Faults at random times hardly ever give a
// sequence such as: one brick misses a change, a second one fails before that is durable, and the program syncs.
func (g *generator) chains() {
	g.clients = 2
	g.end = g.begin + 40*time.Second
	for at := g.begin; at < g.end; at += 10 * time.Second { // the clients get delegations again in between
		g.chain(at, g.IntN(g.clients))
	}
	for client := range g.IntN(g.clients + 1) { // these crash in the middle of their work
		app, kind := fmt.Sprint("app", client), g.chainKind()
		for range 2 + g.IntN(4) {
			g.add(g.end, app, pick(g, "pause 50ms", g.pause()))
			g.add(g.end, app, g.chainOperation(kind))
		}
		g.add(g.end, app, g.pause())
		g.add(g.end, app, "die")
	}
}

// chain lets an app do similar things in a row, with up to three faults among them. The other app joins in.
func (g *generator) chain(at time.Duration, client int) {
	app, kind := fmt.Sprint("app", client), g.chainKind()
	span := pick(g, 50*g.sc.Latency, 300*time.Millisecond, 2*time.Second) // the faults overlap, or just fail to
	work := func(n int) {
		for range n {
			g.add(at, app, g.chainOperation(kind))
		}
		if g.oneIn(4) {
			g.add(at, app, "syncfs")
		}
	}
	if g.oneIn(5) { // so that the other app can overtake this one
		for brick := range g.sc.Volume.Bricks() {
			g.add(at, app, fmt.Sprint("slow-link brick", brick, " ", lasting(3*span)))
		}
	}
	work(g.IntN(5))
	for range 1 + g.IntN(3) {
		d := g.upTo(span)
		g.add(at, app, g.chainFault(lasting(d)))
		work(g.IntN(3))
		if g.oneIn(2) { // until shortly after that fault
			g.add(at, app, "pause "+lasting(d+g.upTo(g.sc.Latency<<g.IntN(10))))
			work(g.IntN(3))
		} else if g.oneIn(2) {
			g.add(at, app, g.pause())
		}
	}
	for range 1 + g.IntN(3) {
		g.add(at+g.upTo(2*span), fmt.Sprint("app", 1-client), g.chainOperation(kind))
	}
}

// pause returns a step that lets some of the requests under way arrive.
func (g *generator) pause() string { return "pause " + lasting(g.upTo(g.sc.Latency<<g.IntN(6))) }

// chainKind returns a kind for chainOperation.
func (g *generator) chainKind() int { return pick(g, 0, 1+g.IntN(8), 1+g.IntN(8), 1+g.IntN(8)) }

// chainOperation is appOperation with more syncs, and "relocate" as kind 0.
func (g *generator) chainOperation(kind int) string {
	if kind == 0 {
		return "relocate"
	}
	return g.appOperation(kind-1, 2)
}

func (g *generator) chainFault(d string) string {
	brick := fmt.Sprint("brick", g.IntN(g.sc.Volume.Bricks()), " ")
	switch k := g.IntN(6); {
	case k == 0 && g.profile.blackout:
		return "blackout " + d
	case k < 3:
		return "crash " + brick + d + option(g.profile.blackout, "power-loss") + option(g.oneIn(2), "no-heal")
	}
	return "offline " + brick + d
}
