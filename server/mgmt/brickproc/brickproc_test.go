package brickproc

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/child"
	"github.com/gofs/gofs/server/mgmt/portmap"
)

// The test binary is also the brick that the tests start.
func TestMain(m *testing.M) {
	if c, ok, _ := child.Inherited(os.Args); ok {
		ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
		defer stop()
		if err := child.Run(ctx, c, fakeBrick); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		return
	}
	goleak.VerifyTestMain(m)
}

// fakeBrick does what a brick does for its supervisor, until SIGTERM. One whose path ends
// in "bad" cannot start, one whose ends in "taken" finds its first two ports taken.
func fakeBrick(ctx context.Context, p child.Process) error {
	if strings.HasSuffix(p.Path, "bad") {
		return fmt.Errorf("there is no disk")
	}
	if strings.HasSuffix(p.Path, "taken") && countStarts(p.PidFile+".starts") < 3 {
		return fmt.Errorf("cannot listen for clients: %w", syscall.EADDRINUSE)
	}
	if p.Role == child.Rebalance {
		os.WriteFile(p.StateFile, fmt.Append(nil, p.Part), 0o600)
	} else {
		clients, err := net.Listen("tcp", net.JoinHostPort(p.Listen, fmt.Sprint(p.Port)))
		if err != nil {
			return err
		}
		defer clients.Close()
	}
	l, err := p.ListenAdmin()
	if err != nil {
		return err
	}
	routes := mgmt.Routes{}
	mgmt.AskStatus.Handle(routes, func(context.Context, *mgmt.None) (*mgmt.BrickStatus, error) {
		return &mgmt.BrickStatus{PID: os.Getpid(), Volume: p.Volume, VolumeID: p.VolumeID, Path: p.Path, Port: p.Port,
			Serving: true}, nil
	})
	mgmt.ServeAdmin(ctx, l, routes, p.Log)
	return nil
}

// countStarts adds one to the number in a file.
func countStarts(file string) int {
	text, _ := os.ReadFile(file)
	os.WriteFile(file, append(text, '+'), 0o600)
	return len(text) + 1
}

// site is a place for supervisors, one after the other.
type site struct {
	t   *testing.T
	cfg Config
}

func newSite(t *testing.T) *site {
	t.Helper()
	exe, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	dir, err := os.MkdirTemp("", "brick") // t.TempDir is too long for a socket's name
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	log := slog.New(slog.DiscardHandler)
	ports := portmap.Open(filepath.Join(dir, "ports"), "127.0.0.1", 40000, log)
	return &site{t: t, cfg: Config{Exe: exe, RunDir: dir, LogDir: dir, Listen: "127.0.0.1", Ports: ports, Log: log}}
}

func spec(path string) Spec {
	return Spec{Volume: "v", VolumeID: "id", Host: "h", Path: path, VolfileID: "v.h." + dashed(path)}
}

// supervise starts a supervisor that wants bricks at paths. At the test's end it stops
// them all.
func (s *site) supervise(paths ...string) *Supervisor {
	s.t.Helper()
	sup := New(s.cfg)
	var specs []Spec
	for _, p := range paths {
		specs = append(specs, spec(p))
	}
	sup.Want(specs)
	s.t.Cleanup(func() {
		sup.Want(nil)
		for _, p := range paths {
			sup.Gone(context.Background(), p)
		}
		sup.Close()
	})
	return sup
}

func started(t *testing.T, sup *Supervisor, path string) State {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	if err := sup.Started(ctx, path); err != nil {
		t.Fatal(err)
	}
	st := sup.State(ctx, path)
	if !st.Online || st.PID == 0 || st.Port == 0 {
		t.Fatalf("state of a started brick = %+v", st)
	}
	return st
}

func TestStartAndStop(t *testing.T) {
	s := newSite(t)
	sup := s.supervise("/a", "/b")
	a, b := started(t, sup, "/a"), started(t, sup, "/b")
	if a.Port == b.Port || a.PID == b.PID {
		t.Errorf("two bricks have states %+v and %+v", a, b)
	}
	sup.Want([]Spec{spec("/b")})
	if err := sup.Gone(t.Context(), "/a"); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Kill(a.PID, 0); err == nil {
		t.Error("the brick that is not wanted still has a process")
	}
	if got := started(t, sup, "/b"); got.PID != b.PID {
		t.Errorf("the other brick has process %d, was %d", got.PID, b.PID)
	}
}

