package rebalance

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
)

// TestThrottleActsAtOnce: a limit that was far too low is raised. Neither the worker that rests nor the next one waits
// for what the old limit has asked.
func TestThrottleActsAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p pace
		idle := func(context.Context) bool { return false }
		p.set(mgmt.Throttle{BytesPerSecond: 50})
		time.AfterFunc(time.Second, func() { p.set(mgmt.Throttle{BytesPerSecond: 50, Paused: true}) })
		time.AfterFunc(time.Minute, func() { p.set(mgmt.Throttle{BytesPerSecond: 1 << 20}) })
		begin := time.Now()
		for _, want := range []time.Duration{time.Minute, time.Minute + time.Second} {
			if p.rest(t.Context(), 0, 1<<20, idle); time.Since(begin) != want {
				t.Errorf("it goes on after %v, want %v", time.Since(begin), want)
			}
		}
	})
}

// TestWorkersShareTheirTime: beside programs, many workers together get no more of the time than a mode gives one.
func TestWorkersShareTheirTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p pace
		p.set(mgmt.Throttle{Mode: "normal"})
		const piece, all = 10 * time.Millisecond, time.Minute
		ctx, stop := context.WithTimeout(t.Context(), all)
		defer stop()
		var pieces atomic.Int64
		var workers sync.WaitGroup
		for range 32 {
			workers.Go(func() {
				for ctx.Err() == nil {
					time.Sleep(piece)
					pieces.Add(1)
					p.rest(ctx, piece, 0, func(context.Context) bool { return true })
				}
			})
		}
		workers.Wait()
		if share := float64(pieces.Load()) * float64(piece) / float64(all); share < 0.2 || share > 0.3 {
			t.Errorf("they have worked for %.2f of the time, want a quarter", share)
		}
	})
}
