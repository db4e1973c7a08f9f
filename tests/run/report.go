package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"regexp"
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
	passed  int        // top-level tests
	failed  []string   // top-level tests, or jobs that failed outside of any test
	skipped []string   // top-level tests
	reasons [][]string // for each failed job, the lines that say why
}

func (r *report) begin(jobs int) { r.start, r.jobs = time.Now(), jobs }

// add counts the tests of a job, and prints its output if it failed.
func (r *report) add(done result) {
	var failed []string
	for line := range strings.Lines(done.output) {
		switch {
		case strings.HasPrefix(line, "--- PASS: "):
			r.passed++
		case strings.HasPrefix(line, "--- SKIP: "):
			r.skipped = append(r.skipped, done.dir+" "+strings.Fields(line)[2])
		case strings.HasPrefix(line, "--- FAIL: "):
			test := strings.Fields(line)[2]
			failed = append(failed, done.dir+" "+test+firstReason(done.output, test))
		}
	}
	verdict := "ok  "
	if done.err != nil {
		verdict = "FAIL"
		// The heading comes first, because CI keeps the lines that follow the first one of this form.
		details := ofFailed(done.output, "")
		fmt.Fprintf(r.out, "--- FAIL: %s\n%s%v; the whole output is in %s\n", done.name, details, done.err, done.log)
		if len(failed) == 0 { // a timeout, or a leak that TestMain found
			failed = []string{done.name}
		}
		r.failed = append(r.failed, failed...)
		r.reasons = append(r.reasons, append([]string{"\n" + done.name + ":"}, reasons(details)...))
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
	r.repeatReasons()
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

// CI keeps only parts of the output, among them its end. So the summary repeats why tests failed, within these bounds.
const (
	maxReasonJobs   = 8
	maxReasonLines  = 100 // for all jobs together
	maxMessageLines = 4   // of one message, which may be a whole log file
)

// messageStart matches the first line of what a test logged, of testscript's verdict, or of a crash.
var messageStart = regexp.MustCompile(`^\s+\S+\.go:\d+: |^\s+FAIL: |^panic: |^fatal error: `)

// ofFailed returns the output of "go test -v" without the messages of tests that passed or were skipped. If only is not
// empty, it also drops those of other tests than that one and its subtests.
func ofFailed(output, only string) string {
	var kept strings.Builder
	wanted := true
	for line := range strings.Lines(output) {
		switch words := strings.Fields(line); {
		case len(words) == 3 && words[0] == "===":
			test := words[2]
			fine := strings.Contains(output, "--- PASS: "+test+" ") || strings.Contains(output, "--- SKIP: "+test+" ")
			wanted = !fine && (only == "" || strings.HasPrefix(test+"/", only+"/"))
		case len(words) > 1 && words[0] == "---":
			if words[1] == "FAIL:" {
				kept.WriteString(line)
			}
		case wanted || line[0] != ' ': // a crash begins at the margin
			kept.WriteString(line)
		}
	}
	return kept.String()
}

// reasons returns the beginning of each message in what ofFailed has kept.
func reasons(details string) (lines []string) {
	left := 0
	for line := range strings.Lines(details) {
		if messageStart.MatchString(line) {
			left = maxMessageLines
		} else if strings.HasPrefix(strings.TrimSpace(line), "--- ") {
			left = 0
		}
		if left > 0 {
			lines, left = append(lines, strings.TrimRight(line, "\n")), left-1
		}
	}
	return lines
}

// firstReason returns a colon and the beginning of a failed test's first message, or "" if it has none.
func firstReason(output, test string) string {
	lines := reasons(ofFailed(output, test))
	if len(lines) == 0 {
		return ""
	}
	return fmt.Sprintf(": %.300s", strings.Join(strings.Fields(strings.Join(lines, " ")), " "))
}

// repeatReasons prints the reasons of the first failed jobs. Where one has too many, it omits the middle.
func (r *report) repeatReasons() {
	jobs := r.reasons[:min(len(r.reasons), maxReasonJobs)]
	for _, lines := range jobs {
		if half := maxReasonLines / len(jobs) / 2; len(lines) > 2*half {
			lines = slices.Concat(lines[:half], []string{"    ..."}, lines[len(lines)-half:])
		}
		for _, line := range lines {
			fmt.Fprintf(r.out, "%.400s\n", line)
		}
	}
}
