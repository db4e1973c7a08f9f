package locks

import (
	"context"
	"slices"

	"github.com/gofs/gofs/xlators/fop"
)

// A client that has answered changes of names early (fop.IattWriteDelegated) needs distribution's locks on these names to make
// the changes. Another client that held such a lock, and looked at the directory, would wait for the changes: both
// would wait for each other.
//
// So the two exclude each other. A lock on names is not kept while another client may answer early (acquireNames). And
// no client may begin that while another one has such a lock (mayDelegate). Each side acts first and checks
// afterwards: of two that overlap, one sees the other.

// acquireNames is acquire for a lock on names that comes without a mark. One with a mark calls other clients back.
func (l *locks) acquireNames(ctx context.Context, q *fop.Req, g fop.GFID, k *lock, wait bool) error {
	for {
		if err := l.acquire(ctx, g, k, wait, 0); err != nil {
			return err
		}
		r, err := l.Child.Brick().Delegated(ctx, &fop.DelegatedReq{Req: *q, GFID: g})
		if err != nil || !r.Yes { // a brick without xlators/upcall grants no delegations
			return nil
		}
		l.drop(g, k)
		if _, err := l.Child.Brick().Delegated(ctx, &fop.DelegatedReq{Req: *q, GFID: g, Recall: true}); err != nil {
			return err
		}
	}
}

// mayDelegate reports whether no other client than that of the request has locked names in g.
func (l *locks) mayDelegate(q *fop.Req, g fop.GFID) bool {
	client := ownerOf(q, 0).client
	s := l.shard(g)
	s.mu.Lock()
	defer s.mu.Unlock()
	in := s.inodes[g]
	return in == nil || !slices.ContainsFunc(in.granted, func(k *lock) bool {
		return k.entry && k.owner.client != client
	})
}

// Xattrop withholds the permission to answer early while another client has locked names in the directory. It
// notes the marks that are added under a lock (marks.go).
func (l *locks) Xattrop(ctx context.Context, q *fop.XattropReq) (*fop.XattropReply, error) {
	l.noteLaterMark(q)
	r, err := l.Child.Xattrop(ctx, q)
	if err == nil && r.WriteDelegation {
		r.WriteDelegation = l.mayDelegate(&q.Req, q.GFID)
	}
	return r, err
}
