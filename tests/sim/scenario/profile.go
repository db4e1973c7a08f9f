package scenario

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/cespare/xxhash/v2"
)

// A Profile is a named recipe for scenarios.
type Profile struct {
	Name     string
	Workload string

	kinds []kind // consecutive seeds take these in turn

	// For concurrent workloads.
	caches   []string // one is chosen for each scenario
	calm     bool     // no faults, except that movers crash
	crashes  bool     // bricks of distributed volumes crash too, which is expensive to simulate
	rough    bool     // faults are shorter and more frequent, and movers lose their connections
	sharded  bool     // writers use sharded files, instead of owners and sharers
	apps     bool     // apps run above client/recovery, instead of owners and sharers, and there are outages
	outages  bool     // those are the only faults
	chains   bool     // instead, faults come between an app's operations, several in a row
	minority bool     // instead, one brick dies for longer than a program may wait
	blackout bool     // when all bricks crash, they lose power
	forgets  bool     // one disk loses shards, and leaves no mark
	witness  bool     // sets of two have the pool as their witness, and both bricks of one may fail
	subtrees bool     // directories are sole at first, owners nest them, and they soon widen
	moreFops bool     // failing disks affect more kinds of requests

	// For sequential workloads.
	heals   bool // a healer visits one inode after each operation
	noBlame bool // operations are also interrupted with all bricks online, as when a client crashes
}

// A kind is a volume, and whether movers rebalance it during the run.
type kind struct {
	Volume
	rebalanced bool
}

// Profiles returns all profiles. The fields of Profile say what is special about each.
func Profiles() []Profile {
	distributed := func(sets int) []kind {
		return []kind{{Volume{sets, 3, false, 0}, false}, {Volume{sets, 2, false, 0}, true},
			{Volume{sets, 3, true, 0}, true},
			{Volume{sets, 3, false, 0}, true}}
	}
	quorum := []kind{{Volume{1, 3, false, 0}, false}, {Volume{1, 3, true, 0}, false}}
	replicated := slices.Concat(quorum, []kind{{Volume{1, 2, false, 0}, false}}, distributed(2))
	all := slices.Concat(replicated, []kind{{Volume{3, 1, false, 0}, false}, {Volume{3, 1, false, 0}, true}})
	dispersed := []kind{{Volume{1, 3, false, 1}, false}, {Volume{1, 6, false, 2}, false},
		{Volume{2, 3, false, 1}, true}}
	promising := slices.DeleteFunc(slices.Concat(replicated, dispersed), func(k kind) bool { return k.Replicas == 2 })
	oneSet := slices.Concat(quorum, dispersed[:1])
	pairs := []kind{{Volume{1, 2, false, 0}, false}, {Volume{2, 2, false, 0}, true}}
	several := slices.Concat(distributed(2), distributed(3)[2:], all[len(replicated):], dispersed[2:])
	writeBack := []string{CacheWriteBack}
	mixed := []string{CacheNone, CacheRead, CacheWriteBack, CacheWriteBack}
	return []Profile{
		{Name: "default", Workload: Concurrent, kinds: all, caches: writeBack},
		{Name: "write-through", Workload: Concurrent, kinds: all, caches: []string{CacheNone, CacheRead}},
		{Name: "calm", Workload: Concurrent, kinds: all, caches: mixed, calm: true},
		{Name: "crashes", Workload: Concurrent, kinds: distributed(2), caches: mixed, crashes: true},
		{Name: "rough", Workload: Concurrent, kinds: all, caches: mixed, rough: true},
		{Name: "wide", Workload: Concurrent, kinds: distributed(3), caches: mixed, rough: true},
		{Name: "brittle", Workload: Concurrent, kinds: all, caches: mixed, rough: true, moreFops: true},
		{Name: "moving", Workload: Concurrent, caches: mixed, rough: true,
			kinds: slices.DeleteFunc(slices.Clone(all), func(k kind) bool { return !k.rebalanced })},
		{Name: "dispersed", Workload: Concurrent, kinds: dispersed, caches: mixed, crashes: true},
		{Name: "dispersed-rough", Workload: Concurrent, kinds: dispersed, caches: mixed, rough: true},
		{Name: "sharded", Workload: Concurrent, kinds: distributed(2), caches: mixed, sharded: true, rough: true,
			crashes: true},
		{Name: "sharded-calm", Workload: Concurrent, caches: mixed, sharded: true, calm: true,
			kinds: slices.DeleteFunc(slices.Clone(all), func(k kind) bool { return k.Sets == 1 })},
		{Name: "sharded-lost", Workload: Concurrent, kinds: distributed(2)[:1], caches: mixed, sharded: true,
			calm: true, forgets: true},
		{Name: "sharded-dispersed", Workload: Concurrent, caches: mixed, sharded: true, rough: true,
			kinds: []kind{{Volume{2, 3, false, 1}, false}, {Volume{2, 3, false, 1}, true}}},
		{Name: "promises", Workload: Concurrent, kinds: promising, caches: mixed, apps: true, crashes: true},
		{Name: "promises-cuts", Workload: Concurrent, kinds: promising, caches: writeBack, apps: true, outages: true},
		{Name: "promises-power", Workload: Concurrent, kinds: promising, caches: writeBack, apps: true, outages: true,
			blackout: true},
		{Name: "chains", Workload: Concurrent, kinds: oneSet, caches: mixed, apps: true, chains: true},
		{Name: "chains-power", Workload: Concurrent, kinds: oneSet, caches: mixed, apps: true, chains: true,
			blackout: true},
		{Name: "pairs", Workload: Concurrent, kinds: pairs, caches: mixed, witness: true, crashes: true},
		{Name: "pairs-rough", Workload: Concurrent, kinds: pairs, caches: mixed, witness: true, rough: true},
		{Name: "pairs-promises", Workload: Concurrent, kinds: pairs, caches: mixed, witness: true, apps: true,
			crashes: true},
		{Name: "pairs-power", Workload: Concurrent, kinds: pairs, caches: writeBack, witness: true, apps: true,
			outages: true, blackout: true},
		{Name: "minority", Workload: Concurrent, kinds: promising, caches: mixed, apps: true, minority: true},
		{Name: "pairs-minority", Workload: Concurrent, caches: mixed, witness: true, apps: true, minority: true,
			kinds: []kind{{Volume{1, 2, false, 0}, false}, {Volume{3, 2, false, 0}, false}, pairs[1]}},
		{Name: "subtrees", Workload: Concurrent, kinds: slices.Concat(distributed(2), dispersed[2:]), caches: mixed,
			subtrees: true, crashes: true},
		{Name: "subtrees-calm", Workload: Concurrent, kinds: several, caches: mixed, subtrees: true, calm: true},
		{Name: "subtrees-rough", Workload: Concurrent, kinds: several, caches: mixed, subtrees: true, rough: true},
		{Name: "subtrees-pairs", Workload: Concurrent, kinds: pairs[1:], caches: mixed, subtrees: true, witness: true,
			rough: true},
		{Name: "subtrees-power", Workload: Concurrent, caches: writeBack, subtrees: true, apps: true, outages: true,
			blackout: true,
			kinds:    slices.DeleteFunc(slices.Clone(promising), func(k kind) bool { return k.Sets == 1 })},
		{Name: "dense", Workload: Sequential, kinds: quorum},
		{Name: "dense-healer", Workload: Sequential, kinds: quorum, heals: true},
		{Name: "dense-no-blame", Workload: Sequential, kinds: quorum, heals: true, noBlame: true},
	}
}

