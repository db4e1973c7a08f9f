package lease

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/gofs/gofs/xlators/fop"
)

// The blame for a missed write is on the good copies, and vanishes with them if the file has no name. Where one brick
// is a quorum, only the clients that have the file open can then tell that the remaining copy is stale. So a client
// remembers which copies it has seen blamed, until all bricks together say otherwise.
//
// For example, brick 0 is full and misses a write to a deleted file. Brick 1 then loses power, and its copy. The
// program gets ESTALE, and not what brick 0 has.
//
// A healer may have been first, and nobody tells the client. So it reviews such a file until that is healed.

// reviewPause is the time between two reviews.
const reviewPause = time.Second

// reviews are the inodes that have a stale copy. The zero value is ready to use.
type reviews struct {
	mu  sync.Mutex
	due map[fop.GFID]struct{} // guarded by mu; nil unless Table.review is running
}

// WasStale returns the children whose copies of g had missed a change of data when this client last knew. It knows that
// only while g is referenced, and where one brick is a quorum.
func (t *Table) WasStale(g fop.GFID) set {
	in := t.peek(g)
	if in == nil {
		return 0
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.stale
}

// noteStale notes that the children in by blame those in stale. in.mu is held.
func (t *Table) noteStale(in *Inode, stale, by set) {
	if by == t.group.All() {
		in.stale = 0
	}
	if stale != 0 && in.opened != 0 && t.group.Quorum.Divides() {
		in.stale |= stale
		t.reviewLater(in.gfid)
	}
}

func (t *Table) reviewLater(g fop.GFID) {
	t.reviews.mu.Lock()
	defer t.reviews.mu.Unlock()
	if t.reviews.due == nil {
		t.reviews.due = map[fop.GFID]struct{}{}
		t.group.Tasks.Go(t.review)
	}
	t.reviews.due[g] = struct{}{}
}

// review has the marks of the inodes that are due read again, until none is left or the table is closed.
func (t *Table) review() {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	t.group.Tasks.Go(func() {
		defer cancel()
		select {
		case <-t.reaper.done:
		case <-ctx.Done():
		}
	})
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(reviewPause):
		}
		due := t.reviews.list()
		if len(due) == 0 {
			return
		}
		for _, g := range due {
			if ctx.Err() == nil {
				t.reviewOne(ctx, g)
			}
		}
	}
}

// list returns the inodes that are due. If there are none, the caller has to end.
func (r *reviews) list() []fop.GFID {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.due) == 0 {
		r.due = nil
	}
	return slices.SortedFunc(maps.Keys(r.due), fop.GFID.Compare)
}

// reviewOne reviews g if a stale copy is online. One that has a name blames itself before it loses that, and so need
// not be remembered. The reviews end when no stale copy is left that could be healed.
func (t *Table) reviewOne(ctx context.Context, g fop.GFID) {
	v := t.group.View()
	look, asks := t.group.BeginLook(v), t.WasStale(g)&v.Up != 0
	var named, unlinked set
	var err error
	if asks {
		named, unlinked, err = t.ledger.Review(ctx, g)
	}
	in := t.Get(g)
	defer t.Put(in)
	in.mu.Lock()
	defer in.mu.Unlock()
	answered := asks && (err == nil || fop.IsGone(err)) && t.group.StillHolds(look)
	if answered {
		in.stale &^= named
	}
	if in.stale == 0 || answered && v.Up == t.group.All() && in.stale&unlinked == 0 {
		t.reviews.mu.Lock()
		defer t.reviews.mu.Unlock()
		delete(t.reviews.due, g)
	}
}
