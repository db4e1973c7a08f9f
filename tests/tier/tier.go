// Package tier lets a test say which of the three tiers it belongs to. Each tier includes the ones before it:
//
//	make unit      go test -short         no root, no mounts, no daemons
//	make test      go test                also real processes, mounts, kills and full disks
//	make test-all  GOFS_TIER=all go test  also gateways, other kernels and processors, the browser, long runs
//
// A test that says nothing runs in all three.
package tier

import (
	"os"
	"os/exec"
	"testing"
)

// variable is the environment variable that the Makefile sets to "test" or "all", after it has installed the programs
// of that tier.
const variable = "GOFS_TIER"

// IsAll reports whether this is a run of the last tier.
func IsAll() bool { return os.Getenv(variable) == "all" }

// Size returns usual, or all in the last tier. It is for the length of a random or repetitive test whose checks are the
// same at any length.
func Size[T any](usual, all T) T {
	if IsAll() {
		return all
	}
	return usual
}

// Slow skips the test in the first tier.
func Slow(t testing.TB) {
	t.Helper()
	if testing.Short() {
		t.Skip("runs in make test")
	}
}

// Root skips the test in the first tier, and whenever the process is not root's.
func Root(t testing.TB) {
	t.Helper()
	Slow(t)
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
}

// All skips the test except in the last tier.
func All(t testing.TB) {
	t.Helper()
	if !IsAll() {
		t.Skip("runs in make test-all (GOFS_TIER=all)")
	}
}

// Needs skips the test if one of the programs is not installed. Under make it fails the test instead, because a program
// that dist/deps.sh forgot would otherwise switch off its tests without anyone noticing.
func Needs(t testing.TB, programs ...string) {
	t.Helper()
	for _, program := range programs {
		if _, err := exec.LookPath(program); err == nil {
			continue
		}
		if os.Getenv(variable) != "" {
			t.Fatalf("%s is not installed; add it to this tier in dist/deps.sh", program)
		}
		t.Skipf("needs %s, which dist/deps.sh installs", program)
	}
}
