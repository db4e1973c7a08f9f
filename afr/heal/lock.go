package heal

import (
	"context"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/cluster/names"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A lock is held on as many children as could be reached. It is used by one goroutine;
// others may make requests under it.
type lock struct {
	h        *Healer
	gfid     fop.GFID
	domain   string
	entry    bool // all names of a directory, else a range
	start, n int64
	owner    fop.LkOwner
	held     set
	session  [changelog.MaxReplicas]uint64
}

// newLock describes the lock of a whole inode, which is not taken yet.
func (h *Healer) newLock(g fop.GFID) *lock {
	return &lock{h: h, gfid: g, domain: h.Name, owner: h.NewOwner()}
}

// healersLock describes the lock that keeps other healers off an inode, and no client. GlusterFS's healers take it,
// too.
func (h *Healer) healersLock(g fop.GFID) *lock {
	l := h.newLock(g)
	l.domain = h.Name + ":self-heal"
	return l
}

// unlocked pretends that the lock is held, to look at an inode without one.
func (l *lock) unlocked() *lock {
	l.held = l.h.all()
	return l
}

// req is the header of a request to child i under the lock.
func (l *lock) req(i int) fop.Req { return fop.Req{Caller: caller(), Session: l.session[i]} }

// take takes the lock on as many children as can be reached. EAGAIN: cmd is LockTry, and another client has it.
// ENOTCONN: too few granted it. After an error it is held nowhere.
func (l *lock) take(ctx context.Context, cmd fop.LockCmd) error {
	ask := func(i int, cmd fop.LockCmd) (*fop.LockReply, error) {
		return names.Retry(ctx, l.h.Recovery, i, func() (*fop.LockReply, error) { return l.one(ctx, i, cmd) })
	}
	answers, err := xlator.LockOn(len(l.h.children), l.h.all().Each, cmd, ask,
		func(some []xlator.Result[*fop.LockReply]) {
			l.granted(some)
			l.release(ctx)
		})
	if err != nil {
		return err
	}
	l.granted(answers)
	if !l.h.Quorum.Met(l.held) {
		l.release(ctx)
		return errDown
	}
	return nil
}

func (l *lock) granted(answers []xlator.Result[*fop.LockReply]) {
	for i, a := range answers {
		if a.Reply != nil {
			l.held |= changelog.Of(i)
			l.session[i] = a.Reply.Session
		}
	}
}

func (l *lock) one(ctx context.Context, i int, cmd fop.LockCmd) (*fop.LockReply, error) {
	req := fop.Req{Caller: caller(), Session: l.session[i], Recovers: true}
	if l.entry {
		return l.h.children[i].Entrylk(ctx, &fop.EntrylkReq{Req: req, GFID: l.gfid, Domain: l.domain, Owner: l.owner,
			Cmd: cmd})
	}
	return l.h.children[i].Inodelk(ctx, &fop.InodelkReq{Req: req, GFID: l.gfid, Domain: l.domain, Owner: l.owner,
		Cmd: cmd, Type: fop.LkWrite, Start: l.start, Len: l.n})
}

// addMarks adds deltas to the marks of inode g on the children in s, and enters names in their indexes: these were
// missed in g. An error: one of them did not do it, and others may have.
func (l *lock) addMarks(ctx context.Context, g fop.GFID, s set, deltas []fop.Xattr, names ...string) error {
	for _, a := range on(s, func(i int) (*fop.XattropReply, error) {
		return l.h.children[i].Xattrop(ctx, &fop.XattropReq{Req: l.req(i), GFID: g, Op: fop.XattropAdd32,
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

// release gives the lock up where it is held. That a connection is lost does not matter:
// the lock went with it.
func (l *lock) release(ctx context.Context) {
	ctx = context.WithoutCancel(ctx)
	on(l.held, func(i int) (*fop.LockReply, error) { return l.one(ctx, i, fop.LockUnlock) })
	l.held, l.session = 0, [changelog.MaxReplicas]uint64{}
}

// sync makes durable, on the children in s, what was changed of the inode, and returns
// those that could.
func (l *lock) sync(ctx context.Context, s set) (ok set) {
	got := on(s, func(i int) (*fop.ReleaseReply, error) {
		it := fop.ReleaseItem{GFID: l.gfid, Domain: l.domain, Owner: l.owner, NoUnlock: true}
		return l.h.children[i].Release(ctx, &fop.ReleaseReq{Req: l.req(i), Sync: true, Items: []fop.ReleaseItem{it}})
	})
	for i := range s.Each {
		if got[i].Err == nil {
			ok |= changelog.Of(i)
		}
	}
	return ok
}

// syncAll makes everything durable on the children in s. It returns those that could, and why another could not.
func (h *Healer) syncAll(ctx context.Context, s set) (ok set, err error) {
	got := on(s, func(i int) (*fop.ReleaseReply, error) {
		return h.children[i].Release(ctx, &fop.ReleaseReq{Req: fop.Req{Caller: caller()}, Sync: true})
	})
	for i := range s.Each {
		if got[i].Err == nil {
			ok |= changelog.Of(i)
		} else {
			err = got[i].Err
		}
	}
	return ok, err
}
