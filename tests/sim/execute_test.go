package sim

import (
	"cmp"
	"fmt"
	"maps"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/afr/heal"
	"github.com/gofs/gofs/internal/assert"
	"github.com/gofs/gofs/tests/sim/scenario"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A verdict is the outcome of executing a scenario.
type verdict struct {
	Violation   string   // the first check that failed; "" if the run passed
	Fingerprint uint64   // a checksum of all requests to bricks and their times
	Reached     []string // see assert.Reached
	Trace       []string // left out if the run passed, unless it was asked for
}

// A detail says how much the trace of a run shows. It has no influence on the run's course.
type detail struct {
	Verbose  bool // the logs of clients and healers, and the replicas before they are healed
	Requests bool // every request to a brick
}

// requestedDetail returns the detail that the command line asks for.
func requestedDetail() detail { return detail{testing.Verbose(), *requestsFlag} }

// execute runs a scenario. Only workers call it, because a panic or a hang ends the process.
func execute(t *testing.T, sc scenario.Scenario, d detail) verdict {
	var s *sim
	collectGarbage()
	cryptotest.SetGlobalRandom(t, sc.Seed) // for the GFIDs that translators create
	synctest.Test(t, func(t *testing.T) {
		alignScheduler()
		s = simFor(t, sc)
		if s.detail, s.inWorker = d, true; sc.Witness {
			defer s.stopPool()
		}
		watchdog := time.AfterFunc(24*time.Hour, func() {
			fmt.Println(strings.Join(formatTrace(s.trace), "\n"))
			debug.SetTraceback("all")
			panic("the run is stuck")
		})
		defer watchdog.Stop()
		if sc.Workload == scenario.Sequential {
			s.runSequential(sc.Steps)
		} else {
			s.runConcurrent(sc)
		}
	})
	s.record.check(func(register string, history []string) { // outside the bubble, since it has a real timeout
		s.violation = cmp.Or(s.violation, "what clients saw of "+register+" fits no order of its changes")
		s.trace = append(s.trace, event{say: says("history of %s:\n%s", register, strings.Join(history, "\n"))})
	})
	v := verdict{Violation: s.violation, Fingerprint: s.fingerprint.Load(), Reached: assert.TakeReached()}
	if v.Violation != "" || d != (detail{}) {
		v.Trace = formatTrace(s.trace)
	}
	return v
}

// simFor creates the bricks of a scenario.
func simFor(t *testing.T, sc scenario.Scenario) *sim {
	v := sc.Volume
	s := newSim(t, config{name: v.String(), bricks: v.Bricks(), sets: v.Sets, arbiter: v.Arbiter,
		redundancy: v.Redundancy})
	s.seed, s.latency, s.small = int64(sc.Seed), sc.Latency, sc.SmallBrick
	s.farArbiter, s.subtrees = sc.FarArbiter, sc.Subtrees
	s.widenNames, s.widenSize = sc.WidenNames, sc.WidenSize
	s.keeps = sc.Cache != scenario.CacheNone
	s.buffered = sc.Cache == scenario.CacheWriteBack
	if s.small {
		s.bricks[0] = newBrick(t, false, xlator.Options{"size": "12KB"})
	}
	if sc.Witness {
		s.startPool()
	}
	if v.Replicas > 1 {
		s.connectConfirmers()
	}
	return s
}

// expectFaults tells the checks which errors the steps can explain. The fewer faults, the stricter the checks.
func (s *sim) expectFaults(steps []scenario.Step) {
	victims, crashes := map[scenario.Word]bool{}, map[int]bool{}
	clientFails, allCrash := false, false
	for _, st := range steps {
		st, _ = st.Fault()
		actor := st.Actor.Kind()
		s.conf.moves = s.conf.moves || actor == "mover"
		s.errors = s.errors || st.Verb == "disk-full" || st.Verb == "disk-error"
		clientFails = clientFails || actor == "client" || actor == "pool"
		allCrash = allCrash || actor == "pool"
		if actor == "brick" {
			victims[st.Actor] = true
			crashes[st.Actor.Number()] = crashes[st.Actor.Number()] || st.Verb == "crash" || st.Verb == "die"
			s.minority = s.minority || st.Verb == "die"
		} else if st.Verb == "disconnect" || st.Verb == "slow-link" {
			victims[st.Args[0]] = true
		}
	}
	s.calm = len(victims) == 0 && !clientFails
	s.spared = s.quorum() && len(victims) <= 1
	for i, b := range s.bricks {
		b.fsJournal.steady = s.conf.distributed() && !crashes[i] && !allCrash // keeping an fsJournal is expensive
	}
}

// runConcurrent lets all actors follow their timetables, waits for the faults to end, and checks the volume.
func (s *sim) runConcurrent(sc scenario.Scenario) {
	s.expectFaults(sc.Steps)
	n := &nemesis{s: s}
	if s.sharded = sc.Sharded(); s.sharded {
		s.prepareWriters(sc.Clients())
	} else if sc.HasApps() {
		s.prepareApps(sc, n)
	} else {
		s.prepare(sc.Clients())
	}
	timetables := map[scenario.Word][]scenario.Step{}
	for _, st := range sc.Steps {
		timetables[st.Actor] = append(timetables[st.Actor], st)
	}
	var healers []*heal.Healer
	for set := 0; set < s.conf.sets && s.conf.replicas() > 1; set++ {
		healers = append(healers, s.healerOf(set, 949))
	}
	var actors sync.WaitGroup
	end := time.Duration(0)
	if len(sc.Steps) > 0 {
		end = sc.Steps[len(sc.Steps)-1].At
	}
	for _, actor := range slices.Sorted(maps.Keys(timetables)) {
		steps, i := timetables[actor], actor.Number()
		follow := func(perform func(scenario.Step)) {
			for _, st := range steps {
				if s.waitUntil(st.At, actor); !s.hasFailed() {
					perform(st)
				}
			}
			s.waitUntil(end, actor) // programs keep their files open until then
		}
		switch actor.Kind() {
		case "owner":
			actors.Go(func() { follow(s.owners[i].perform); s.owners[i].closeAll() })
		case "sharer":
			actors.Go(func() { follow(s.sharers[i].perform); s.sharers[i].closeAll() })
		case "writer":
			actors.Go(func() { follow(s.writers[i].perform); s.writers[i].closeAll() })
		case "app":
			actors.Go(func() { follow(s.apps[i].perform) })
		case "healer":
			actors.Go(func() { follow(func(scenario.Step) { s.healPending(healers[i]) }) })
		default:
			actors.Go(func() { follow(n.start) })
		}
	}
	actors.Wait()
	n.finish()
	s.finish()
}

// waitUntil sleeps until a time in the scenario. It adds a few nanoseconds, so that the actor does not wake at the same
// instant as a timer that was started by another step: the runtime would choose their order at random.
func (s *sim) waitUntil(at time.Duration, actor scenario.Word) {
	time.Sleep(at + time.Duration(hashOf(at, actor)%1000) - time.Since(s.start))
}

// prepare connects the clients and creates what their programs share.
func (s *sim) prepare(clients int) {
	for id := range clients {
		c := s.connect(id)
		s.clients = append(s.clients, c)
		for range 2 {
			o := &owner{s: s, c: c, id: len(s.owners), files: map[scenario.Word]*openFile{}}
			o.names.m = map[place]*history[fop.GFID]{}
			s.owners = append(s.owners, o)
		}
		s.sharers = append(s.sharers, &sharer{owner: &owner{s: s, c: c, id: 100 + id}})
		time.Sleep(time.Duration(s.randomFor("mount", id).Int64N(int64(time.Millisecond))))
	}
	s.waitUntil(time.Second, "") // the same time for any number of clients
	rng := s.randomFor("shared")
	s.shared = []fop.GFID{fop.RootGFID}
	for i := range 2 {
		g := gfid(rng)
		if _, err := s.clients[0].Mkdir(ctx, &fop.MkdirReq{Req: req(), Parent: fop.RootGFID,
			Name: fmt.Sprint("shared", i), GFID: g, Mode: 0o755}); err != nil {
			s.t.Fatal(err)
		}
		s.shared = append(s.shared, g)
	}
	s.share(rng)
	s.lockFile()
}
