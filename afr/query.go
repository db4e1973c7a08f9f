package afr

import (
	"cmp"
	"context"
	"strings"
	"syscall"

	"github.com/gofs/gofs/afr/heal"
	"github.com/gofs/gofs/afr/read"
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/lease"
	"github.com/gofs/gofs/cluster/members"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/internal/rules/throttle"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

func (r *replicate) Lookup(ctx context.Context, q *fop.LookupReq) (*fop.LookupReply, error) {
	return r.reader.Lookup(ctx, q)
}

func (r *replicate) Stat(ctx context.Context, q *fop.StatReq) (*fop.StatReply, error) {
	return r.reader.Stat(ctx, q)
}

func (r *replicate) Readlink(ctx context.Context, q *fop.ReadlinkReq) (*fop.ReadlinkReply, error) {
	return read.From(ctx, r.reader, &q.Req, q.GFID, changes.Metadata, func(i int) (*fop.ReadlinkReply, error) {
		return r.group.Children[i].Readlink(ctx, q)
	})
}

// Getxattr hides the marks: they are bookkeeping between bricks.
func (r *replicate) Getxattr(ctx context.Context, q *fop.GetxattrReq) (*fop.GetxattrReply, error) {
	if strings.HasPrefix(q.Name, splitPrefix) {
		return r.splitGet(ctx, q)
	}
	if fop.IsPathinfo(q.Name) {
		return r.pathinfo(ctx, q)
	}
	class := changes.Metadata
	if fop.IsRealName(q.Name) {
		class = changes.Entry
	} else if q.Name == fop.ReceiptsXattr {
		class = changes.Data
	}
	return read.From(ctx, r.reader, &q.Req, q.GFID, class, func(i int) (*fop.GetxattrReply, error) {
		return r.group.Children[i].Getxattr(ctx, q)
	})
}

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

// linksOf returns the names of an inode on all children in s, with duplicates, because any one copy may lack some.
// heard are the children that answered.
func (r *replicaSet) linksOf(ctx context.Context, g fop.GFID, s set) (links []fop.Link, heard set) {
	answers := members.Ask(s, func(i int) ([]fop.Link, error) {
		return xlator.AskLinks(ctx, r.group.Children[i], members.Internal, g)
	})
	for _, a := range answers.Each {
		links = append(links, a.Reply...)
	}
	return links, answers.OK()
}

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
	return fop.QuotaOfReplicas(replies), nil
}

var _ xlator.Subvolume = (*replicate)(nil)

func (*replicate) Brick() xlator.Brick { return nil }

func (r *replicate) Busy(ctx context.Context, q *fop.BusyReq) (*fop.BusyReply, error) {
	var all fop.BusyReply
	for _, a := range members.AskBricks(ctx, r.group.Group, r.group.View().Up, xlator.Brick.Busy, q).Each {
		if a.Err == nil {
			all = throttle.Join(q, all, *a.Reply)
		}
	}
	return &all, nil
}

func (r *replicate) InUse(ctx context.Context, q *fop.InodeReq) (*fop.Answer, error) {
	answers := members.AskBricks(ctx, r.group.Group, r.group.View().Up, xlator.Brick.InUse, q)
	if !r.group.Quorum.Entitles(answers.OK()) {
		return nil, answers.Worst()
	}
	// A directory is open on one brick only, which may be one that has not answered.
	return &fop.Answer{Yes: answers.OK() != r.group.All() || anyYes(answers)}, nil
}

func anyYes(answers members.Answers[*fop.Answer]) bool {
	for _, a := range answers.Each {
		if a.Err == nil && a.Reply.Yes {
			return true
		}
	}
	return false
}

// ProgramLocks returns the locks that a quorum holds. A lock on fewer bricks was refused, or is still being taken.
func (r *replicate) ProgramLocks(ctx context.Context, q *fop.ProgramLocksReq) (*fop.ProgramLocksReply, error) {
	answers := members.AskBricks(ctx, r.group.Group, r.group.View().Up, xlator.Brick.ProgramLocks, q)
	if !r.group.Quorum.Entitles(answers.OK()) {
		return nil, answers.Worst()
	}
	all, has := &fop.ProgramLocksReply{}, map[fop.ProgramLock]set{}
	for i := range answers.OK().Each {
		all.Any = all.Any || answers.Of(i).Any
		for _, l := range answers.Of(i).Locks {
			listed := has[l] != 0 && r.group.Quorum.Met(has[l])
			if has[l] |= quorum.Of(i); !listed && r.group.Quorum.Met(has[l]) {
				all.Locks = append(all.Locks, l)
			}
		}
	}
	return all, nil
}

