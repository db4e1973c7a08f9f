package gofsd

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// A Fixture is the directory of one test, in which its nodes, disks, mounts and logs are.
type Fixture struct {
	T   *testing.T
	Dir string
	// Artifacts receives what is left of a test that fails. "go test -artifacts -outputdir DIR" keeps it.
	Artifacts string
}

// NewFixture creates the directory. The caller has to Remove it.
func NewFixture(t *testing.T) *Fixture {
	t.Helper()
	dir, err := os.MkdirTemp("", "g") // not t.TempDir: its name is too long for a socket
	if err == nil {
		err = os.Chmod(dir, 0o755) // some tests act as other users
	}
	if err != nil {
		t.Fatal(err)
	}
	return &Fixture{T: t, Dir: dir, Artifacts: t.ArtifactDir()}
}

// Remove deletes the directory. A process that is just ending may still create files in it.
func (f *Fixture) Remove() {
	Eventually(10*time.Second, func() error { return os.RemoveAll(f.Dir) })
}

// Sh runs a line of bash, which must succeed, and returns what it has printed.
func (f *Fixture) Sh(format string, a ...any) string {
	f.T.Helper()
	out, err := Shell(5*time.Minute, format, a...)
	if err != nil {
		f.T.Fatal(err)
	}
	return out
}

// Shell runs a line of bash for at most limit. An error includes the line and what it has printed.
func Shell(limit time.Duration, format string, a ...any) (string, error) {
	line := fmt.Sprintf(format, a...)
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	cmd := exec.CommandContext(ctx, "bash", "-c", line)
	cmd.WaitDelay = 10 * time.Second // for its children, which may be stuck in a mount
	out, err := cmd.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s: %w\n%s", line, err, out)
	}
	return string(out), err
}

// WaitFor calls check until it succeeds, and ends the test if that takes longer than limit.
func (f *Fixture) WaitFor(limit time.Duration, check func() error) {
	f.T.Helper()
	if err := Eventually(limit, check); err != nil {
		f.T.Fatalf("after %v: %v", limit, err)
	}
}

// Eventually calls check until it succeeds or the limit has passed, and returns its last error. Many checks start a
// process, so the pause between them grows: a test that waits for long should leave the processors to the others.
func Eventually(limit time.Duration, check func() error) error {
	for begin := time.Now(); ; {
		err := check()
		waited := time.Since(begin)
		if err == nil || waited > limit {
			return err
		}
		time.Sleep(min(20*time.Millisecond+waited/8, 500*time.Millisecond))
	}
}

// Keep saves a file among the artifacts.
func (f *Fixture) Keep(name, text string) {
	if err := os.WriteFile(filepath.Join(f.Artifacts, strings.ReplaceAll(name, "/", "-")), []byte(text),
		0o644); err != nil {
		f.T.Logf("%s is not kept: %v", name, err)
	}
}

// ReportLogs, if the test has failed, keeps all logs and shows their last warnings and errors, and whatever a daemon
// has printed. Of a daemon's log it shows the last lines of any level, since those say what the pool has decided.
func (f *Fixture) ReportLogs() {
	if !f.T.Failed() {
		return
	}
	// Nodes have numbers. Another directory may be a mount that hangs.
	for _, pattern := range []string{"out", "[0-9]*/out", "*.log", "log/*.log", "log/bricks/*.log", "[0-9]*/log/*.log",
		"[0-9]*/log/bricks/*.log"} {
		paths, _ := filepath.Glob(filepath.Join(f.Dir, pattern))
		for _, path := range paths {
			text, _ := os.ReadFile(path)
			name, lines := strings.TrimPrefix(path, f.Dir+"/"), slices.Collect(strings.Lines(string(text)))
			f.Keep(name, string(text))
			switch filepath.Base(path) {
			case "out": // a crash says at its beginning what has happened
				lines = lines[:min(len(lines), 100)]
			case "audit.log":
				lines = nil
			case "gofsd.log":
				lines = lines[max(0, len(lines)-20):]
			default:
				lines = slices.DeleteFunc(lines, func(l string) bool { return strings.Contains(l, "level=INFO") })
				lines = lines[max(0, len(lines)-12):]
			}
			if len(lines) > 0 {
				f.T.Logf("%s:\n%s", name, strings.Join(lines, ""))
			}
		}
	}
}
