package cluster

import (
	"flag"
	"math/rand"
	"testing"
	"time"
)

var burstsAll = flag.Bool("burstsall", false, "TestDisturbedBursts also has each disturbance alone, on more volumes")

// A disturbance is what happens to a volume while programs work there.
type disturbance struct {
	layout  layout
	moves   bool // a replica set is added, and the oldest is drained
	kills   bool // one brick after the other is killed, and healed
	options bool // options are set, so that mounts change their graphs
}

// TestDisturbedBursts is TestBursts while things happen to the volume that programs must not notice. In the end healing
// is over and the copies are equal. Drained bricks are empty. It has half as many programs: a rebalance waits for each.
//
//	go test ./tests/cluster -run TestDisturbedBursts -v -burstsall -seed 0 -burststime 1m
func TestDisturbedBursts(t *testing.T) {
	t.Parallel()
	all := map[string]disturbance{"everything": {arbiter, true, true, true}}
	if *burstsAll {
		all["one set grows"] = disturbance{layout: arbiter, moves: true}
		all["two sets grow"] = disturbance{layout: twoArbiters, moves: true}
		all["subtrees grow"] = disturbance{layout: together(twoArbiters), moves: true}
		all["no copies"] = disturbance{layout: plain3, moves: true}
		all["dispersed"] = disturbance{dispersed3, true, true, true}
		all["kills"] = disturbance{layout: arbiter, kills: true}
		all["options"] = disturbance{layout: twoArbiters, options: true}
	}
	for name, d := range all {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d.layout.heals, d.layout.size = true, "2G"
			e := &endurance{cluster: start(t, d.layout)}
			e.Must("volume", "set", "v", "cluster.rebal-throttle", "aggressive")
			if d.kills { // else what a brick misses while it is healed waits for ten minutes
				e.Must("volume", "set", "v", "cluster.heal-timeout", "5")
			}
			takeTurns(e.cluster, *burstsWorkers/2, d, func(r *rand.Rand) { d.round(e, r) })
			if d.kills {
				e.whole()
			}
			e.WaitFor(time.Minute, e.unclean)
		})
	}
}

// round disturbs the volume once in each way.
func (d disturbance) round(e *endurance, r *rand.Rand) {
	disturb := func() {
		if d.kills {
			e.whole() // a second brick of the set may not be lost before
		}
		time.Sleep(time.Duration(r.Intn(1000)) * time.Millisecond)
		if d.kills {
			e.killed = e.kill(r.Intn(len(e.bricks)))
		}
		if d.options {
			option, value := pick(r, "performance.write-behind", "performance.stat-prefetch",
				"cluster.lookup-optimize", "cluster.choose-local"), pick(r, "on", "on", "off")
			e.Must("volume", "set", "v", option, value)
		}
	}
	if !d.moves {
		disturb()
		return
	}
	await := func(status ...string) {
		disturb()
		e.WaitFor(5*time.Minute, func() error {
			time.Sleep(200 * time.Millisecond)
			return ended(e.Must(status...))
		})
	}
	e.grow(await)
	e.shrink(await)
}
