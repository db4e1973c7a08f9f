package healing

import (
	"context"
	"syscall"

	"github.com/gofs/gofs/cluster/names"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A Lock is held on as many bricks as could be reached. One goroutine takes and releases it, and others may make
// requests under it meanwhile.
type Lock struct {
	GFID     fop.GFID
	Domain   string
	Owner    fop.LkOwner
	Entry    bool  // it covers all names of a directory rather than a byte range
	Start, N int64 // the range, which extends to infinity if N is 0

	Held    quorum.Set               // the bricks that have granted it
	Session [quorum.MaxBricks]uint64 // by brick: the connection on which it was granted
	h       *Bricks
}

// NewLock describes a lock on a whole inode, without taking it.
func (h *Bricks) NewLock(g fop.GFID, domain string, owner fop.LkOwner) *Lock {
	return &Lock{h: h, GFID: g, Domain: domain, Owner: owner}
}

// Req is the header of a request to child i under the lock.
func (l *Lock) Req(i int) fop.Req { return fop.Req{Caller: Caller(), Session: l.Session[i]} }

// Take locks all reachable children. It returns EAGAIN if cmd is LockTry and another client holds the lock, and
// ENOTCONN without a quorum. After an error nothing is held.
func (l *Lock) Take(ctx context.Context, cmd fop.LockCmd) error {
	ask := func(i int, cmd fop.LockCmd) (*fop.LockReply, error) {
		return names.Retry(ctx, l.h.Recovery, i, func() (*fop.LockReply, error) { return l.one(ctx, i, cmd) })
	}
	answers, err := xlator.LockOn(len(l.h.children), quorum.All(len(l.h.children)).Each, cmd, ask,
		func(some []xlator.Result[*fop.LockReply]) {
			l.granted(some)
			l.Release(ctx)
		})
	if err != nil {
		return err
	}
	l.granted(answers)
	if !l.h.quorum.Met(l.Held) {
		l.Release(ctx)
		return syscall.ENOTCONN
	}
	return nil
}

func (l *Lock) granted(answers []xlator.Result[*fop.LockReply]) {
	for i, a := range answers {
		if a.Reply != nil {
			l.Held |= quorum.Of(i)
			l.Session[i] = a.Reply.Session
		}
	}
}

func (l *Lock) one(ctx context.Context, i int, cmd fop.LockCmd) (*fop.LockReply, error) {
	req := fop.Req{Caller: Caller(), Session: l.Session[i], Recovers: true}
	if l.Entry {
		return l.h.children[i].Entrylk(ctx, &fop.EntrylkReq{Req: req, GFID: l.GFID, Domain: l.Domain, Owner: l.Owner,
			Cmd: cmd})
	}
	return l.h.children[i].Inodelk(ctx, &fop.InodelkReq{Req: req, GFID: l.GFID, Domain: l.Domain, Owner: l.Owner,
		Cmd: cmd, Type: fop.LkWrite, Start: l.Start, Len: l.N})
}

// Release unlocks. Errors are ignored, since a lock ends with its connection.
func (l *Lock) Release(ctx context.Context) {
	ctx = context.WithoutCancel(ctx)
	xlator.EachOf(quorum.MaxBricks, l.Held.Each, func(i int) (*fop.LockReply, error) {
		return l.one(ctx, i, fop.LockUnlock)
	})
	l.Held, l.Session = 0, [quorum.MaxBricks]uint64{}
}

// Sync syncs the inode on the children in s, and returns those that succeeded.
func (l *Lock) Sync(ctx context.Context, s quorum.Set) (ok quorum.Set) {
	got := xlator.EachOf(quorum.MaxBricks, s.Each, func(i int) (*fop.ReleaseReply, error) {
		it := fop.ReleaseItem{GFID: l.GFID, Domain: l.Domain, Owner: l.Owner, NoUnlock: true}
		return l.h.children[i].Release(ctx, &fop.ReleaseReq{Req: l.Req(i), Sync: true, Items: []fop.ReleaseItem{it}})
	})
	for i := range s.Each {
		if got[i].Err == nil {
			ok |= quorum.Of(i)
		}
	}
	return ok
}
