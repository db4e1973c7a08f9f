package sim

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gofs/gofs/tests/sim/scenario"
)

var (
	scenarioFlag = flag.String("scenario", "", "the file for TestReplay, TestShrink and TestReach")
	failuresFlag = flag.String("failures", "bin/sim-failures", "the directory in which failing scenarios are saved")
	shrinkFlag   = flag.Duration("shrink", time.Minute, "how long to shrink a failing scenario at most")
)

// TestReplication runs a few fixed seeds of each concurrent profile, on each of its kinds of volume.
func TestReplication(t *testing.T) { runProfiles(t, scenario.Concurrent, byTier(0, 2, 4)) }

// TestDenseFaults does the same for the sequential profiles, whose runs are much shorter.
func TestDenseFaults(t *testing.T) { runProfiles(t, scenario.Sequential, byTier(0, 40, 80)) }

// runProfiles runs so many seeds for each kind of volume, and at least one for each profile.
func runProfiles(t *testing.T, workload string, perKind int) {
	w := newWorker(t)
	for _, p := range scenario.Profiles() {
		if p.Workload != workload {
			continue
		}
		passed := t.Run(p.Name, func(t *testing.T) {
			for _, seed := range seeds(max(perKind*p.Kinds(), 1)) {
				if _, report := w.try(p, seed); report != "" {
					t.Fatal(report)
				}
			}
		})
		if !passed {
			return // shrinking a failure of every profile would take too long
		}
	}
}

// TestScenarios runs the saved scenarios. Each also runs with a few other seeds, which give it other GFIDs and
// latencies: after a change to the protocol, it may take another timing to reach the same situation. One of the runs
// has to reach the scenario's rule.
func TestScenarios(t *testing.T) {
	w := newWorker(t)
	eachFile(t, "scenarios", func(t *testing.T, file string, sc scenario.Scenario) {
		var reached []string
		for _, sc.Seed = range append([]uint64{sc.Seed}, seeds(byTier(0, 5, 15))...) {
			v := w.run(sc, detail{})
			if v.Violation != "" {
				t.Fatalf("%s\n%s -seed %d", v.summary(), replayCommand(file), sc.Seed)
			}
			reached = append(reached, v.Reached...)
		}
		if slices.Sort(reached); !slices.Contains(reached, sc.Reaches) {
			skipIfRace(t)
			t.Errorf("it is to reach the rule %q, but reaches only %v\nto find another way there: "+
				"go test ./tests/sim -run TestReach -scenario %s", sc.Reaches, slices.Compact(reached), file)
		}
	})
}

// eachFile runs a subtest for each scenario in a directory of testdata.
func eachFile(t *testing.T, dir string, run func(t *testing.T, file string, sc scenario.Scenario)) {
	dir = filepath.Join("tests/sim/testdata", dir)
	entries, err := os.ReadDir(fromRoot(dir))
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		file := filepath.Join(dir, e.Name())
		t.Run(strings.TrimSuffix(e.Name(), ".txt"), func(t *testing.T) { run(t, file, load(t, file)) })
	}
}

// TestReplay runs the file that -scenario names. With -v it shows the whole trace.
func TestReplay(t *testing.T) {
	v := newWorker(t).run(requestedScenario(t), requestedDetail())
	if testing.Verbose() {
		t.Logf("fingerprint %016x\n%s", v.Fingerprint, strings.Join(v.Trace, "\n"))
		v.Trace = nil
	}
	if v.Violation != "" {
		t.Fatal(v.summary())
	}
}

// TestShrink shrinks the file that -scenario names, for example one for which the time limit was too short.
func TestShrink(t *testing.T) {
	w, sc := newWorker(t), requestedScenario(t)
	v := w.run(sc, detail{})
	if v.Violation == "" {
		t.Fatal("the scenario passes, so there is nothing to shrink")
	}
	name := strings.TrimSuffix(filepath.Base(*scenarioFlag), ".txt") + "-shrunk"
	t.Fatal(w.shrinkAndSave(filepath.Join(*failuresFlag, name), sc, v))
}

