package locks

import (
	"context"
	"slices"

	"github.com/gofs/gofs/xlators/fop"
)

// A client that has buffered namespace operations (fop.IattWriteDelegated) needs dht's locks on those names in order to
// send them. If another client held such a lock and then read the directory, it would wait for the recall, and the two
// would deadlock.
//
// So entry locks and other clients' write delegations exclude each other. acquireNames does not keep a lock while there
// is a delegation, and mayDelegate refuses a delegation while there is a lock. Each side acts first and checks
// afterwards, so if they overlap, at least one sees the other.

// acquireNames is acquire for an entry lock without a dirty mark. A mark would recall the delegations by itself.
func (l *locks) acquireNames(ctx context.Context, q *fop.Req, g fop.GFID, k *lock, wait bool) error {
	for {
		if err := l.acquire(ctx, g, k, wait, 0); err != nil {
			return err
		}
		r, err := l.Child.Brick().Delegated(ctx, &fop.DelegatedReq{Req: *q, GFID: g})
		if err != nil || !r.Yes { // a brick without xlators/brick/upcall grants no delegations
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

// Xattrop withholds a write delegation while another client has locked names in the directory. It notes the marks that
// are added under a lock (marks.go).
func (l *locks) Xattrop(ctx context.Context, q *fop.XattropReq) (*fop.XattropReply, error) {
	l.noteLaterMark(q)
	r, err := l.Child.Xattrop(ctx, q)
	if err == nil && r.WriteDelegation {
		r.WriteDelegation = l.mayDelegate(&q.Req, q.GFID)
	}
	return r, err
}