func TestDeadBrickIsStartedAgain(t *testing.T) {
	s := newSite(t)
	sup := s.supervise("/a")
	before := started(t, sup, "/a")
	k := sup.of("/a")
	_, changed := k.now()
	if err := syscall.Kill(before.PID, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	<-changed
	if st := sup.State(t.Context(), "/a"); st.Online {
		t.Errorf("state of a dead brick = %+v", st)
	}
	sup.Retry("/a")
	after := started(t, sup, "/a")
	if after.PID == before.PID || after.Port != before.Port {
		t.Errorf("state after the restart = %+v, before = %+v", after, before)
	}
}

func TestFoundAgain(t *testing.T) {
	s := newSite(t)
	first := New(s.cfg)
	first.Want([]Spec{spec("/a")})
	before := started(t, first, "/a")
	first.Close()
	// The brick is this process's child, but the next supervisor does not know that.
	t.Cleanup(func() { syscall.Wait4(before.PID, nil, 0, nil) })
	second := s.supervise("/a")
	if after := started(t, second, "/a"); after.PID != before.PID || after.Port != before.Port {
		t.Errorf("state after the daemon's restart = %+v, before = %+v", after, before)
	}
}

func TestBrickThatCannotStart(t *testing.T) {
	s := newSite(t)
	sup := s.supervise("/bad")
	err := sup.Started(t.Context(), "/bad")
	if err == nil || err.Error() != "there is no disk" {
		t.Errorf("Started = %v, want the brick's own words", err)
	}
}

// A port that another program took after it was given does not fail the start.
func TestPortTaken(t *testing.T) {
	s := newSite(t)
	started(t, s.supervise("/taken"), "/taken")
}

func TestStray(t *testing.T) {
	s := newSite(t)
	first := New(s.cfg)
	first.Want([]Spec{spec("/a")})
	before := started(t, first, "/a")
	first.Close()
	second := New(s.cfg)
	defer second.Close()
	second.StopStray(spec("/a"))
	second.StopStray(spec("/never"))
	if err := second.Gone(t.Context(), "/a"); err != nil {
		t.Fatal(err)
	}
	awaitExit(t, before.PID)
}

// awaitExit waits for a child of this process. A supervisor that has adopted it may collect it first.
func awaitExit(t *testing.T, pid int) {
	t.Helper()
	if _, err := syscall.Wait4(pid, nil, 0, nil); err != nil && syscall.Kill(pid, 0) != syscall.ESRCH {
		t.Errorf("process %d: %v", pid, err)
	}
}

// A brick that left its volume is stopped, those that are in it and other volumes' are not.
func TestUnknown(t *testing.T) {
	s := newSite(t)
	first := New(s.cfg)
	first.Want([]Spec{spec("/left"), spec("/stays")})
	left, stays := started(t, first, "/left"), started(t, first, "/stays")
	first.Close()
	t.Cleanup(func() { syscall.Wait4(stays.PID, nil, 0, nil) }) // after second has stopped it
	second := s.supervise("/stays")
	second.StopUnknown("w", nil)
	second.StopUnknown("v", []Spec{spec("/stays")})
	awaitExit(t, left.PID)
	if now := started(t, second, "/stays"); now.PID != stays.PID {
		t.Errorf("the other has process %d, was %d", now.PID, stays.PID)
	}
}

// TestRebalance: the process of a part of a rebalance is started again when it dies, and found by the next daemon. If
// its job ended meanwhile, that daemon stops it and forgets how far it was.
func TestRebalance(t *testing.T) {
	s := newSite(t)
	s.cfg.JobDir = filepath.Join(s.cfg.RunDir, "jobs")
	part := child.Part{Job: "job", Number: 1, Kind: "drain", Subvolumes: []string{"v-client-0", "v-client-3"},
		Throttle: mgmt.Throttle{Mode: "lazy", BytesPerSecond: 4096}}
	spec := Spec{Role: child.Rebalance, Volume: "v", VolfileID: "v", Part: part, Path: PartPath(&part)}
	first := New(s.cfg)
	first.Want([]Spec{spec})
	if err := first.Started(t.Context(), spec.Path); err != nil {
		t.Fatal(err)
	}
	pid := first.State(t.Context(), spec.Path).PID
	if got, err := os.ReadFile(filepath.Join(s.cfg.JobDir, "job-1.state")); string(got) != fmt.Sprint(part) {
		t.Errorf("the process got the part %s, %v; want %v", got, err, part)
	}
	if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	for end := time.Now().Add(20 * time.Second); ; time.Sleep(10 * time.Millisecond) {
		if now := first.State(t.Context(), spec.Path); now.Online && now.PID != pid {
			pid = now.PID
			break
		}
		if time.Now().After(end) {
			t.Fatal("it is not started again")
		}
	}
	first.Close()

	second := New(s.cfg)
	defer second.Close()
	second.Want([]Spec{spec})
	if err := second.Started(t.Context(), spec.Path); err != nil || second.State(t.Context(), spec.Path).PID != pid {
		t.Errorf("the next daemon does not find it: %v", err)
	}
	second.Close()

	third := New(s.cfg)
	defer third.Close()
	third.StopUnknown("v", nil)
	third.KeepJobs([]string{"other"})
	for end := time.Now().Add(20 * time.Second); syscall.Kill(pid, 0) == nil; time.Sleep(10 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatal("a rebalance that has ended goes on")
		}
		syscall.Wait4(pid, nil, syscall.WNOHANG, nil) // it is this process's child, and nobody waits for it
	}
	if left, err := os.ReadDir(s.cfg.JobDir); len(left) > 0 || err != nil {
		t.Errorf("left are %v, %v", left, err)
	}
}

