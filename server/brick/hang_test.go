package brick

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/internal/rules/timeouts"
)

// In each case a request waits for five minutes, unless the case says otherwise.
func TestWatchdog(t *testing.T) {
	const long = 5 * time.Minute
	for name, c := range map[string]struct {
		idle, off   bool
		check       time.Duration // how long a check takes
		writesEvery time.Duration // 0: the disk writes nothing
		checked     bool
		hangs       bool
	}{
		"no request waits":           {idle: true, check: long},
		"it waits for a lock":        {checked: true},
		"a busy disk":                {check: long, writesEvery: time.Second / 10},
		"a disk that barely writes":  {check: long, writesEvery: timeouts.Frame - 2*time.Second, checked: true},
		"a slow disk without counts": {check: timeouts.Frame - 2*time.Second, checked: true},
		"a disk that hangs":          {check: long, checked: true, hangs: true},
		"without a limit":            {off: true, check: long},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				began := time.Now()
				var checks, told atomic.Int32
				w := &watchdog{log: slog.New(slog.DiscardHandler), tell: func(string) { told.Add(1) },
					check: func() { checks.Add(1); time.Sleep(c.check) }}
				w.written = func() uint64 {
					if c.writesEvery == 0 {
						return 0
					}
					return uint64(time.Since(began) / c.writesEvery)
				}
				w.waited = func() time.Duration {
					if c.idle || time.Since(began) > long {
						return 0
					}
					return time.Since(began)
				}
				w.limit = func() time.Duration {
					if c.off {
						return 0
					}
					return timeouts.Frame
				}
				ctx, cancel := context.WithCancel(t.Context())
				var running sync.WaitGroup
				defer running.Wait()
				defer cancel()
				running.Go(func() { w.run(ctx) })

				if time.Sleep(timeouts.Frame); told.Load() > 0 {
					t.Error("clients were told before the limit")
				}
				time.Sleep(2 * timeouts.Heartbeat)
				if h := w.lastHang(); (told.Load() > 0) != c.hangs || c.hangs && h.Over {
					t.Errorf("clients were told %d times soon after the limit; the hang is %+v", told.Load(), h)
				}
				time.Sleep(long)
				if h := w.lastHang(); (h != nil) != c.hangs || c.hangs && (!h.Over || h.Lasted < long || h.Ago == 0) {
					t.Errorf("in the end the hang is %+v", h)
				}
				if (checks.Load() > 0) != c.checked {
					t.Errorf("the disk was checked %d times", checks.Load())
				}
			})
		})
	}
}
