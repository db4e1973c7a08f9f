package healing

import (
	"context"
	"math"
	"time"

	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/internal/rules/throttle"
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

// mostPerInode limits what is reported for the work on one inode, apart from the contents of large files. Healing has
// to outrun new damage, and each change in a directory that a brick lacks adds an inode.
const mostPerInode = 2 * time.Millisecond

// longestRest limits the rest after so many inodes, for which healing does not wait out the rests of other jobs.
func longestRest(inodes int) time.Duration {
	return 2 * throttle.Normal * mostPerInode * time.Duration(inodes)
}

// Turn waits until the first piece may begin. The caller must hold no lock.
func (h *Bricks) Turn(ctx context.Context) *Turn {
	t := &Turn{h: h}
	t.begin(ctx, longestRest(1), func(ctx context.Context, took time.Duration) fop.BusyReply {
		r, _ := h.ask(ctx, took)
		return r
	})
	return t
}

// End finishes the last piece, which for most inodes is the only one. The next turn reports it, and rests for it.
func (t *Turn) End() { t.h.unreported.Add(int64(min(time.Since(t.began), mostPerInode))) }

// Next ends a piece of a file's contents and waits to begin another. The caller must hold no lock that clients need,
// apart from the healers' lock. Clients need that if the set has no quorum without the stale brick, so then there is no
// rest.
func (t *Turn) Next(ctx context.Context) { t.next(ctx, time.Since(t.began), math.MaxInt64) }

// NextNames is Next for a piece of a directory, in which so many names were healed.
func (t *Turn) NextNames(ctx context.Context, names int) {
	t.next(ctx, min(time.Since(t.began), time.Duration(1+names)*mostPerInode), longestRest(1+names))
}

func (t *Turn) next(ctx context.Context, took, longest time.Duration) {
	t.h.unreported.Add(int64(took))
	t.begin(ctx, longest, func(ctx context.Context, took time.Duration) fop.BusyReply {
		r, online := t.h.ask(ctx, took)
		if online.Len() < len(t.h.children) && (online == 0 || !t.h.quorum.Met(online&^quorum.Of(online.Lowest()))) {
			return fop.BusyReply{}
		}
		return r
	})
}

func (t *Turn) begin(ctx context.Context, longest time.Duration, ask throttle.Ask) {
	t.beside = !t.h.urgent && throttle.RestAtMost(ctx, ask, time.Duration(t.h.unreported.Swap(0)), longest)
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
