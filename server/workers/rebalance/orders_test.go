package rebalance

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
)

// TestThrottleActsAtOnce: a limit that was far too low is raised. Neither the worker that rests nor the next one waits
// for what the old limit has asked.
func TestThrottleActsAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p orders
		p.set(mgmt.Throttle{BytesPerSecond: 50})
		time.AfterFunc(time.Second, func() { p.set(mgmt.Throttle{BytesPerSecond: 50, Paused: true}) })
		time.AfterFunc(time.Minute, func() { p.set(mgmt.Throttle{BytesPerSecond: 1 << 20}) })
		begin := time.Now()
		for _, want := range []time.Duration{time.Minute, time.Minute + time.Second} {
			if p.keepToLimit(t.Context(), 1<<20); time.Since(begin) != want {
				t.Errorf("it goes on after %v, want %v", time.Since(begin), want)
			}
		}
	})
}