// TestReach rewrites the file that -scenario names, so that it reaches its rule again. It tries other seeds for the
// same steps in turn with fresh scenarios, for as long as -shrink says, and shrinks the first that gets there.
func TestReach(t *testing.T) {
	w, old := newWorker(t), requestedScenario(t)
	reaches := func(sc scenario.Scenario) bool { return slices.Contains(w.run(sc, detail{}).Reached, old.Reaches) }
	profiles, sc := scenario.Profiles(), old
	for n, end := uint64(0), time.Now().Add(*shrinkFlag); !reaches(sc); n++ {
		if time.Now().After(end) {
			t.Fatalf("none of %d scenarios reaches %q", n, old.Reaches)
		}
		sc = old
		if sc.Seed = n; n%20 == 19 { // these take much longer
			sc = profiles[n/20%uint64(len(profiles))].Generate(n)
		}
	}
	limit, cancel := context.WithTimeout(ctx, *shrinkFlag)
	defer cancel()
	if len(sc.Steps) > len(old.Steps) {
		sc = scenario.Shrink(limit, sc, reaches)
	}
	sc.Comment, sc.Reaches = old.Comment, old.Reaches
	if err := os.WriteFile(fromRoot(*scenarioFlag), []byte(sc.String()), 0o644); err != nil {
		t.Fatal(err)
	}
}

func requestedScenario(t *testing.T) scenario.Scenario {
	if *scenarioFlag == "" {
		t.Skip("needs -scenario FILE")
	}
	sc := load(t, *scenarioFlag)
	if *seedFlag >= 0 {
		sc.Seed = uint64(*seedFlag)
	}
	return sc
}

// fromRoot resolves a path relative to the top of the repository, where the printed commands are run.
func fromRoot(path string) string {
	if filepath.IsAbs(path) {
		return path
	}
	return filepath.Join("../..", path)
}

func load(t *testing.T, file string) scenario.Scenario {
	t.Helper()
	text, err := os.ReadFile(fromRoot(file))
	if err != nil {
		t.Fatal(err)
	}
	return parse(t, string(text))
}

func parse(t *testing.T, text string) scenario.Scenario {
	t.Helper()
	sc, err := scenario.Parse(text)
	if err != nil {
		t.Fatal(err)
	}
	return sc
}

func save(file string, sc scenario.Scenario, v verdict) error {
	if err := os.MkdirAll(filepath.Dir(fromRoot(file)), 0o755); err != nil {
		return err
	}
	sc.Comment = strings.Split("Fails with: "+v.Violation, "\n")
	return os.WriteFile(fromRoot(file), []byte(sc.String()), 0o644)
}

func replayCommand(file string) string {
	return "replay: go test ./tests/sim -run 'TestReplay$' -scenario " + file
}

// try runs one seed of a profile. It returns the rules that the run has reached, and a report if it fails.
func (w *worker) try(p scenario.Profile, seed uint64) (reached []string, report string) {
	sc := p.Generate(seed)
	v := w.run(sc, detail{})
	if v.Violation == "" {
		return v.Reached, ""
	}
	return v.Reached, w.shrinkAndSave(filepath.Join(*failuresFlag, fmt.Sprint(p.Name, "-", seed)), sc, v)
}

// shrinkAndSave saves a failing scenario as base.full.txt and its shrunk form as base.txt. The report that it returns
// includes the scenario, because the log may be all that is left of a CI run.
func (w *worker) shrinkAndSave(base string, sc scenario.Scenario, v verdict) (report string) {
	err := save(base+".full.txt", sc, v)
	limit, cancel := context.WithTimeout(ctx, *shrinkFlag)
	defer cancel()
	small := scenario.Shrink(limit, sc, func(candidate scenario.Scenario) bool {
		got := w.run(candidate, detail{})
		if got.Violation == "" || got.symptom() != v.symptom() {
			return false
		}
		v = got
		return true
	})
	report = fmt.Sprintf("shrunk from %d steps to %d:\n%v\n%s\n", len(sc.Steps), len(small.Steps), small, v.summary())
	if err = errors.Join(err, save(base+".txt", small, v)); err != nil {
		return report + "cannot save the scenario: " + err.Error()
	}
	return report + replayCommand(base+".txt")
}

