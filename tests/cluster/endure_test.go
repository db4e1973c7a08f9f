package cluster

import (
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gofs/gofs/tests/gofsd"
	"github.com/gofs/gofs/tests/placement"
	"github.com/gofs/gofs/tests/tier"
)

var (
	endureTime  = flag.Duration("enduretime", 0, "TestEndurance goes on for so long, with large files and trees")
	endureTree  = flag.Int("enduretree", large.files, "how many files TestEndurance's large tree has")
	endureImage = flag.String("endureimage", large.image, "the size of TestEndurance's large image, up to 4g")
	endureSeed  = flag.Uint64("endureseed", 0, "TestEndurance's seed; 0: a new one")
	endureOnly  = flag.String("endureonly", "", "the only programs that TestEndurance runs, such as tree,fio")
)

// TestEndurance adds a replica set to a volume, rebalances it, and drains another set, again and again, while real
// programs work there. Meanwhile the daemon, the process that moves files, and bricks are killed. No program may
// notice. Drained bricks are empty, all data is right, and names are where GlusterFS looks for them.
//
//	GOFS_TIER=all go test ./tests/cluster -run TestEndurance -v -timeout 60m -enduretime 30m
func TestEndurance(t *testing.T) { testEndurance(t, twoArbiters, "v-replicate-") }

func TestSubtreesEndurance(t *testing.T) { testEndurance(t, together(twoArbiters), "v-replicate-") }

func TestDispersedEndurance(t *testing.T) { testEndurance(t, dispersed6, "v-disperse-") }

func testEndurance(t *testing.T, lay layout, setPrefix string) {
	tier.All(t)
	t.Parallel()
	amount := small
	lay.size = "2G"
	if *endureTime > 0 {
		lay.size, amount = "8G", large
		amount.files, amount.image = *endureTree, *endureImage
	}
	if *endureOnly != "" {
		amount.programs = strings.Split(*endureOnly, ",")
	}
	lay.heals = true
	seed := *endureSeed
	if seed == 0 {
		seed = uint64(time.Now().UnixNano())
	}
	t.Logf("seed %d", seed)
	c := start(t, lay)
	// Else little moves in the time, and what clients that were killed have left is only healed after ten minutes.
	c.Must("volume", "set", "v", "cluster.rebal-throttle", "aggressive")
	c.Must("volume", "set", "v", "cluster.heal-timeout", "5")
	w := startWorkload(c, amount, seed)
	e := &endurance{cluster: c, faults: rand.New(rand.NewPCG(seed, 1))}
	for from := time.Now(); e.drained == 0 || time.Since(from) < *endureTime; {
		e.grow(e.hurtUntilEnded)
		e.shrink(e.hurtUntilEnded)
	}
	w.stop()
	e.whole()
	c.WaitFor(time.Minute, c.unclean)
	var subs []placement.Subvolume
	for i := 0; i < len(c.bricks); i += lay.set {
		name := fmt.Sprint(setPrefix, e.drained+i/lay.set)
		subs = append(subs, placement.Subvolume{Name: name, Brick: c.bricks[i]})
	}
	if err := placement.Check(subs); err != nil {
		t.Error(err)
	}
}

// endurance changes a volume's bricks.
type endurance struct {
	*cluster
	faults  *rand.Rand
	drained int // replica sets; others keep their numbers
	killed  int // the process of the brick that was killed last
}

// grow adds a replica set, and rebalances the volume. await returns when the job has ended of which status tells.
func (e *endurance) grow(await func(status ...string)) {
	e.T.Helper()
	from := time.Now()
	for range e.layout.set {
		e.addDisk(len(e.disks), e.layout.size)
	}
	names := e.brickNames()
	e.Must(slices.Concat([]string{"volume", "add-brick", "v"}, names[len(names)-e.layout.set:], []string{"force"})...)
	e.Must("volume", "rebalance", "v", "start")
	await("volume", "rebalance", "v", "status")
	e.T.Logf("a set was added: %v", time.Since(from).Round(time.Second))
}

// shrink drains the oldest replica set, and removes it.
func (e *endurance) shrink(await func(status ...string)) {
	e.T.Helper()
	from := time.Now()
	set := e.layout.set
	remove := func(what string) []string {
		return slices.Concat([]string{"volume", "remove-brick", "v"}, e.brickNames()[:set], []string{what})
	}
	e.Must(remove("start")...)
	await(remove("status")...)
	if _, err := e.Try(remove("commit")...); err != nil {
		// A brick that was killed in the drain's last moment still has what the others have given up.
		if !strings.Contains(err.Error(), "not all bricks are healed") {
			e.T.Fatal(err)
		}
		e.T.Log("the commit waits for healing")
		e.whole()
		e.Must(remove("commit")...)
	}
	for _, b := range e.bricks[:set] {
		if n := files(e.T, b); n > 0 {
			e.T.Fatalf("the drained brick %s has %d files", b, n)
		}
	}
	e.bricks = e.bricks[set:]
	e.drained++
	e.T.Logf("a set was drained: %v", time.Since(from).Round(time.Second))
}

// hurtUntilEnded kills processes until a job has ended, of which status tells. Each kind of process is killed at least
// once.
func (e *endurance) hurtUntilEnded(status ...string) {
	e.T.Helper()
	over := func() error { return ended(e.Must(status...)) }
	kinds := []func(){
		func() {
			e.WaitFor(3*time.Minute, func() error { // it begins when clients have let the old list of bricks go
				job := over()
				if job == nil {
					return nil
				}
				if err := e.killMover(); err != nil {
					return errors.Join(err, job)
				}
				return nil
			})
		},
		func() {
			e.KillDaemon()
			e.Start()
		},
		func() { // bricks change also while this one is offline, or has not been healed
			e.whole() // a second brick of the set may not be lost before
			e.killed = e.kill(e.faults.IntN(len(e.bricks)))
		},
	}
	end := time.Now().Add(20 * time.Minute)
	for i := 0; ; i++ {
		if i < len(kinds) {
			kinds[i]()
			continue
		}
		err := gofsd.Eventually(time.Duration(e.faults.IntN(10))*time.Second, over)
		if e.T.Failed() {
			e.T.FailNow()
		} else if err == nil {
			return
		} else if time.Now().After(end) {
			e.T.Fatal(err)
		}
		kinds[e.faults.IntN(len(kinds))]()
	}
}

// whole waits until all bricks run, and none has missed anything.
func (e *endurance) whole() {
	e.T.Helper()
	e.WaitFor(time.Minute, func() error { return alive(e.killed) }) // its last writes may take seconds
	e.waitOnline()
	from := time.Now()
	// Healing is throttled while programs are at work.
	if err := gofsd.Eventually(10*time.Minute, func() error {
		out := e.Must("volume", "heal", "v", "info", "summary")
		if strings.Count(out, "Total Number of entries: 0") != len(e.bricks) {
			return fmt.Errorf("bricks are not healed:\n%s", out)
		}
		return nil
	}); err != nil {
		e.T.Fatalf("%v\n%s", err, e.Must("volume", "heal", "v", "info"))
	}
	if took := time.Since(from); took > time.Minute {
		e.T.Logf("healing took %v", took.Round(time.Second))
	}
}
