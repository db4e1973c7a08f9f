package afr

import (
	"context"

	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/lease"
	"github.com/gofs/gofs/cluster/members"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
)

// An interrupted creation, or an operation without a journal record, can leave good copies that disagree about a name.
// The next operation on it would succeed on only some of them. With two good copies the application would get ENOTCONN
// although enough bricks are online; with three it could get EEXIST for a name that a listing lacks. So we heal first.

// findDispute returns an Unhealed if the good copies of a held directory disagree about one of the names.
func (r *replicaSet) findDispute(ctx context.Context, held []heldPlace) error {
	for _, h := range held {
		if !h.lease.Undecided(changes.Entry) {
			continue
		}
		for _, name := range h.names {
			if len(r.holdersOf(ctx, h.lease, name)) > 1 {
				return &members.Unhealed{GFID: h.dir, Whole: true, Why: members.ErrDown}
			}
		}
	}
	return nil
}

// holdersOf groups the good copies of a leased directory by the inode that name refers to, with the zero GFID for those
// that lack it. Copies whose lookup fails are omitted.
func (r *replicaSet) holdersOf(ctx context.Context, l *lease.Lease, name string) map[fop.GFID]set {
	holders := map[fop.GFID]set{}
	good := l.Good(changes.Entry) & l.Members(r.group.View())
	for i, a := range members.Ask(good, func(i int) (*fop.LookupReply, error) {
		return r.group.Children[i].Lookup(ctx,
			&fop.LookupReq{Req: fop.Req{Caller: members.Internal}, Parent: l.GFID(), Name: name})
	}).Each {
		if a.Err == nil {
			holders[a.Reply.Iatt.GFID] |= quorum.Of(i)
		} else if fop.IsGone(a.Err) {
			holders[fop.GFID{}] |= quorum.Of(i)
		}
	}
	return holders
}
