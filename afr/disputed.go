package afr

import (
	"context"

	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/lease"
	"github.com/gofs/gofs/cluster/members"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
)

// A change that was cut short leaves good copies that disagree about a name. The next change of that name succeeds on
// some of them only. With two good copies the program would get ENOTCONN, although enough bricks are up. With three,
// it may be told that the name exists, and a listing of the third copy would lack it. So the healer decides first.

// findDispute returns an Unhealed if the good copies of a held directory disagree about one of the names, else nil.
//
// Exception: in a directory that several clients share, their dirty marks look like those of a change that was cut
// short. Asking before each change would slow them all. There it is done only if each good copy is needed.
func (r *replicaSet) findDispute(ctx context.Context, held []heldPlace) error {
	for _, h := range held {
		if !h.lease.Undecided(changes.Entry) || h.lease.OnSingleNames() && r.hasSpare(r.goodCopies(h)) {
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

// hasSpare reports whether the replicas in s are a quorum without any one of them.
func (r *replicaSet) hasSpare(s set) bool { return r.group.Quorum.Met(s &^ s.First()) }

// holdersOf returns the good copies of a leased directory by the inode that a name leads to there. The zero GFID has
// those that lack the name. A copy that cannot say is left out.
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
