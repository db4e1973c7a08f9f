// Package assert lets test builds check the invariants that comments state, and tell which rules a test has reached.
// In other builds it does nothing.
//
// Its state is global because a test build is a property of the process. Nothing but a test may depend on it.
package assert

import "sync"

// LinkerFlag makes a test build.
const LinkerFlag = "-X github.com/gofs/gofs/internal/assert.build=test"

var (
	build   string   // "test" in a test build
	reached sync.Map // its keys are rules
)

// Enable is for a TestMain that wants the effect of LinkerFlag however it was built.
func Enable() { build = "test" }

// On reports whether this is a test build. It guards checks that cost more than a comparison.
func On() bool { return build != "" }

// That panics in a test build unless an invariant holds, which is named as in its package's comment.
func That(holds bool, invariant string) {
	if !holds && On() {
		panic("broken invariant: " + invariant)
	}
}

// Reached notes that the code is applying a rule for a rare situation. A saved scenario of the simulation names the
// rule that it is about, and fails if a change of timing keeps it from getting there (docs/design/simulation.md).
func Reached(rule string) {
	if On() {
		reached.Store(rule, nil)
	}
}

// TakeReached returns the rules that have been reached since the last call, in any order.
func TakeReached() (rules []string) {
	for rule := range reached.Range {
		reached.Delete(rule)
		rules = append(rules, rule.(string))
	}
	return rules
}
