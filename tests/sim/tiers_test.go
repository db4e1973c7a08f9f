package sim

import (
	"cmp"
	"flag"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"testing/cryptotest"
)

var (
	seedFlag     = flag.Int64("seed", -1, "run only this seed of a seeded test; with -seeds or -time, the first seed")
	seedsFlag    = flag.Int("seeds", 0, "how many seeds a seeded test runs (default: depends on the tier)")
	requestsFlag = flag.Bool("requests", false, "show every request to a brick in the trace")
)

// byTier chooses between the values for "make unit" (-short), "make test" and "make test-all" (GOFS_TIER=all).
func byTier[T any](unit, test, all T) T {
	switch {
	case testing.Short():
		return unit
	case os.Getenv("GOFS_TIER") == "all":
		return all
	}
	return test
}

// skipIfShort keeps a test with many cases out of "make unit".
func skipIfShort(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("too many cases for -short")
	}
}

// seeds returns the seeds that a test should run: the first n, unless the command line asks for others.
func seeds(n int) []uint64 {
	if *seedFlag >= 0 {
		n = 1
	}
	all := make([]uint64, cmp.Or(*seedsFlag, n))
	for i := range all {
		all[i] = uint64(max(*seedFlag, 0)) + uint64(i)
	}
	return all
}

// eachSeed runs a subtest for each of n seeds. It stops at the first failure and prints the command that replays it.
func eachSeed(t *testing.T, n int, run func(t *testing.T, seed uint64)) {
	for _, seed := range seeds(n) {
		passed := t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			t.Cleanup(func() {
				if t.Failed() {
					t.Logf("replay: go test ./tests/sim -run '%s' -seed %d", runPattern(t.Name()), seed)
				}
			})
			cryptotest.SetGlobalRandom(t, seed) // the source of GFIDs
			run(t, seed)
		})
		if !passed {
			return
		}
	}
}

// runPattern returns the argument of -run that selects exactly this test.
func runPattern(name string) string {
	return "^" + strings.ReplaceAll(regexp.QuoteMeta(name), "/", "$/^") + "$"
}
