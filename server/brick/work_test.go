package brick

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
)

func TestPartRunsOnlyWhileAskedFor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var running atomic.Bool
		finish := make(chan error)
		js := newJobs(t.Context(), map[string]jobFunc{"count": func(ctx context.Context, p *part) error {
			running.Store(true)
			defer running.Store(false)
			p.update(func(p *mgmt.JobProgress) { p.Cursor += "+" })
			select {
			case <-ctx.Done():
				return ctx.Err()
			case err := <-finish:
				return err
			}
		}})
		q := &mgmt.Work{Job: "first", Kind: "count", From: mgmt.JobProgress{Cursor: "recorded"}}
		expect := func(when string, runs bool, state mgmt.JobState, cursor string) {
			t.Helper()
			var p *mgmt.JobProgress
			for range 3 {
				p, _ = js.work(t.Context(), q)
				synctest.Wait()
			}
			if running.Load() != runs || p.State != state || p.Cursor != cursor {
				t.Fatalf("%s: running is %v, with %+v", when, running.Load(), p)
			}
		}
		expect("started", true, mgmt.JobRuns, "recorded+")
		q.Throttle.Paused = true
		expect("paused", false, mgmt.JobRuns, "recorded+")
		q.Throttle.Paused = false
		expect("resumed", true, mgmt.JobRuns, "recorded++")
		time.Sleep(2 * workLease)
		expect("after the lease ended", true, mgmt.JobRuns, "recorded+++")
		q.Job = "second"
		expect("replaced", true, mgmt.JobRuns, "recorded+")
		finish <- errors.New("broken")
		expect("failed", false, mgmt.JobFailed, "recorded+")
	})
}
