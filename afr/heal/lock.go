package heal

import (
	"context"

	"github.com/gofs/gofs/cluster/healing"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
)

// A lock adds the handling of pending counters to a healing.Lock.
type lock struct {
	*healing.Lock
	h *Healer
}

// newLock describes the lock of a whole inode, which is not taken yet.
func (h *Healer) newLock(g fop.GFID) *lock {
	return &lock{h.NewLock(g, h.Name, h.NewOwner()), h}
}

// healersLock describes the lock that keeps other healers off an inode, and no client. GlusterFS's healers take it,
// too.
func (h *Healer) healersLock(g fop.GFID) *lock {
	l := h.newLock(g)
	l.Domain = h.Name + ":self-heal"
	return l
}

// unlocked pretends that the lock is held, to look at an inode without one.
func (l *lock) unlocked() *lock {
	l.Held = l.h.all()
	return l
}

// addMarks adds deltas to the marks of inode g on the children in s, and enters names in their indexes: these were
// missed in g. An error: one of them did not do it, and others may have.
func (l *lock) addMarks(ctx context.Context, g fop.GFID, s set, deltas []fop.Xattr, names ...string) error {
	for _, a := range on(s, func(i int) (*fop.XattropReply, error) {
		return l.h.children[i].Xattrop(ctx, &fop.XattropReq{Req: l.Req(i), GFID: g, Op: fop.XattropAdd32,
			Deltas: deltas, EntryCreate: names})
	}) {
		if a.Err != nil {
			return a.Err
		}
	}
	return nil
}

// blameWithOwn adds deltas, which blame child i, to the marks on the blamers and on i itself.
//
// With a child that is away now, i could later be a quorum that knows of no blame. So it blames itself, after the
// others have (rebalanced replica 3, seed 13003983). Where one brick is a quorum, it does so first. Else a healer that
// dies in between would leave a stale copy that serves alone (rebalanced replica 2, seed 34820).
func (l *lock) blameWithOwn(ctx context.Context, g fop.GFID, i int, blamers set, deltas []fop.Xattr,
	names ...string) error {
	first, second := blamers, only(i)
	if l.h.Quorum.Divides() {
		first, second = second, first
	}
	if err := l.addMarks(ctx, g, first, deltas, names...); err != nil {
		return err
	}
	return l.addMarks(ctx, g, second, deltas, names...)
}

// syncAll makes everything durable on the children in s. It returns those that could, and why another could not.
func (h *Healer) syncAll(ctx context.Context, s set) (ok set, err error) {
	got := on(s, func(i int) (*fop.ReleaseReply, error) {
		return h.children[i].Release(ctx, &fop.ReleaseReq{Req: fop.Req{Caller: healing.Caller()}, Sync: true})
	})
	for i := range s.Each {
		if got[i].Err == nil {
			ok |= quorum.Of(i)
		} else {
			err = got[i].Err
		}
	}
	return ok, err
}
