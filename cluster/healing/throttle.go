package healing

import (
	"context"
	"sync"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// Healing yields to applications by working in pieces. While applications are using the bricks, the pieces are small,
// and each is followed by a pause several times as long. That limits healing to a fixed share of the time, whether the
// bottleneck is CPU, disk or network. Concurrent heals split that share.

const (
	// share limits healing to 1/share of the time while applications are active.
	share = 10
	// These cap the time, including the pause, for an inode, a window of a large file and a name in a batch, which
	// guarantees a minimum rate. Inodes get little, since each change in a directory that a brick lacks adds another
	// one to heal.
	forInode  = 10 * time.Millisecond
	forWindow = 40 * time.Millisecond
	forName   = 8 * time.Millisecond
	// mostRest caps a pause when many heals are running.
	mostRest = time.Second
)

// WindowsAfter returns how many windows to heal under the next range lock while applications are active, given how long
// the last stretch took. Each lock makes a writer sync the file and release its lease, so with single windows a busy
// machine would spend much of its time locking. We add a window for each forWindow taken, up to atOnce; any more would
// run sequentially and delay writers.
func WindowsAfter(took time.Duration, atOnce int) int { return min(1+int(took/forWindow), atOnce) }

// A throttle paces the healing of one set. The zero value is ready to use.
type throttle struct {
	mu     sync.Mutex
	beside bool          // guarded by mu; applications were active at the last check
	next   time.Time     // guarded by mu; when the next piece may begin
	usual  time.Duration // guarded by mu; the time allotted to the last piece
}

// begin books a piece, and returns the pause before it and the time allotted. beside is set if applications are active.
func (p *throttle) begin(beside bool, now time.Time) (rest, booked time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.beside = beside
	if !beside || p.next.Before(now) {
		p.next = now
	}
	rest = min(p.next.Sub(now), mostRest)
	p.next = now.Add(rest + p.usual)
	return rest, p.usual
}

// end corrects a piece's booking by how long it took, up to most.
func (p *throttle) end(booked, took, most time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.usual = min(share*took, most)
	p.next = p.next.Add(p.usual - booked)
}

// A Turn paces the successive pieces of one inode's heal. It is used by one goroutine.
type Turn struct {
	h      *Bricks
	began  time.Time
	booked time.Duration
	most   time.Duration
}

// Turn waits until the first piece may begin. The caller must hold no lock that clients need.
func (h *Bricks) Turn(ctx context.Context) *Turn {
	t := &Turn{h: h}
	t.begin(ctx)
	return t
}

func (t *Turn) begin(ctx context.Context) {
	var rest time.Duration
	if rest, t.booked = t.h.throttle.begin(!t.h.urgent && t.h.besidePrograms(ctx), time.Now()); rest > 0 {
		timer := time.NewTimer(rest)
		defer timer.Stop()
		select {
		case <-timer.C:
		case <-ctx.Done():
		}
	}
	t.began, t.most = time.Now(), forInode
}

// End finishes the last piece.
func (t *Turn) End() { t.h.throttle.end(t.booked, time.Since(t.began), t.most) }

// Wait takes a lock, without counting the wait as work. Its errors are those of Lock.Take.
func (t *Turn) Wait(ctx context.Context, l *Lock) error {
	begin := time.Now()
	err := l.Take(ctx, fop.LockWait)
	t.began = t.began.Add(time.Since(begin))
	return err
}

// Next ends a piece and waits to begin another. The caller must hold no lock that clients need.
func (t *Turn) Next(ctx context.Context) {
	t.End()
	t.begin(ctx)
}

// Names adds n names to this piece's time limit.
func (t *Turn) Names(n int) { t.most += time.Duration(n) * forName }

// Windows adds n windows to this piece's time limit.
func (t *Turn) Windows(n int64) { t.most += time.Duration(n) * forWindow }

// Beside reports whether applications were active when the last piece began.
func (t *Turn) Beside() bool {
	t.h.throttle.mu.Lock()
	defer t.h.throttle.mu.Unlock()
	return t.h.throttle.beside
}

// Much returns few while applications are active, and otherwise many.
func (t *Turn) Much(few, many int) int {
	if t.Beside() {
		return few
	}
	return many
}

// besidePrograms asks the bricks whether applications are active.
func (h *Bricks) besidePrograms(ctx context.Context) bool {
	q := &fop.Req{Caller: Caller()}
	for _, a := range xlator.Wind(ctx, h.children, xlator.OfBrick(xlator.Brick.Busy), q) {
		if a.Err == nil && a.Reply.Yes {
			return true
		}
	}
	return false
}
