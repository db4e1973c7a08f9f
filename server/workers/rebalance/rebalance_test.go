package rebalance

import (
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/internal/sleep"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/tests/tier"
	"github.com/gofs/gofs/xlators/testing/mem"
	"github.com/gofs/gofs/xlators/xlator"
)

// running calls f with a connection to a process that keeps its files in dir, and finds no daemon.
func running(t *testing.T, dir string, f func(*mgmt.Client)) {
	t.Helper()
	cfg := Config{Daemon: filepath.Join(dir, "none"), VolfileID: "v", PidFile: filepath.Join(dir, "pid"), Job: "job",
		Socket: filepath.Join(dir, "socket"), StateFile: filepath.Join(dir, "state"),
		Log: slog.New(slog.DiscardHandler)}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	ended := make(chan error)
	go func() { ended <- Run(ctx, cfg) }()
	defer func() {
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	}()
	for sleep.For(ctx, time.Millisecond) == nil {
		if c, err := mgmt.Dial(ctx, cfg.Socket); err == nil {
			defer c.Close()
			f(c)
			return
		}
	}
	t.Error("the process does not listen")
}

// A process that follows a paused one is paused before the daemon has told it so.
func TestPauseOutlivesProcess(t *testing.T) {
	dir := t.TempDir()
	for _, want := range []mgmt.JobState{mgmt.JobRuns, mgmt.JobPaused, mgmt.JobRuns} {
		running(t, dir, func(c *mgmt.Client) {
			if p, err := mgmt.AskRebalance.Call(t.Context(), c, nil); err != nil || p.State != want {
				t.Errorf("the process begins as %+v, %v; want %s", p, err, want)
			}
			other := &mgmt.Throttle{Paused: want == mgmt.JobRuns}
			if err := mgmt.AskThrottle.Do(t.Context(), c, other); err != nil {
				t.Error(err)
			}
		})
	}
}

// absent is a brick that never connects. It tells when its graph is closed.
type absent struct {
	xlator.Xlator
	events chan<- string
}

func (absent) Watch(func(xlator.Event)) {}

func (a absent) Close() error {
	a.events <- "closed"
	return nil
}

// playDaemon hands out a volfile at a socket until end is called.
func playDaemon(t *testing.T, socket string, leaderless *atomic.Bool) (end func()) {
	l, err := mgmt.ListenAdmin(socket)
	if err != nil {
		t.Fatal(err)
	}
	r := mgmt.Routes{}
	mgmt.NodeInfo.Handle(r, func(context.Context, *mgmt.None) (*mgmt.Node, error) {
		return &mgmt.Node{Leaderless: leaderless.Load()}, nil
	})
	mgmt.Volfile.Handle(r, func(context.Context, *mgmt.VolfileReq) (*mgmt.VolfileReply, error) {
		return &mgmt.VolfileReply{Text: "volume a\n type test/absent\nend-volume\n" +
			"volume b\n type test/memory\nend-volume\n" +
			"volume v\n type cluster/distribute\n subvolumes a b\nend-volume\n"}, nil
	})
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() { mgmt.ServeAdmin(ctx, l, r, slog.New(slog.DiscardHandler)) })
	return func() { cancel(); wg.Wait() }
}

// Only the node's daemon can tell a process that its job was stopped. So a process works only while that answers,
// and is not cut off from the pool.
func TestNoWorkWithoutDaemon(t *testing.T) {
	tier.Slow(t)
	dir, events := t.TempDir(), make(chan string, 100)
	cfg := Config{Daemon: filepath.Join(dir, "daemon"), VolfileID: "v", PidFile: filepath.Join(dir, "pid"), Job: "job",
		Socket: filepath.Join(dir, "socket"), StateFile: filepath.Join(dir, "state"),
		Log: slog.New(slog.DiscardHandler)}
	cfg.Types = map[string]xlator.New{"test/memory": mem.New,
		"test/absent": func(xlator.Env, xlator.Options, []xlator.Xlator) (xlator.Xlator, error) {
			events <- "built"
			return absent{subvolumes(t, 1)[0], events}, nil
		}}
	await := func(want string) {
		t.Helper()
		select {
		case got := <-events:
			if got != want {
				t.Fatalf("the graph is %s, want %s", got, want)
			}
		case <-time.After(30 * time.Second):
			t.Fatalf("the graph is not %s", want)
		}
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var leaderless atomic.Bool
	end := playDaemon(t, cfg.Daemon, &leaderless)
	wg.Go(func() {
		if err := Run(ctx, cfg); err != nil {
			t.Error(err)
		}
	})
	await("built")
	end()
	await("closed")
	defer playDaemon(t, cfg.Daemon, &leaderless)()
	await("built")
	leaderless.Store(true)
	await("closed")
	leaderless.Store(false)
	await("built")
}

// A process that the pool's level has left behind makes way for the daemon's release, and does not fail its job.
func TestOutdatedProcessExits(t *testing.T) {
	dir := t.TempDir()
	cfg := Config{Daemon: filepath.Join(dir, "daemon"), VolfileID: "v", PidFile: filepath.Join(dir, "pid"), Job: "job",
		Socket: filepath.Join(dir, "socket"), StateFile: filepath.Join(dir, "state"),
		Log: slog.New(slog.DiscardHandler)}
	cfg.Types = map[string]xlator.New{
		"test/absent": func(xlator.Env, xlator.Options, []xlator.Xlator) (xlator.Xlator, error) {
			return nil, feature.Supported().Check("the volume", feature.Newest+1, "this gofs")
		}}
	defer playDaemon(t, cfg.Daemon, new(atomic.Bool))()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	if err := Run(ctx, cfg); !errors.As(err, new(*feature.Error)) {
		t.Errorf("the process ends with %v", err)
	}
	if s, err := loadState(cfg.StateFile, cfg.Job); err != nil || s.isOver() {
		t.Errorf("the next process would not continue; error: %v", err)
	}
}
