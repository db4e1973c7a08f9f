// Package gofsd builds gofs for the tests that look at it from outside, and starts its daemon.
package gofsd

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/internal/assert"
	"github.com/gofs/gofs/server/child"
)

// Tested is the environment variable with the absolute path of the binary to test. The Makefile sets it so that all
// tests share one build. Point it at an older version to see whether a new test fails there.
const Tested = "GOFS_TESTED"

// Build provides dir/gofs, by building it or as a link to the binary that Tested names. It returns the binary's path.
func Build(dir string) (gofs string, err error) {
	gofs = filepath.Join(dir, "gofs")
	if tested := os.Getenv(Tested); tested != "" {
		return tested, os.Symlink(tested, gofs)
	}
	return gofs, BuildFrom(".", gofs, "")
}

// BuildFrom builds the gofs of the tree that contains dir, with its assertions on. ldflags and flags are further ones.
func BuildFrom(dir, path, ldflags string, flags ...string) error {
	build := exec.Command("go", slices.Concat([]string{"build", "-o", path, "-buildvcs=false", "-ldflags",
		assert.LinkerFlag + " " + ldflags}, flags, []string{"github.com/gofs/gofs/cmd/gofs"})...)
	build.Dir, build.Env = dir, append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		return fmt.Errorf("building %s: %w\n%s", path, err, out)
	}
	return nil
}

// BuildRelease builds the working tree as another release, which has this version and supports the feature levels
// "OLDEST-NEWEST". Only the linker has work to do for that.
func BuildRelease(path, version, levels string, flags ...string) error {
	return BuildFrom(".", path,
		"-s -X main.version="+version+" -X github.com/gofs/gofs/internal/rules/feature.pretended="+levels, flags...)
}

// Main is for a TestMain whose tests all need root and the binary, whose path it puts into gofs. It returns the exit
// status.
func Main(m *testing.M, gofs *string) int {
	if os.Geteuid() != 0 {
		fmt.Println("needs root, for mounts and namespaces; skipped")
		return 0
	}
	dir, err := os.MkdirTemp("", "gofsbin")
	if err == nil {
		defer os.RemoveAll(dir)
		*gofs, err = Build(dir)
	}
	if err != nil {
		fmt.Println(err)
		return 1
	}
	return m.Run()
}

// Command returns the command of a daemon that keeps all its files below dir and is known by address; "": by all of the
// machine's. It is in a session of its own, so that a test's end by ^C does not end it before its bricks.
func Command(gofs, dir, address string, more ...string) *exec.Cmd {
	args := []string{"daemon", "--workdir", dir + "/work", "--rundir", dir + "/run", "--logdir", dir + "/log"}
	if address != "" {
		args = append(args, "--address", address)
	}
	cmd := exec.Command(gofs, append(args, more...)...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	return cmd
}

// Socket is the socket of the daemon in dir, for --gofsd-sock.
func Socket(dir string) string { return dir + "/run/gofsd.socket" }

// Start starts a daemon. What it prints is added to the file out.
func Start(cmd *exec.Cmd, out string) error {
	f, err := os.OpenFile(out, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer f.Close()
	cmd.Stdout, cmd.Stderr = f, f
	return cmd.Start()
}

// Await waits until the daemon in dir answers.
func Await(gofs, dir string) error {
	return Eventually(20*time.Second, func() error {
		if out, err := exec.Command(gofs, "--gofsd-sock="+Socket(dir), "pool", "list").CombinedOutput(); err != nil {
			return fmt.Errorf("the daemon does not answer: %w: %s", err, out)
		}
		return nil
	})
}

// Running returns the processes whose pid files match the pattern. Such a file outlives its process, and the number may
// then be that of any thread, also of a daemon. So only a file counts that is locked.
func Running(pattern string) (pids []int) {
	files, _ := filepath.Glob(pattern)
	for _, file := range files {
		if pid, err := child.Holder(file); err == nil && pid != 0 {
			pids = append(pids, pid)
		}
	}
	return pids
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
