package healing

import (
	"context"
	"time"

	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/internal/throttle"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A Turn divides the heal of one inode into pieces for the throttle. It is used by one goroutine.
type Turn struct {
	h      *Bricks
	began  time.Time
	beside bool
	waited time.Duration // for the last lock
}

// Turn waits until the first piece may begin. The caller must hold no lock. For the same reason as in mostPerInode, it
// does not wait out the rests of longer pieces.
func (h *Bricks) Turn(ctx context.Context) *Turn {
	t := &Turn{h: h}
	t.begin(ctx, func(ctx context.Context, took time.Duration) fop.BusyReply {
		r, _ := h.ask(ctx, took)
		r.Rest = min(r.Rest, 2*throttle.Normal*mostPerInode)
		return r
	})
	return t
}

// mostPerInode limits what is reported for the last piece of an inode, which for most is the only one. Healing has to
// outrun new damage, and each change in a directory that a brick lacks adds an inode.
const mostPerInode = 2 * time.Millisecond

// End finishes the last piece. The next turn reports it, and rests for it.
func (t *Turn) End() { t.h.unreported.Add(int64(min(time.Since(t.began), mostPerInode))) }

// Next ends a piece and waits to begin another. The caller must hold no lock that clients need, apart from the healers'
// lock. Clients need that if the set has no quorum without the stale brick, so then there is no rest.
func (t *Turn) Next(ctx context.Context) {
	t.h.unreported.Add(int64(time.Since(t.began)))
	t.begin(ctx, func(ctx context.Context, took time.Duration) fop.BusyReply {
		r, online := t.h.ask(ctx, took)
		if online.Len() < len(t.h.children) && (online == 0 || !t.h.quorum.Met(online&^quorum.Of(online.Lowest()))) {
			return fop.BusyReply{}
		}
		return r
	})
}

func (t *Turn) begin(ctx context.Context, ask throttle.Ask) {
	t.beside = !t.h.urgent && throttle.Rest(ctx, ask, time.Duration(t.h.unreported.Swap(0)))
	t.began = time.Now()
}

// ask is a throttle.Ask that also returns the bricks that have answered.
func (h *Bricks) ask(ctx context.Context, took time.Duration) (r fop.BusyReply, online quorum.Set) {
	q := &fop.BusyReq{Req: fop.Req{Caller: Caller()}, Took: took, Parts: throttle.Normal}
	for i, a := range xlator.Wind(ctx, h.children, xlator.OfBrick(xlator.Brick.Busy), q) {
		if a.Err == nil {
			r = throttle.Join(q, r, *a.Reply)
		}
		if !fop.IsDown(a.Err) {
			online |= quorum.Of(i)
		}
	}
	return r, online
}

// Wait takes a lock, without counting the wait as work. Its errors are those of Lock.Take.
func (t *Turn) Wait(ctx context.Context, l *Lock) error {
	begin := time.Now()
	err := l.Take(ctx, fop.LockWait)
	t.waited = time.Since(begin)
	t.began = t.began.Add(t.waited)
	return err
}

// Waited returns how long the last Wait took.
func (t *Turn) Waited() time.Duration { return t.waited }

// Beside reports whether applications were active when the piece began.
func (t *Turn) Beside() bool { return t.beside }

// Much returns few while applications are active, and otherwise many.
func (t *Turn) Much(few, many int) int {
	if t.beside {
		return few
	}
	return many
}
