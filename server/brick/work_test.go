package brick

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
)

func TestPartRunsOnlyWhileAskedFor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		running, finish := false, make(chan error)
		js := newJobs(t.Context(), map[string]jobFunc{"count": func(ctx context.Context, p *part) error {
			running = true
			defer func() { running = false }()
			p.update(func(p *mgmt.RebalanceProgress) { p.Cursor += "+" })
			select {
			case <-ctx.Done():
				return ctx.Err()
			case err := <-finish:
				return err
			}
		}})
		q := &mgmt.Work{Job: "first", Kind: "count", From: mgmt.RebalanceProgress{Cursor: "recorded"}}
		expect := func(when string, runs bool, state mgmt.RebalanceState, cursor string) {
			t.Helper()
			var p *mgmt.RebalanceProgress
			for range 3 {
				p, _ = js.work(t.Context(), q)
				synctest.Wait()
			}
			if running != runs || p.State != state || p.Cursor != cursor {
				t.Fatalf("%s: running is %v, with %+v", when, running, p)
			}
		}
		expect("started", true, mgmt.RebalanceRuns, "recorded+")
		q.Throttle.Paused = true
		expect("paused", false, mgmt.RebalanceRuns, "recorded+")
		q.Throttle.Paused = false
		expect("resumed", true, mgmt.RebalanceRuns, "recorded++")
		time.Sleep(2 * workLease)
		expect("after the lease ended", true, mgmt.RebalanceRuns, "recorded+++")
		q.Job = "second"
		expect("replaced", true, mgmt.RebalanceRuns, "recorded+")
		finish <- errors.New("broken")
		expect("failed", false, mgmt.RebalanceFailed, "recorded+")
	})
}
