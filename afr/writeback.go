package afr

import (
	"context"

	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/lease"
	"github.com/gofs/gofs/cluster/members"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// Before a client buffers a change, it needs a delegation, a grant of space, and a reservation under any quota.

// Delegate takes the lease on a directory's names. Absent bricks have to be blamed before a change is buffered, and its
// name is not known yet. One that cannot exist spares the healer a comparison of the whole directory.
func (r *replicaSet) Delegate(ctx context.Context, q *fop.DelegateReq) (*fop.Answer, error) {
	in := r.leases.Get(q.GFID)
	defer r.leases.Put(in)
	if r.group.Clean.Sound() == 0 || in.Shared(changes.Entry) {
		return &fop.Answer{}, nil
	}
	l, err := r.leases.Begin(ctx, &q.Req, in, changes.Entry, lease.Attributes())
	if err != nil {
		return nil, err
	}
	defer r.leases.End(l, lease.Attributes())
	v := r.group.View()
	if absent := r.leases.Unblamed(l, v); absent != 0 && r.leases.Settled(l, v) {
		r.leases.Blame(context.WithoutCancel(ctx), l, changes.Entry, absent, []string{fop.HealerPrefix}, l.Members(v))
	}
	return &fop.Answer{Yes: r.leases.MayBuffer(l, true)}, nil
}

// KeepDelegation implements xlator.Volume.
func (r *replicaSet) KeepDelegation(dir fop.GFID) {
	in := r.leases.Get(dir)
	defer r.leases.Put(in)
	in.KeepEntryLease()
}

// CountSets implements xlator.Volume.
func (*replicaSet) CountSets() int { return 1 }

// Place implements xlator.Volume.
func (*replicaSet) Place(fop.GFID, string) (hashed, data fop.Sets, known bool) {
	return fop.AllSets, fop.AllSets, true
}

// Grant returns what every brick that is online has granted, or nothing if there is no quorum.
func (r *replicate) Grant(ctx context.Context, q *fop.GrantReq) (*fop.Space, error) {
	up := r.group.View().Up
	answers := members.Ask(up, func(i int) (*fop.Space, error) {
		one := *q
		if i == r.group.Arbiter {
			one.Want.Bytes, one.Committed.Bytes = 0, 0
		}
		return r.group.Children[i].Brick().Grant(ctx, &one)
	})
	if answers.OK() != up || !r.group.Usable(up) {
		return &fop.Space{}, nil
	}
	least := q.Want
	for i, a := range answers.Each {
		if i == r.group.Arbiter {
			a.Reply.Bytes = q.Want.Bytes
		}
		least = least.Min(*a.Reply)
	}
	return &least, nil
}

// Quota needs a quorum, so that any two clients see each other's reservations on some brick.
func (r *replicate) Quota(ctx context.Context, q *fop.QuotaReq) (*fop.QuotaReply, error) {
	answers := members.AskBricks(ctx, r.group.Group, r.group.View().Up, xlator.Brick.Quota, q)
	if !r.group.Usable(answers.OK()) {
		return nil, answers.Worst()
	}
	var replies []*fop.QuotaReply
	for i := range answers.OK().Each {
		reply := answers.Of(i)
		reply.Estimated = reply.Estimated || i == r.group.Arbiter // it does not know sizes
		replies = append(replies, reply)
	}
	all := fop.QuotaOfReplicas(replies)
	all.Estimated = all.Estimated || q.Exact && r.mayDiffer(ctx, &q.Req)
	return all, nil
}

// mayDiffer reports whether an online brick may have missed changes, and so may count files that have been deleted.
func (r *replicate) mayDiffer(ctx context.Context, q *fop.Req) bool {
	up := r.group.View().Up
	answers := members.AskBricks(ctx, r.group.Group, up, xlator.Brick.Blamed, q)
	for i := range answers.OK().Each {
		if r.group.Named(answers.Of(i).Blamed)&up != 0 {
			return true
		}
	}
	return answers.OK() != up
}
