package afr

import (
	"cmp"
	"context"

	"github.com/gofs/gofs/afr/heal"
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/lease"
	"github.com/gofs/gofs/cluster/members"
	"github.com/gofs/gofs/xlators/fop"
)

// Decide implements xlator.Cluster.
func (r *replicate) Decide(ctx context.Context, q *fop.DecideReq) (*fop.Answer, error) {
	if q.What == fop.DecideOutcome {
		return r.group.Recovery.Outcome(ctx, q)
	}
	if q.What != fop.DecideNames {
		return r.decide(ctx, q, changes.Metadata)
	}
	reply, err := r.decide(ctx, q, changes.Entry)
	if !fop.IsDown(err) || q.Again == "" {
		return reply, err
	}
	if err := r.reader.Healer.BeforeRepeat(ctx, fop.Link{Parent: q.GFID, Name: q.Again}); err != nil {
		return nil, err
	}
	return r.decide(ctx, q, changes.Entry)
}

// decide has the inode healed if a change of this class was interrupted.
func (r *replicate) decide(ctx context.Context, q *fop.DecideReq, class changes.Class) (*fop.Answer, error) {
	in := r.leases.Get(q.GFID)
	defer r.leases.Put(in)
	for tries := 0; ; tries++ {
		l, err := r.leases.Begin(ctx, &q.Req, in, class, lease.Attributes().Exclusive())
		if err == nil {
			err = r.reader.CheckLease(l, class)
			// Size and times are attributes, and follow the data.
			if err == nil && (l.Undecided(class) || class == changes.Metadata && l.Undecided(changes.Data)) &&
				!r.agreeEnough(ctx, l, q) && !r.prevailAlone(ctx, l, class) {
				err = &members.Unhealed{GFID: q.GFID, Whole: true, Why: members.ErrDown}
			}
			r.leases.End(l, lease.Attributes().Exclusive())
		}
		if err == nil {
			return &fop.Answer{Yes: true}, nil
		}
		if e := r.leases.Retire(ctx, q.GFID); e != nil { // the lease would still report that the copies differ
			return nil, e
		}
		// The file may be unlinked but open, and healing does not recreate it on the other bricks.
		_, e := r.reader.Survey(ctx, &fop.LookupReq{Req: q.Req, GFID: q.GFID}, r.group.View())
		switch {
		case fop.IsGone(e) && class == changes.Metadata && tries == 0 && r.decideRemoval(ctx, q):
			// Healing may have recreated the inode, so check again.
		case fop.IsGone(e):
			return nil, e
		case !r.reader.Healed(ctx, err, tries):
			return nil, err
		}
	}
}

// agreeEnough reports whether q concerns only a part of the inode that healing could not change. A complete heal is
// slow for a large file, and may never finish with a failing disk.
func (r *replicate) agreeEnough(ctx context.Context, l *lease.Lease, q *fop.DecideReq) bool {
	if q.Only != "" {
		return r.mostAgreeOn(ctx, l, q.Only)
	}
	return q.What == fop.DecideMetadata && r.agreeOnAttributes(ctx, l)
}

// mostAgreeOn reports whether a name leads to the same inode, or to none, on more than half of the replicas. Only good
// copies of the leased directory count. One that disagrees could win the vote while another is offline, so none may.
func (r *replicate) mostAgreeOn(ctx context.Context, l *lease.Lease, name string) bool {
	holders := r.holdersOf(ctx, l, name)
	for _, with := range holders {
		if len(holders) == 1 && 2*with.Len() > len(r.group.Children) {
			return true
		}
	}
	return false
}

// agreeOnAttributes reports whether all bricks have granted the lease and the good copies have the same owner, mode and
// xattrs. Healing cannot change these then, whatever was interrupted.
func (r *replicaSet) agreeOnAttributes(ctx context.Context, l *lease.Lease) bool {
	good := l.Good(changes.Metadata)
	if l.Members(r.group.View()) != r.group.All() || !r.group.Quorum.Met(good) {
		return false
	}
	own := fop.Req{Caller: members.Internal}
	var first *fop.LookupReply
	for _, a := range members.Ask(good, func(i int) (*fop.LookupReply, error) {
		look, err := r.group.Children[i].Lookup(ctx, &fop.LookupReq{Req: own, GFID: l.GFID()})
		if err != nil {
			return nil, err
		}
		all, err := r.group.Children[i].Getxattr(ctx, &fop.GetxattrReq{Req: own, GFID: l.GFID(), Internal: true})
		if err != nil {
			return nil, err
		}
		return &fop.LookupReply{Iatt: look.Iatt, Xattrs: all.Xattrs}, nil
	}).Each {
		if first = cmp.Or(first, a.Reply); a.Err != nil || !heal.SameAttributes(first, a.Reply) {
			return false
		}
	}
	return true
}

// decideRemoval reconciles the directories that name an inode which a quorum lacks, and reports whether that worked for
// any. A client may have died after removing it from two bricks of three. The third is not blamed, and would keep
// answering lookups for the set (TestOldCopyOnOneReplica).
func (r *replicate) decideRemoval(ctx context.Context, q *fop.DecideReq) (decided bool) {
	links, _ := r.linksOf(ctx, q.GFID, r.group.View().Up)
	for _, l := range links {
		_, err := r.decide(ctx, &fop.DecideReq{Req: q.Req, GFID: l.Parent}, changes.Entry)
		decided = decided || err == nil
	}
	return decided
}
