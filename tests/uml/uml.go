// Package uml boots User Mode Linux, for tests that need what not every machine's kernel has.
package uml

import (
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