// Links returns the names that any copy has for an inode. A missed link is recorded on the directory, so the inode's
// marks do not show which copy has them all.
func (r *replicate) Links(ctx context.Context, q *fop.LinksReq) (*fop.LinksReply, error) {
	answers := members.Ask(r.group.View().Up, func(i int) (*fop.LinksReply, error) {
		return r.group.Children[i].Links(ctx, q)
	})
	if !r.group.Usable(answers.OK()) {
		return nil, answers.Worst()
	}
	all, listed := &fop.LinksReply{}, map[fop.Link]bool{}
	for i := range answers.OK().Each {
		for _, l := range answers.Of(i).Links {
			if !listed[l] {
				all.Links, listed[l] = append(all.Links, l), true
			}
		}
	}
	return all, nil
}

// TrackWrites starts tracking a file's changed ranges on all copies, or returns the union of what they have tracked.
//
// A write in flight may reach one copy before this call and another after it. The caller can read old data from the
// second, and only that brick reports the write next time. So every brick that may have been read must answer, and the
// error is ENODATA if one fails, or has connected or disconnected since the last call. The same applies if a good copy
// has become stale, since it may lack a write that the others got before tracking began.
func (r *replicate) TrackWrites(ctx context.Context, q *fop.TrackReq) (*fop.TrackReply, error) {
	v := r.group.View()
	if q.Do == fop.StartTracking {
		r.openAll(ctx, q.GFID) // bricks track only open files
	}
	good, err := r.reader.GoodCopies(ctx, q.GFID, changes.Data)
	number := ticket(v, good)
	if err != nil || q.Do != fop.StartTracking && q.Token != number {
		return nil, syscall.ENODATA
	}
	asked := v.Up & r.group.Storing()
	answers := members.AskBricks(ctx, r.group.Group, asked, xlator.Brick.TrackWrites, q)
	if !r.group.Usable(v.Up) || answers.OK() != asked {
		return nil, syscall.ENODATA
	}
	all := &fop.TrackReply{Token: number}
	for _, a := range answers.Each {
		for _, s := range a.Reply.Spans.All() {
			all.Spans.Add(s)
		}
	}
	return all, nil
}

// pathinfo lists all reachable copies in GlusterFS's format.
func (r *replicate) pathinfo(ctx context.Context, q *fop.GetxattrReq) (*fop.GetxattrReply, error) {
	answers := members.Ask(r.group.View().Up, func(i int) (*fop.GetxattrReply,
		error) {
		return r.group.Children[i].Getxattr(ctx, q)
	})
	if answers.OK() == 0 {
		return nil, answers.Worst()
	}
	text := "(<" + r.group.Format.Name() + ":" + r.group.Name + ">"
	for _, a := range answers.Each {
		if a.Err == nil {
			text += " " + a.Reply.Text()
		}
	}
	return fop.VirtualReply(q.Name, text+")"), nil
}

// Find asks all children; whether an inode that only some have still exists is found out by looking it up.
func (r *replicate) Find(ctx context.Context, q *fop.FindReq) (*fop.FindReply, error) {
	return xlator.FindAll(ctx, r.group.Children, q)
}

// Statfs reports the brick with the least free space, since every copy must fit.
func (r *replicate) Statfs(ctx context.Context, q *fop.StatfsReq) (*fop.StatfsReply, error) {
	answers := members.Ask(r.group.View().Up&r.group.Storing(), func(i int) (*fop.StatfsReply,
		error) {
		return r.group.Children[i].Statfs(ctx, q)
	})
	var copies []*fop.StatfsReply
	for _, a := range answers.Each {
		if a.Err == nil {
			copies = append(copies, a.Reply)
		}
	}
	if len(copies) == 0 {
		return nil, answers.Worst()
	}
	least := *fop.LeastFree(copies)
	least.Copies = copies
	return &least, nil
}
