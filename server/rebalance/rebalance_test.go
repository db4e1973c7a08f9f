package rebalance

import (
	"context"
	"log/slog"
	"path/filepath"
	"testing"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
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
	for sleep(ctx, time.Millisecond) == nil {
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
	for _, want := range []mgmt.RebalanceState{mgmt.RebalanceRuns, mgmt.RebalancePaused, mgmt.RebalanceRuns} {
		running(t, dir, func(c *mgmt.Client) {
			if p, err := mgmt.AskRebalance.Call(t.Context(), c, nil); err != nil || p.State != want {
				t.Errorf("the process begins as %+v, %v; want %s", p, err, want)
			}
			other := &mgmt.Throttle{Paused: want == mgmt.RebalanceRuns}
			if err := mgmt.AskThrottle.Do(t.Context(), c, other); err != nil {
				t.Error(err)
			}
		})
	}
}