// symptom is the violation without its names and values. Shrinking preserves it, so as not to drift to another bug.
func (v verdict) symptom() string {
	values := regexp.MustCompile(`"(\\.|[^"\\])*"|\[.*\]|\{.*\}|\S*\d\S*`)
	return strings.Join(strings.Fields(values.ReplaceAllString(v.Violation, "")), " ")
}

// summary shows the events that led up to the violation.
func (v verdict) summary() string {
	const shown = 40
	trace := v.Trace
	if i := slices.IndexFunc(trace, func(line string) bool { return strings.Contains(line, " VIOLATION ") }); i > 0 {
		trace = trace[:i]
	}
	return fmt.Sprintf("%s\nVIOLATION %s\nfingerprint %016x", strings.Join(trace[max(len(trace)-shown, 0):], "\n"),
		v.Violation, v.Fingerprint)
}

// A failure goes all the way: it is shrunk and saved, and the file gives the same run in another process. Two replicas
// that each accept a write alone are in split-brain by design, so this scenario fails without any bug.
func TestFailureIsSavedAndReplays(t *testing.T) {
	skipIfRace(t)
	sc := parse(t, `volume 1x2
		2 owner0 create /o0.f0 as=fd1
		3 owner1 mkdir /o1.dir0
		10 brick0 offline 5s
		11 owner0 write fd1 0
		12 sharer0 read /s0
		20 brick1 offline 5s
		21 owner0 write fd1 20`)
	w, base := newWorker(t), filepath.Join(t.TempDir(), "split-brain")
	first := w.run(sc, detail{})
	report := w.shrinkAndSave(base, sc, first)
	small := load(t, base+".txt")
	replayed := newWorker(t).run(small, detail{Verbose: true})
	if first.Violation == "" || replayed.symptom() != first.symptom() || len(small.Steps) >= len(sc.Steps) ||
		!strings.HasSuffix(report, fmt.Sprintf("%016x\n%s", replayed.Fingerprint, replayCommand(base+".txt"))) {
		t.Errorf("the report:\n%s\nthe replay:\n%s", report, replayed.summary())
	}
}

// Two runs of a scenario give one trace: the same requests at the same nanoseconds, and the same results. One run is in
// a worker that has run others before, as in a search, and one is in a new process, as in a replay.
func TestTwoRunsGiveOneTrace(t *testing.T) {
	skipIfShort(t)
	skipIfRace(t)
	used, firstReason := newWorker(t), regexp.MustCompile(`(outcome=\{[^[]*\[.*\] )[^]}]*\}`)
	for i, p := range scenario.Profiles() {
		t.Run(p.Name, func(t *testing.T) {
			eachSeed(t, byTier(1, 1, 2), func(t *testing.T, seed uint64) {
				sc, d := p.Generate(seed+uint64(i)), detail{Verbose: true} // another kind of volume for each profile
				a, b := used.run(sc, d), newWorker(t).run(sc, d)
				// Events of one instant may be logged in either order, for example when two timers expire together.
				// That also decides which of the names that are healed side by side gives the outcome its reason.
				for _, trace := range [][]string{a.Trace, b.Trace} {
					for k := range trace {
						trace[k] = firstReason.ReplaceAllString(trace[k], "$1")
					}
					slices.Sort(trace)
				}
				for k := range min(len(a.Trace), len(b.Trace)) {
					if a.Trace[k] != b.Trace[k] {
						t.Fatalf("the traces differ:\n%s\n%s", a.Trace[k], b.Trace[k])
					}
				}
				if a.Fingerprint != b.Fingerprint || len(a.Trace) != len(b.Trace) {
					t.Errorf("one run has %d events and fingerprint %x, the other %d and %x",
						len(a.Trace), a.Fingerprint, len(b.Trace), b.Fingerprint)
				}
			})
		})
	}
}
