package heal

import (
	"context"
	"slices"

	"github.com/gofs/gofs/cluster/changes"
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

// healersLock describes the lock that excludes other healers, including GlusterFS's, but not clients.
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

// addMarks adds deltas to g's marks on the children in s, and indexes names as missed in g. After an error, some of
// them may have done so.
func (l *lock) addMarks(ctx context.Context, g fop.GFID, s set, deltas []fop.Xattr, names ...string) error {
	defer l.h.noteBlame(g, deltas)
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

// noteBlame tells Config.Blamed of the children whose counters the deltas raise.
func (h *Healer) noteBlame(g fop.GFID, deltas []fop.Xattr) {
	var blamed set
	for _, d := range deltas {
		i := slices.Index(h.Keys, d.Name)
		c, _ := changes.Parse(d.Value)
		if i >= 0 && slices.ContainsFunc(c[:], func(n uint32) bool { return int32(n) > 0 }) {
			blamed |= only(i)
		}
	}
	if blamed != 0 && h.Blamed != nil {
		h.Blamed(g, blamed)
	}
}

// blameWithOwn adds deltas, which blame child i, on the blamers and on i itself.
//
// Without self-blame, i and a child that is now offline could form a quorum that knows of no blame. Normally i comes
// last. Where one brick is a quorum it comes first, or a healer that died in between would leave a stale copy able to
// serve alone.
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

// syncAll syncs everything on the children in s. It returns those that succeeded, and the error of one that did not.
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