// Kinds returns how many consecutive seeds it takes to cover every kind of volume in the profile.
func (p Profile) Kinds() int { return len(p.kinds) }

// Generate returns the profile's scenario for a seed.
func (p Profile) Generate(seed uint64) Scenario {
	k := p.kinds[seed%uint64(len(p.kinds))]
	g := &generator{Rand: rand.New(rand.NewPCG(seed, xxhash.Sum64String(p.Name))), profile: p,
		sc: Scenario{Workload: p.Workload, Volume: k.Volume, Seed: seed, Latency: 20 * time.Microsecond,
			Cache: CacheNone, Witness: p.witness, Subtrees: p.subtrees}}
	g.sc.FarArbiter = k.Arbiter && seed/uint64(len(p.kinds))%2 == 1
	if p.Workload == Sequential {
		g.sequential()
	} else {
		g.concurrent(k.rebalanced)
	}
	if p.subtrees && !g.oneIn(4) { // in the others, directories stay sole for long enough to meet many faults
		g.sc.WidenNames, g.sc.WidenSize = pick(g, 1, 2, 2, 3, 6), pick(g, 0, 16, 48)
	}
	return g.sc
}

// A generator builds one scenario.
type generator struct {
	*rand.Rand
	profile Profile
	sc      Scenario

	begin, end time.Duration // of a concurrent workload
	clients    int
	victims    []int // the bricks that faults may affect
}

// add appends a step, given as its text from the verb on.
func (g *generator) add(at time.Duration, actor, text string) {
	words := strings.Fields(text)
	s := Step{At: at.Truncate(time.Microsecond), Actor: Word(actor), Verb: words[0]}
	if err := g.sc.parseArguments(&s, strings.Fields(verbs[s.Actor.Kind()][s.Verb]), words[1:]); err != nil {
		panic(fmt.Sprintf("generated the invalid step %q: %v", text, err))
	}
	g.sc.Steps = append(g.sc.Steps, s)
}

func (g *generator) oneIn(n int) bool { return g.IntN(n) == 0 }

// option returns the text of an option if it is on.
func option(on bool, text string) string {
	if !on {
		return ""
	}
	return " " + text
}

// pick returns a random element, or the zero value if there is none.
func pick[T any](g *generator, from ...T) (chosen T) {
	if len(from) > 0 {
		chosen = from[g.IntN(len(from))]
	}
	return chosen
}
