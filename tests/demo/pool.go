// Package demo runs what "make demo" and "make demo-stop" run, beside a demo that may be running: in a directory and on
// addresses of its own. Other tests use its pool.
package demo

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/gofs/gofs/tests/gofsd"
)

// A Pool is the demo's three nodes, with the volume demo mounted at Dir/mnt.
type Pool struct {
	Gofs  string // the binary
	Dir   string
	Hosts []string
	Token string // of the login demo

	script func(verb string)
}

// Start starts a demo that ends with the test. Its addresses begin with 127.network.
func Start(t *testing.T, gofs string, network int) *Pool {
	t.Helper()
	dir, err := os.MkdirTemp("", "demo") // t.TempDir is too long for a socket's name
	if err != nil {
		t.Fatal(err)
	}
	prefix := fmt.Sprintf("127.%d.%d", network, os.Getpid()%250)
	top, err := exec.Command("git", "rev-parse", "--show-toplevel").Output()
	if err != nil {
		t.Fatalf("looking for the top of the repository: %v", err)
	}
	demo := func(verb string) {
		cmd := exec.Command(filepath.Join(strings.TrimSpace(string(top)), "dist/demo.sh"), verb)
		cmd.Env = append(os.Environ(), "GOFS_DEMO="+dir, "GOFS_BIN="+gofs, "GOFS_DEMO_NETWORK="+prefix)
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("demo %s: %v\n%s", verb, err, out)
		}
	}
	t.Cleanup(func() { demo("stop") })
	demo("start")
	token, err := os.ReadFile(dir + "/token")
	if err != nil {
		t.Fatal(err)
	}
	return &Pool{Gofs: gofs, Dir: dir, Hosts: []string{prefix + ".2", prefix + ".3", prefix + ".4"},
		Token: strings.TrimSpace(string(token)), script: demo}
}

// Command is a command of the command line at the first node.
func (p *Pool) Command(words ...string) *exec.Cmd {
	return exec.Command(p.Gofs, append(words, "--mode=script", "--gofsd-sock="+gofsd.Socket(p.Dir+"/n1"))...)
}

// Run gives a command that must succeed, and returns its standard output.
func (p *Pool) Run(t *testing.T, words ...string) string {
	t.Helper()
	var complaint strings.Builder
	cmd := p.Command(words...)
	cmd.Stderr = &complaint
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("gofs %v: %v\n%s%s", words, err, out, &complaint)
	}
	return strings.TrimSpace(string(out))
}

// KillDaemon kills the daemon of node 1, 2 or 3. Its bricks go on.
func (p *Pool) KillDaemon(t *testing.T, node int) {
	t.Helper()
	pid, err := os.ReadFile(fmt.Sprintf("%s/n%d/daemon.pid", p.Dir, node))
	if err == nil {
		err = exec.Command("kill", "-KILL", strings.TrimSpace(string(pid))).Run()
	}
	if err != nil {
		t.Fatal(err)
	}
}

// Restart starts the daemons that have been killed.
func (p *Pool) Restart() { p.script("start") }

// Eventually waits until check has no complaint.
func Eventually(t *testing.T, check func() error) {
	t.Helper()
	if err := gofsd.Eventually(time.Minute, check); err != nil {
		t.Fatal(err)
	}
}
