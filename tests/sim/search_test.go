package sim

import (
	"cmp"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/gofs/gofs/tests/sim/scenario"
)

var (
	timeFlag    = flag.Duration("time", 0, "how long TestSearch runs fresh seeds")
	profileFlag = flag.String("profile", "", "the profiles for TestSearch, separated by commas (default: all)")
	matchFlag   = flag.String("match", "", "TestSearch runs only the scenarios that contain this text")
	workersFlag = flag.Int("workers", 0, "how many scenarios TestSearch runs at once (default: one per CPU)")
)

// maxFailures ends a search early: so many probably have a common cause.
const maxFailures = 10

// TestSearch is "make sim". It runs fresh seeds for a time, and shrinks and saves the scenarios that fail.
func TestSearch(t *testing.T) {
	if *timeFlag <= 0 {
		t.Skip("needs -time DURATION")
	}
	s := newSearch(t)
	var workers sync.WaitGroup
	for range cmp.Or(*workersFlag, runtime.NumCPU()) {
		w := newWorker(t)
		workers.Go(func() { s.work(t, w) })
	}
	done := make(chan struct{})
	go func() { workers.Wait(); close(done) }()
	for running := true; running; fmt.Println(s.progress()) {
		select {
		case <-done:
			running = false
		case <-time.After(10 * time.Second):
		}
	}
	for _, p := range s.profiles {
		fmt.Printf("%-15s %6d runs\n", p.Name, p.started)
	}
	for _, rule := range slices.Sorted(maps.Keys(s.reached)) {
		fmt.Printf("%6d runs reached %s\n", s.reached[rule], rule)
	}
	for _, command := range s.replays {
		fmt.Println(command)
	}
}

// A search hands out seeds so that all profiles get about the same time.
type search struct {
	start     time.Time
	firstSeed uint64

	mu       sync.Mutex
	profiles []*searched    // guarded by mu
	finished int            // guarded by mu
	reached  map[string]int // guarded by mu; how many runs have reached each rule
	replays  []string       // guarded by mu; a command for each failure
}

type searched struct {
	scenario.Profile
	started uint64
	spent   time.Duration
}

func newSearch(t *testing.T) *search {
	s := &search{start: time.Now(), firstSeed: rand.Uint64N(1e12), reached: map[string]int{}}
	if *seedFlag >= 0 {
		s.firstSeed = uint64(*seedFlag)
	}
	var names []string
	all := scenario.Profiles()
	for _, p := range all {
		names = append(names, p.Name)
	}
	for name := range strings.SplitSeq(cmp.Or(*profileFlag, strings.Join(names, ",")), ",") {
		i := slices.Index(names, name)
		if i < 0 {
			t.Fatalf("unknown profile %q, want one of %v", name, names)
		}
		s.profiles = append(s.profiles, &searched{Profile: all[i]})
	}
	fmt.Printf("searching for %v, starting at seed %d\n", *timeFlag, s.firstSeed)
	return s
}

// next returns what to run next, or a nil profile when the search is over.
func (s *search) next() (p *searched, seed uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Since(s.start) >= *timeFlag || len(s.replays) >= maxFailures {
		return nil, 0
	}
	p = slices.MinFunc(s.profiles, func(a, b *searched) int { return cmp.Compare(a.spent, b.spent) })
	p.started++
	return p, s.firstSeed + p.started - 1
}

func (s *search) work(t *testing.T, w *worker) {
	for p, seed := s.next(); p != nil; p, seed = s.next() {
		began, report := time.Now(), ""
		matches := *matchFlag == "" || strings.Contains(p.Generate(seed).String(), *matchFlag)
		var reached []string
		if matches {
			reached, report = w.try(p.Profile, seed)
		}
		s.mu.Lock()
		for _, rule := range reached {
			s.reached[rule]++
		}
		if matches {
			s.finished++
		}
		if report == "" {
			p.spent += time.Since(began)
		} else {
			t.Errorf("profile %s, seed %d: %s", p.Name, seed, report)
			s.replays = append(s.replays, report[strings.LastIndex(report, "\n")+1:])
		}
		s.mu.Unlock()
	}
}

func (s *search) progress() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	elapsed := time.Since(s.start)
	return fmt.Sprintf("%d runs, %.1f per second, %d failed, %v left", s.finished,
		float64(s.finished)/elapsed.Seconds(), len(s.replays), max(*timeFlag-elapsed, 0).Round(time.Second))
}
