package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/tests/tier"
)

// runScripts runs shell scripts in place of test binaries, and returns what the runner prints and its verdict.
func runScripts(t *testing.T, scripts ...string) (string, error) {
	t.Helper()
	tier.Root(t)
	var jobs []job
	for _, script := range scripts {
		dir := t.TempDir()
		if err := os.WriteFile(dir+"/test", []byte("#!/bin/sh -e\n"+script), 0o755); err != nil {
			t.Fatal(err)
		}
		jobs = append(jobs, job{name: "script", dir: dir, binary: dir + "/test", log: dir + "/log"})
	}
	var out strings.Builder
	r := &report{out: &out}
	r.begin(len(jobs))
	suite{most: 2, timeout: time.Minute}.schedule(t.Context(), jobs, r)
	err := r.end()
	return out.String(), err
}

const passes = "echo '--- PASS: TestA (0s)'\n"

func TestVerdict(t *testing.T) {
	for name, c := range map[string]struct {
		scripts []string
		summary string
		ok      bool
	}{
		"all pass":    {[]string{passes, passes, passes}, "3 passed, 0 failed, 0 skipped", true},
		"one fails":   {[]string{passes, "echo '--- FAIL: TestB (0s)'; exit 1"}, "TestB\n1 passed, 1 failed", false},
		"one crashes": {[]string{passes + "kill -9 $$"}, "1 passed, 1 failed", false},
		"all skip":    {[]string{"echo '--- SKIP: TestC (0s)'"}, "TestC\n0 passed, 0 failed, 1 skipped", false},
	} {
		t.Run(name, func(t *testing.T) {
			if out, err := runScripts(t, c.scripts...); (err == nil) != c.ok || !strings.Contains(out, c.summary) {
				t.Errorf("got %v, want success %v and %q in:\n%s", err, c.ok, c.summary, out)
			}
		})
	}
}

func TestNothingOutlivesItsJob(t *testing.T) {
	dir, lock := t.TempDir(), filepath.Join(t.TempDir(), "lock")
	if out, err := runScripts(t, "mount -t tmpfs none "+dir+"; touch "+dir+"/mounted\n"+
		"exec 9>"+lock+"; flock 9; setsid -f sleep 60\n"+passes); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	if _, err := os.Stat(dir + "/mounted"); err == nil {
		t.Error("the job's mount is still there")
	}
	f, err := os.Open(lock)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		t.Errorf("the job's background process still holds its lock: %v", err)
	}
}
