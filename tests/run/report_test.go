package main

import (
	"errors"
	"strings"
	"testing"
)

func TestSummaryRepeatsReasons(t *testing.T) {
	var out strings.Builder
	r := &report{out: &out}
	r.add(result{err: errors.New("exit status 1"), output: "=== RUN   TestA\n    a_test.go:1: harmless\n" +
		"=== RUN   TestB\n    b_test.go:2: got 1, want 2\n" +
		strings.Repeat("    b_test.go:3: a log:\n"+strings.Repeat("        noise\n", 50), 50) +
		"--- PASS: TestA (0.00s)\n--- FAIL: TestB (0.00s)\n"})
	if strings.Contains(out.String(), "harmless") {
		t.Error("the job's report has the messages of a test that passed")
	}
	out.Reset()
	r.end()
	if s := out.String(); !strings.Contains(s, "TestB: b_test.go:2: got 1, want 2") ||
		strings.Contains(s, "harmless") || strings.Count(s, "\n") > 120 {
		t.Errorf("the summary is:\n%s", s)
	}
}
