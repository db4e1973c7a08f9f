// Package uml boots User Mode Linux, for tests that need what not every machine's kernel has.
package uml

import (
	"context"
	_ "embed"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

//go:embed testdata/xstate.c
var xstate string

// Command returns the words of a command that boots a guest, which sees this machine's files read-only. options are
// further ones of its kernel.
//
// Debian's kernel would panic on processors with AMX. So it gets a library that gcc builds from testdata/xstate.c.
func Command(t *testing.T, options ...string) []string {
	t.Helper()
	library := filepath.Join(t.TempDir(), "xstate.so")
	gcc := exec.Command("gcc", "-shared", "-fPIC", "-O", "-Wl,-z,now", "-o", library, "-x", "c", "-")
	gcc.Stdin = strings.NewReader(xstate)
	if out, err := gcc.CombinedOutput(); err != nil {
		t.Fatalf("building a library for User Mode Linux: %v\n%s", err, out)
	}
	return append([]string{"env", "LD_PRELOAD=" + library, "linux.uml", "root=/dev/root", "rootfstype=hostfs",
		"rootflags=/", "ro", "con=null", "quiet"}, options...)
}

// Guest is like Command, but returns a process with which all of the guest ends, at the latest when ctx does.
//
// The guest gets a high priority. Each of its system calls takes several turns on the host's processors, while its
// clock keeps running, so beside other tests it would be slow enough for gofs's timeouts to expire. Linux may share the
// processors among sessions first (see autogroup in sched(7)), and each gofs process has its own.
func Guest(ctx context.Context, t *testing.T, options ...string) *exec.Cmd {
	t.Helper()
	const urgent = `[ ! -e /proc/self/autogroup ] || echo -20 >/proc/self/autogroup; exec nice -n -20 "$@"`
	cmd := exec.CommandContext(ctx, "unshare", "--pid", "--kill-child", "setsid", "-fw", "sh", "-c", urgent, "sh")
	cmd.Args = append(cmd.Args, Command(t, options...)...)
	return cmd
}