// A part of a rebalance that has ended leaves nothing in the run directory.
func TestEndedRebalanceLeavesNoFiles(t *testing.T) {
	s := newSite(t)
	s.cfg.JobDir = filepath.Join(s.cfg.RunDir, "jobs")
	part := child.Part{Job: "job", Kind: "drain", Subvolumes: []string{"v-client-0"}}
	spec := Spec{Role: child.Rebalance, Volume: "v", VolfileID: "v", Part: part, Path: PartPath(&part)}
	procs := New(s.cfg)
	defer procs.Close()
	procs.Want([]Spec{spec})
	if err := procs.Started(t.Context(), spec.Path); err != nil {
		t.Fatal(err)
	}
	procs.Want(nil)
	if err := procs.Gone(t.Context(), spec.Path); err != nil {
		t.Fatal(err)
	}
	for _, file := range []string{PidFile(s.cfg.RunDir, &spec), lastWords(s.cfg.RunDir, &spec),
		Socket(s.cfg.RunDir, &spec)} {
		if _, err := os.Lstat(file); err == nil {
			t.Errorf("%s is left", file)
		}
	}
}

// logLines counts the lines of a log.
type logLines struct{ atomic.Int64 }

func (l *logLines) Write(line []byte) (int, error) {
	l.Add(1)
	time.Sleep(time.Millisecond) // else a loop without a pause would stop the test's clock
	return len(line), nil
}

// A brick is not wanted any more, and its pid file cannot be read. That is logged now and then, not all the time.
func TestLastingErrorOfUnwantedBrick(t *testing.T) {
	s, lines := newSite(t), &logLines{}
	s.cfg.RunDir, s.cfg.Log = os.DevNull, slog.New(slog.NewTextHandler(lines, nil))
	synctest.Test(t, func(t *testing.T) {
		sup := New(s.cfg)
		defer sup.Close()
		sup.Want([]Spec{spec("/a")})
		sup.Want(nil)
		time.Sleep(10 * time.Second)
	})
	if n := lines.Load(); n == 0 || n > 100 {
		t.Errorf("it has logged %d lines in 10 s", n)
	}
}
