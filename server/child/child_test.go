package child

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/protocol/mgmt"
)

// The test binary is also the child that the tests start. It prints a line when it works, and logs one when it stops.
func TestMain(m *testing.M) {
	c, ok, err := Inherited(os.Args)
	if !ok {
		goleak.VerifyTestMain(m)
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	err = errors.Join(err, Run(ctx, c, func(ctx context.Context, p Process) error {
		fmt.Println("working")
		<-ctx.Done()
		p.Log.Warn("stopping")
		return nil
	}))
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func newConfig(t *testing.T, role Role) Config {
	dir, err := os.MkdirTemp("", "child") // t.TempDir is too long for a socket's name
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	return Config{Role: role, Daemon: dir + "/daemon", PidFile: dir + "/pid", Socket: dir + "/socket",
		LogFile: dir + "/log", Volume: "vol", Path: "/bricks/one"}
}

func await(t *testing.T, what string, happened func() bool) {
	t.Helper()
	for end := time.Now().Add(30 * time.Second); !happened(); time.Sleep(2 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("waited in vain for %s", what)
		}
	}
}

func awaitFile(t *testing.T, pattern string) {
	t.Helper()
	await(t, pattern, func() bool { found, _ := filepath.Glob(pattern); return found != nil })
}

// Every role is found by logrotate and by people, reopens its log, and dumps its state.
func TestEveryRoleObeysSignals(t *testing.T) {
	conf, _ := os.ReadFile("../../dist/gofs.logrotate")
	rotated := regexp.MustCompile(string(regexp.MustCompile(`pkill -HUP -f '(.*)'`).FindSubmatch(conf)[1]))
	for role := range NFS + 1 {
		t.Run(role.String(), func(t *testing.T) {
			c := newConfig(t, role)
			cmd := c.Command(t.Context(), "/usr/bin/gofs")
			out, _ := cmd.StdoutPipe()
			if err := cmd.Start(); err != nil {
				t.Fatal(err)
			}
			if _, err := bufio.NewReader(out).ReadString('\n'); err != nil {
				t.Fatal(err, cmd.Wait())
			}
			line, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", cmd.Process.Pid))
			ps := strings.ReplaceAll(string(line), "\x00", " ")
			if !rotated.MatchString(ps) || !role.OncePerNode() && !strings.Contains(ps, " vol /bricks/one ") {
				t.Errorf("ps shows %q", ps)
			}
			if name, _ := os.ReadFile(fmt.Sprintf("/proc/%d/comm", cmd.Process.Pid)); string(name) != "gofs\n" {
				t.Errorf("top shows %q", name)
			}
			if !SameBinary(cmd.Process.Pid) || SameBinary(os.Getppid()) {
				t.Error("SameBinary cannot tell the child from the parent")
			}

			os.Rename(c.LogFile, c.LogFile+".1")
			cmd.Process.Signal(syscall.SIGHUP)
			awaitFile(t, c.LogFile)
			cmd.Process.Signal(syscall.SIGUSR1)
			awaitFile(t, c.RunDir()+"/bricks-one.*.dump.*")
			cmd.Process.Signal(syscall.SIGTERM)
			err := cmd.Wait()
			if log, _ := os.ReadFile(c.LogFile); err != nil || !strings.Contains(string(log), "stopping") {
				t.Errorf("the process ends with %v, and its new log has %q", err, log)
			}
		})
	}
}

func TestSecondProcess(t *testing.T) {
	c := newConfig(t, Brick)
	err := Run(t.Context(), c, func(ctx context.Context, _ Process) error {
		return Run(ctx, c, func(context.Context, Process) error { return nil })
	})
	if err == nil || !strings.Contains(err.Error(), "/bricks/one is already served by another process") {
		t.Errorf("a second process: %v", err)
	}
	if pid, err := Holder(c.PidFile); pid != 0 || err != nil {
		t.Errorf("after Run, the pid file is held by %d, %v", pid, err)
	}
}

// playDaemon hands out volfiles, by their ids, until the test ends.
func playDaemon(t *testing.T, socket string, volfiles map[string]string) {
	l, err := mgmt.ListenAdmin(socket)
	if err != nil {
		t.Fatal(err)
	}
	routes, ended := mgmt.Routes{}, make(chan struct{})
	mgmt.Volfile.Handle(routes, func(_ context.Context, q *mgmt.VolfileReq) (*mgmt.VolfileReply, error) {
		return &mgmt.VolfileReply{Text: volfiles[q.Name]}, nil
	})
	go func() {
		defer close(ended)
		mgmt.ServeAdmin(t.Context(), l, routes, slog.New(slog.DiscardHandler))
	}()
	t.Cleanup(func() { <-ended })
}

func TestLogLevelFollowsThePool(t *testing.T) {
	for _, role := range []Role{Heald, Georep} {
		c := newConfig(t, role)
		playDaemon(t, c.Daemon, map[string]string{mgmt.LogLevelID: "debug"})
		Run(t.Context(), c, func(_ context.Context, p Process) error {
			await(t, "the level", func() bool { return p.Level.Level() == slog.LevelDebug })
			return nil
		})
	}
}

// A process answers its daemon until the pool's level leaves it behind.
func TestOutdatedProcessEnds(t *testing.T) {
	c := newConfig(t, Heald)
	playDaemon(t, c.Daemon, map[string]string{"id": "text"})
	err := Run(t.Context(), c, func(ctx context.Context, p Process) error {
		return p.Serve(ctx, p.Routes(nil), "id", func(string) error {
			if r, err := mgmt.AskStatus.CallAt(ctx, c.Socket, nil); err != nil || !r.Serving || r.Path != c.Path {
				t.Errorf("status = %+v, %v", r, err)
			}
			return feature.Supported().Check("the pool", feature.Newest+1, "this gofs")
		})
	})
	if log, _ := os.ReadFile(c.LogFile); !errors.As(err, new(*feature.Error)) || !strings.Contains(string(log), "old") {
		t.Errorf("the process ends with %v, and logs %q", err, log)
	}
}
