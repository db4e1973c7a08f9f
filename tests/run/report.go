package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"
)

// A report prints a line for each job as it ends, and a summary. Only one goroutine may use it.
type report struct {
	out     io.Writer
	start   time.Time
	jobs    int
	results []result
	passed  int      // top-level tests
	failed  []string // top-level tests, or jobs that failed outside of any test
	skipped []string // top-level tests
}

func (r *report) begin(jobs int) { r.start, r.jobs = time.Now(), jobs }

// add counts the tests of a job, and prints its output if it failed.
func (r *report) add(done result) {
	var details strings.Builder
	var failed []string
	for line := range strings.Lines(done.output) {
		switch {
		case strings.HasPrefix(line, "--- PASS: "):
			r.passed++
		case strings.HasPrefix(line, "--- SKIP: "):
			r.skipped = append(r.skipped, done.dir+" "+strings.Fields(line)[2])
		case strings.HasPrefix(line, "--- FAIL: "):
			failed = append(failed, done.dir+" "+strings.Fields(line)[2])
		}
		if !strings.HasPrefix(line, "=== ") && !strings.Contains(line, "--- PASS: ") {
			details.WriteString(line)
		}
	}
	verdict := "ok  "
	if done.err != nil {
		verdict = "FAIL"
		fmt.Fprintf(r.out, "%s%v; the whole output is in %s\n", &details, done.err, done.log)
		if len(failed) == 0 { // a timeout, or a leak that TestMain found
			failed = []string{done.name}
		}
		r.failed = append(r.failed, failed...)
	}
	r.results = append(r.results, done)
	fmt.Fprintf(r.out, "%s %3d/%d %6s %s\n", verdict, len(r.results), r.jobs,
		time.Since(r.start).Round(time.Second), done.cost())
}

func (r result) cost() string {
	return fmt.Sprintf("%6.1f s %6.1f s CPU  %s", r.wall.Seconds(), r.cpu.Seconds(), r.name)
}

// end prints the summary. It returns an error if a test failed or none passed.
func (r *report) end() error {
	slices.SortFunc(r.results, func(a, b result) int { return cmp.Compare(b.cpu, a.cpu) })
	var cpu time.Duration
	for _, done := range r.results {
		cpu += done.cpu
	}
	fmt.Fprintf(r.out, "\nThe jobs used %v of CPU time. The most expensive:\n", cpu.Round(time.Second))
	for _, done := range r.results[:min(10, len(r.results))] {
		fmt.Fprintln(r.out, done.cost())
	}
	for _, name := range r.skipped {
		fmt.Fprintln(r.out, "skipped:", name)
	}
	for _, name := range r.failed {
		fmt.Fprintln(r.out, "FAILED:", name)
	}
	fmt.Fprintf(r.out, "%d passed, %d failed, %d skipped\n", r.passed, len(r.failed), len(r.skipped))
	switch {
	case len(r.failed) > 0:
		return errors.New("some tests failed; to repeat one: make test DIRS=DIRECTORY RUN=TEST")
	case r.passed == 0:
		return errors.New("no test ran")
	}
	return nil
}
