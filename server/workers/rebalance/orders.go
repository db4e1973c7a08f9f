package rebalance

import (
	"context"
	"sync"
	"time"

	"github.com/gofs/gofs/internal/rules/throttle"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/xlators/fop"
)

// orders are what the administrator has said about the job's speed: its throttle mode, a limit, or a pause. The methods
// are safe for concurrent use.
type orders struct {
	mu      sync.Mutex
	how     mgmt.Throttle // guarded by mu
	goOn    chan struct{} // guarded by mu; closed when it is not paused any more; nil: it is not
	changed chan struct{} // guarded by mu; closed when the limit changes
	next    time.Time     // guarded by mu; when the next bytes may go, if their rate is limited
}

func (o *orders) set(how mgmt.Throttle) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if how.BytesPerSecond != o.how.BytesPerSecond {
		// Waits for a limit that was too low would last for hours. So they end with it.
		if o.changed != nil {
			close(o.changed)
		}
		o.changed, o.next = make(chan struct{}), time.Time{}
	}
	o.how = how
	switch {
	case how.Paused && o.goOn == nil:
		o.goOn = make(chan struct{})
	case !how.Paused && o.goOn != nil:
		close(o.goOn)
		o.goOn = nil
	}
}

func (o *orders) isPaused() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.how.Paused
}

// parts returns the job's fop.BusyReq.Parts.
func (o *orders) parts() uint8 {
	o.mu.Lock()
	defer o.mu.Unlock()
	return throttle.PartsOf(o.how.Mode)
}

// mostAtOnce is the highest value of atOnce, and a multiple of the others.
const mostAtOnce = 24

// atOnce returns how many files are moved at the same time, and in how many directories.
func (o *orders) atOnce() int {
	switch o.parts() {
	case throttle.Lazy:
		return 2
	case throttle.Aggressive:
		return mostAtOnce
	}
	return 8
}

// asking returns a throttle.Ask that puts its question to bricks. A rest ends when the mode becomes aggressive.
func (o *orders) asking(bricks func(context.Context, *fop.BusyReq) fop.BusyReply) throttle.Ask {
	return func(ctx context.Context, took time.Duration) fop.BusyReply {
		parts := o.parts()
		if parts == throttle.Aggressive {
			return fop.BusyReply{}
		}
		return bricks(ctx, &fop.BusyReq{Req: own, Took: took, Parts: parts})
	}
}

// keepToLimit waits after size bytes have been moved, if their rate is limited.
func (o *orders) keepToLimit(ctx context.Context, size uint64) {
	o.mu.Lock()
	wait, changed := time.Duration(0), o.changed
	if rate := o.how.BytesPerSecond; rate > 0 {
		wait = max(time.Until(o.next), 0) + time.Duration(float64(size)/float64(rate)*float64(time.Second))
		o.next = time.Now().Add(wait)
	}
	o.mu.Unlock()
	if wait > 0 {
		select {
		case <-time.After(wait):
		case <-changed:
		case <-ctx.Done():
		}
	}
}

// awaitResume returns when the work is not paused, or ctx has ended.
func (o *orders) awaitResume(ctx context.Context) {
	o.mu.Lock()
	paused := o.goOn
	o.mu.Unlock()
	if paused != nil {
		select {
		case <-paused:
		case <-ctx.Done():
		}
	}
}
