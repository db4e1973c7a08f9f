package gofsd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/gofs/gofs/server/child"
)

// A Node is a server: a daemon, and the bricks and workers that it starts. One goroutine at a time may start or stop
// it; any may give it commands. Only Start, Stop, Must, Do and Refuses need the Fixture.
type Node struct {
	*Fixture
	Home      string   // the directory of all its files
	Addr      string   // by which it is known
	ListenAll bool     // the daemon is not told Addr, and listens on all addresses
	Namespace string   // of its network, as "ip netns" names it; "": the test's own
	CLI       string   // the binary that gives commands
	Program   string   // the binary of the daemon; "": CLI
	Env       []string // of the daemon, besides this process's
	Flags     []string // of the daemon
	// Patience is how long a command may take; 0: 30 s.
	Patience time.Duration

	daemon *exec.Cmd // nil if it is not running
}

// Path returns the path of a file of the node.
func (n *Node) Path(name string) string { return filepath.Join(n.Home, name) }

// Socket is the socket of the daemon whose files are in dir, for --gofsd-sock.
func Socket(dir string) string { return dir + "/run/gofsd.socket" }

// Socket is the daemon's socket.
func (n *Node) Socket() string { return Socket(n.Home) }

// In returns a command that runs in a network namespace, or in the test's own if that is "".
func In(ctx context.Context, namespace string, args ...string) *exec.Cmd {
	if namespace != "" {
		args = append([]string{"nsenter", "--net=/run/netns/" + namespace}, args...)
	}
	return exec.CommandContext(ctx, args[0], args[1:]...)
}

// DaemonArgs returns the arguments with which the daemon is started.
func (n *Node) DaemonArgs() []string {
	args := []string{"daemon", "--workdir", n.Path("work"), "--rundir", n.Path("run"), "--logdir", n.Path("log")}
	if !n.ListenAll {
		args = append(args, "--address", n.Addr)
	}
	return append(args, n.Flags...)
}

// Launch starts the daemon, and does not wait for it. It gets a session of its own, so that a test's end by ^C does not
// end it before its bricks.
func (n *Node) Launch() error {
	cmd := In(context.Background(), n.Namespace, slices.Concat([]string{cmp.Or(n.Program, n.CLI)}, n.DaemonArgs())...)
	cmd.Env, cmd.SysProcAttr = append(os.Environ(), n.Env...), &syscall.SysProcAttr{Setsid: true}
	if err := os.MkdirAll(n.Home, 0o755); err != nil {
		return err
	}
	if err := Start(cmd, n.Path("out")); err != nil {
		return err
	}
	n.daemon = cmd
	return nil
}

// Start starts a process. What it prints is added to the file out.
func Start(cmd *exec.Cmd, out string) error {
	f, err := os.OpenFile(out, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer f.Close()
	cmd.Stdout, cmd.Stderr = f, f
	return cmd.Start()
}

// Await waits until the daemon answers.
func (n *Node) Await() error {
	return Eventually(20*time.Second, func() error { _, err := n.Try("pool", "list"); return err })
}

// Start starts the daemon, which must then answer.
func (n *Node) Start() {
	n.T.Helper()
	err := n.Launch()
	if err == nil {
		err = n.Await()
	}
	if err != nil {
		n.T.Fatalf("starting the daemon of %s: %v", n.Addr, err)
	}
}

// DaemonPID returns the process of the daemon, which must have been started.
func (n *Node) DaemonPID() int { return n.daemon.Process.Pid }

// Signal sends a signal to the daemon, if that is running.
func (n *Node) Signal(s syscall.Signal) {
	if n.daemon != nil {
		n.daemon.Process.Signal(s)
	}
}

// Freeze stops the daemon until Thaw. Meanwhile it starts no brick again.
func (n *Node) Freeze() { n.Signal(syscall.SIGSTOP) }

// Thaw undoes Freeze.
func (n *Node) Thaw() { n.Signal(syscall.SIGCONT) }

// Terminate ends the daemon in order, and returns an error unless it has exited with status 0 within two minutes. Its
// bricks go on.
func (n *Node) Terminate() error { return n.stop(syscall.SIGTERM) }

// Stop is Terminate, which must succeed.
func (n *Node) Stop() {
	n.T.Helper()
	if err := n.Terminate(); err != nil {
		n.T.Fatalf("stopping the daemon of %s: %v", n.Addr, err)
	}
}

// KillDaemon ends the daemon at once. Its bricks go on.
func (n *Node) KillDaemon() { n.stop(syscall.SIGKILL) }

func (n *Node) stop(s syscall.Signal) error {
	cmd := n.daemon
	if cmd == nil {
		return errors.New("the daemon is not running")
	}
	n.daemon = nil
	cmd.Process.Signal(s)
	defer time.AfterFunc(2*time.Minute, func() { cmd.Process.Kill() }).Stop()
	return cmd.Wait()
}

// End kills all processes of the node: the daemon first, since it would start the others again.
func (n *Node) End() {
	n.KillDaemon()
	Kill(n.Children()...)
}

// Children returns the processes of the node's bricks and workers.
func (n *Node) Children() []int { return Running(n.Path("run/vols/*/*.pid")) }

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

// Kill kills processes and waits until they have ended. On a busy machine that takes long enough for a test to mistake
// them for their successors. One that is stuck in the kernel is given up after ten seconds.
func Kill(pids ...int) {
	for _, pid := range pids {
		syscall.Kill(pid, syscall.SIGKILL)
	}
	runs := func(pid int) bool { _, err := os.Readlink(fmt.Sprintf("/proc/%d/exe", pid)); return err == nil }
	for began := time.Now(); slices.ContainsFunc(pids, runs) && time.Since(began) < 10*time.Second; {
		time.Sleep(time.Millisecond)
	}
}

// Try gives the node a command, and returns what that has printed. An error includes it.
func (n *Node) Try(args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), cmp.Or(n.Patience, 30*time.Second))
	defer cancel()
	out, err := exec.CommandContext(ctx, n.CLI, append([]string{"--gofsd-sock=" + n.Socket(), "--mode=script"},
		args...)...).CombinedOutput()
	if err != nil {
		err = fmt.Errorf("gofs %s, on %s: %w: %s", strings.Join(args, " "), n.Addr, err, out)
	}
	return string(out), err
}

// Must is Try for a command that must succeed.
func (n *Node) Must(args ...string) string {
	n.T.Helper()
	out, err := n.Try(args...)
	if err != nil {
		n.T.Fatal(err)
	}
	return out
}

// Do is Must for a command whose words have no spaces. It trims the output.
func (n *Node) Do(format string, a ...any) string {
	n.T.Helper()
	return strings.TrimSpace(n.Must(strings.Fields(fmt.Sprintf(format, a...))...))
}

// Refuses gives a command that must fail, and print says. Its arguments are split at spaces.
func (n *Node) Refuses(says string, command ...string) {
	n.T.Helper()
	args := strings.Fields(strings.Join(command, " "))
	if out, err := n.Try(args...); err == nil || !strings.Contains(out, says) {
		n.T.Fatalf("gofs %s: %q, want a failure with %q", strings.Join(args, " "), out, says)
	}
}
