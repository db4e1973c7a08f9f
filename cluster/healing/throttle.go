package healing

import (
	"context"
	"sync"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// Healing gives way to programs. It is done in pieces. While programs are at work on the set's bricks the pieces are
// small, and after each there is a rest that is some times as long. So healing takes its part of the time whatever is
// scarce: processors, disks or the network. What is healed side by side shares that part.

const (
	// share of the time is for healing beside programs: one part in so many.
	share = 10
	// An inode, a window of a large file, and a name among others have at most this time, rest and all. So healing does
	// not become slower than that, whatever programs do. Inodes have little: what is changed in a directory that a
	// brick lacks is one more inode to heal.
	forInode  = 10 * time.Millisecond
	forWindow = 40 * time.Millisecond
	forName   = 8 * time.Millisecond
	// mostRest bounds a rest when many share.
	mostRest = time.Second
)

// WindowsAfter returns how many windows the next stretch of a file has beside programs, if the last one took so long.
// A stretch is what is healed under one lock, for which a writer has to sync the file and give up its lease. With one
// window in each, a busy machine would spend much of its time on locks. So there is one more window for each forWindow
// that the last stretch took. Beyond atOnce they would be healed one after the other, and writers would wait longer.
func WindowsAfter(took time.Duration, atOnce int) int { return min(1+int(took/forWindow), atOnce) }

// A throttle spreads the pieces of one set's healing over time. Its zero value has had none.
type throttle struct {
	mu     sync.Mutex
	beside bool          // guarded by mu; programs were at work when last asked
	next   time.Time     // guarded by mu; when the next piece may begin
	usual  time.Duration // guarded by mu; what the last piece had
}

// begin books a piece and returns how long to rest before it, and the time that it has.
// beside: programs are at work.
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

// end corrects what was booked for a piece by how long it took; it has no more than most.
func (p *throttle) end(booked, took, most time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.usual = min(share*took, most)
	p.next = p.next.Add(p.usual - booked)
}

// A Turn is one piece of work after the other of what heals one inode. It is used by one
// goroutine.
type Turn struct {
	h      *Bricks
	began  time.Time
	booked time.Duration
	most   time.Duration
}

// Turn begins a first piece when healing may go on. No lock of clients is held.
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

// Wait takes a lock that programs may have. To wait for them is no work.
func (t *Turn) Wait(ctx context.Context, l *Lock) error {
	begin := time.Now()
	err := l.Take(ctx, fop.LockWait)
	t.began = t.began.Add(time.Since(begin))
	return err
}

// Next ends a piece and begins another. No lock of clients is held.
func (t *Turn) Next(ctx context.Context) {
	t.End()
	t.begin(ctx)
}

// Names says that n names are healed together in this piece.
func (t *Turn) Names(n int) { t.most += time.Duration(n) * forName }

// Windows says that so many windows of a file are looked at in this piece.
func (t *Turn) Windows(n int64) { t.most += time.Duration(n) * forWindow }

// Beside reports whether programs were at work when the last piece began.
func (t *Turn) Beside() bool {
	t.h.throttle.mu.Lock()
	defer t.h.throttle.mu.Unlock()
	return t.h.throttle.beside
}

// Much is how much to do in one piece: few beside programs, else many.
func (t *Turn) Much(few, many int) int {
	if t.Beside() {
		return few
	}
	return many
}

// besidePrograms asks the bricks whether programs are at work there.
func (h *Bricks) besidePrograms(ctx context.Context) bool {
	q := &fop.Req{Caller: Caller()}
	for _, a := range xlator.Wind(ctx, h.children, xlator.OfBrick(xlator.Brick.Busy), q) {
		if a.Err == nil && a.Reply.Yes {
			return true
		}
	}
	return false
}
