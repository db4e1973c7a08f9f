package brick

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/gofs/gofs/internal/disk/diskstats"
	"github.com/gofs/gofs/internal/rules/timeouts"
	"github.com/gofs/gofs/internal/sleep"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/xlators/brick/posix"
)

// A watchdog decides whether the brick's disk hangs. Clients cannot: a late request may wait for another client, or
// behind a long queue. And if each of them guessed, they could eject different bricks of one set.
//
// A disk hangs if it writes nothing for network.frame-timeout, although the brick has given it a health check to
// write. The brick then tells all clients, which eject it if its set can do without it (afr/eject.go).
type watchdog struct {
	written diskstats.Counter
	check   func()               // writes to the disk, and waits for that
	waited  func() time.Duration // how long the oldest request has
	limit   func() time.Duration // 0: no disk hangs
	tell    func(reason string)  // tells all clients
	log     *slog.Logger

	mu           sync.Mutex
	hangs        bool      // guarded by mu
	began, until time.Time // guarded by mu; of the last hang
}

func (b *process) newWatchdog() *watchdog {
	return &watchdog{written: diskstats.Of(b.cfg.Path), waited: b.srv.LongestWait, tell: b.srv.TellHung, log: b.cfg.Log,
		check: func() { _ = posix.CheckDisk(b.stack.Posix) }, // a disk that fails is watchDisk's business
		limit: func() time.Duration {
			b.mu.Lock()
			defer b.mu.Unlock()
			return b.opts.frame
		}}
}

// run watches the disk until ctx ends. It writes only if a request is late and the disk is silent, so it neither wakes
// an idle disk nor adds to the work of a busy one.
func (w *watchdog) run(ctx context.Context) {
	for sleep.For(ctx, timeouts.Heartbeat) == nil {
		if w.limit() == 0 || w.waited() < timeouts.Heartbeat/2 {
			continue
		}
		if before := w.written(); sleep.For(ctx, diskstats.Step) == nil && w.written() == before {
			w.written.Watch(w.check, w.judge)
			w.judge(0)
		}
	}
}

// judge takes the time for which the disk has written nothing during a check. It was silent for a step before that.
func (w *watchdog) judge(stalled time.Duration) {
	silent, limit := stalled+diskstats.Step, w.limit()
	hangs := stalled > 0 && limit > 0 && silent >= limit
	w.note(hangs, silent)
	if hangs {
		w.tell(fmt.Sprintf("its disk has written nothing for %v", silent))
	}
}

// note records a verdict, and logs it if it is new.
func (w *watchdog) note(hangs bool, silent time.Duration) {
	w.mu.Lock()
	did := w.hangs
	if w.hangs = hangs; hangs && !did {
		w.began = time.Now().Add(-silent)
	}
	if hangs || did {
		w.until = time.Now()
	}
	w.mu.Unlock()
	switch {
	case hangs && !did:
		w.log.Warn("the brick's disk hangs; clients go on without it if they can", "for", silent)
	case did && !hangs:
		w.log.Info("the brick's disk no longer hangs")
	}
}

// lastHang returns nil if there has been none.
func (w *watchdog) lastHang() *mgmt.Hang {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.began.IsZero() {
		return nil
	}
	return &mgmt.Hang{Over: !w.hangs, Lasted: w.until.Sub(w.began).Round(time.Second), Ago: time.Since(w.until)}
}
