package afr

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"syscall"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/afr/heal"
	"github.com/gofs/gofs/afr/lease"
	"github.com/gofs/gofs/afr/read"
	"github.com/gofs/gofs/afr/replicas"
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
	return read.From(ctx, r.reader, &q.Req, q.GFID, changelog.Metadata, func(i int) (*fop.ReadlinkReply, error) {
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
	class := changelog.Metadata
	if fop.IsRealName(q.Name) {
		class = changelog.Entry
	}
	return read.From(ctx, r.reader, &q.Req, q.GFID, class, func(i int) (*fop.GetxattrReply, error) {
		return r.group.Children[i].Getxattr(ctx, q)
	})
}

// decideNames answers fop.TellDecideNames.
func (r *replicate) decideNames(ctx context.Context, q *fop.StateReq) (*fop.StateReply, error) {
	reply, err := r.decide(ctx, q, changelog.Entry)
	if !fop.IsDown(err) || q.Again == "" {
		return reply, err
	}
	if err := r.reader.Healer.BeforeRepeat(ctx, fop.Link{Parent: q.GFID, Name: q.Again}); err != nil {
		return nil, err
	}
	return r.decide(ctx, q, changelog.Entry)
}

// decide answers fop.TellDecideAttributes, and does most for decideNames: it has the inode healed if a change
// was cut short.
func (r *replicate) decide(ctx context.Context, q *fop.StateReq, class changelog.Class) (*fop.StateReply, error) {
	in := r.leases.Get(q.GFID)
	defer r.leases.Put(in)
	for tries := 0; ; tries++ {
		l, err := r.leases.Begin(ctx, &q.Req, in, class, lease.Attributes())
		if err == nil {
			err = r.reader.CheckLease(l, class)
			// Size and times are attributes, and follow the data.
			if err == nil && (l.Undecided(class) || class == changelog.Metadata && l.Undecided(changelog.Data)) &&
				!r.agreeEnough(ctx, l, q) {
				err = &replicas.Unhealed{GFID: q.GFID, Whole: true, Why: replicas.ErrDown}
			}
			r.leases.End(l, lease.Attributes())
		}
		if err == nil {
			return &fop.StateReply{}, nil
		}
		if e := r.leases.Retire(ctx, q.GFID); e != nil { // it would go on to say that the copies differ
			return nil, e
		}
		// A program may have a file open that is removed. Healing does not make it again where it was not open
		// (rebalanced replica 3, seed 72683).
		_, e := r.reader.Survey(ctx, &fop.LookupReq{Req: q.Req, GFID: q.GFID}, r.group.View())
		switch {
		case fop.IsGone(e) && class == changelog.Metadata && tries == 0 && r.decideRemoval(ctx, q):
			// Healing may have made the inode again, so it is looked at once more.
		case fop.IsGone(e):
			return nil, e
		case !r.reader.Healed(ctx, err, tries):
			return nil, err
		}
	}
}

// agreeEnough reports whether a request asks about a part of an inode only, and healing could not change that part.
// Healing all of it takes long with a large file, and may never end beside a failing disk.
func (r *replicate) agreeEnough(ctx context.Context, l *lease.Lease, q *fop.StateReq) bool {
	if q.Only != "" {
		return r.mostHaveName(ctx, l, q.Only)
	}
	return q.Number == fop.ButSizeAndTimes && r.agreeOnAttributes(ctx, l)
}

// mostHaveName reports whether a name leads to one inode on more than half of the replicas. Only good copies of the
// leased directory count. One that disagrees could win the vote while another is away, so none may.
func (r *replicate) mostHaveName(ctx context.Context, l *lease.Lease, name string) bool {
	holders := r.holdersOf(ctx, l, name)
	for g, with := range holders {
		if len(holders) == 1 && !g.IsZero() && 2*with.Len() > len(r.group.Children) {
			return true
		}
	}
	return false
}

// agreeOnAttributes reports whether all bricks have granted a lease, and the good copies have the same owner, mode and
// xattrs. Healing cannot decide otherwise then, whatever was cut short.
func (r *replicate) agreeOnAttributes(ctx context.Context, l *lease.Lease) bool {
	good := l.Good(changelog.Metadata)
	if l.Members(r.group.View()) != r.group.All() || !r.group.Quorum.Met(good) {
		return false
	}
	own := fop.Req{Caller: replicas.Internal}
	var first *fop.LookupReply
	for _, a := range replicas.Ask(good, func(i int) (*fop.LookupReply, error) {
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

// decideRemoval has the replicas agree on the names of an inode that a quorum lacks, and reports whether they did for
// any. A client that died may have removed it from two of three. The third is not blamed, and would go on to answer
// lookups for all. Example: it told of a migration that had ended, and programs got ENOTCONN (TestOldCopyOnOneReplica).
func (r *replicate) decideRemoval(ctx context.Context, q *fop.StateReq) (decided bool) {
	links, _ := r.linksOf(ctx, q.GFID, r.group.View().Up)
	for _, l := range links {
		_, err := r.decide(ctx, &fop.StateReq{Req: q.Req, GFID: l.Parent}, changelog.Entry)
		decided = decided || err == nil
	}
	return decided
}

// linksOf returns the names of an inode on the children in s, once for each child that has them. One child alone would
// not tell all: copies differ after a change that was cut short. heard are the children that have answered.
func (r *replicate) linksOf(ctx context.Context, g fop.GFID, s set) (links []fop.Link, heard set) {
	answers := replicas.Ask(s, func(i int) ([]fop.Link, error) {
		return xlator.AskLinks(ctx, r.group.Children[i], replicas.Internal, g)
	})
	for _, a := range answers.Each {
		links = append(links, a.Reply...)
	}
	return links, answers.OK()
}

// askEarly answers fop.AskEarly.
func (r *replicate) askEarly(ctx context.Context, q *fop.StateReq) (*fop.StateReply, error) {
	in := r.leases.Get(q.GFID)
	defer r.leases.Put(in)
	if !r.group.Clean.Now() || r.leases.Shared(in) {
		return &fop.StateReply{}, nil
	}
	l, err := r.leases.Begin(ctx, &q.Req, in, changelog.Entry, lease.Attributes())
	if err != nil {
		return nil, err
	}
	defer r.leases.End(l, lease.Attributes())
	return &fop.StateReply{Yes: r.leases.MayAnswerEarly(l, true)}, nil
}

// askGrant answers fop.AskGrant with what every brick that is online has granted, or nothing if there is no quorum.
func (r *replicate) askGrant(ctx context.Context, q *fop.StateReq) *fop.StateReply {
	up := r.group.View().Up
	answers := replicas.Ask(up, func(i int) (*fop.StateReply, error) {
		one := *q
		if i == r.group.Arbiter {
			one.Want.Bytes, one.Committed.Bytes = 0, 0
		}
		return r.group.Children[i].State(ctx, &one)
	})
	if answers.OK() != up || !r.group.Usable(up) {
		return &fop.StateReply{}
	}
	least := q.Want
	for i, a := range answers.Each {
		if i == r.group.Arbiter {
			a.Reply.Grant.Bytes = q.Want.Bytes
		}
		least = least.Min(a.Reply.Grant)
	}
	return &fop.StateReply{Grant: least}
}

// State answers questions about inodes. Those about a brick are for its own clients.
func (r *replicate) State(ctx context.Context, q *fop.StateReq) (*fop.StateReply, error) {
	ask := func(i int) (*fop.StateReply, error) { return r.group.Children[i].State(ctx, q) }
	switch q.Ask {
	case fop.AskLinks:
		return r.links(ask)
	case fop.TellFollow, fop.AskChanged, fop.TakeChanged:
		return r.changed(ctx, q, ask)
	case fop.AskEarly:
		return r.askEarly(ctx, q)
	case fop.AskGrant:
		return r.askGrant(ctx, q), nil
	case fop.AskHeld:
		return &fop.StateReply{Yes: r.holds(q.Number)}, nil
	case fop.TellDecideNames:
		return r.decideNames(ctx, q)
	case fop.TellDecideAttributes:
		return r.decide(ctx, q, changelog.Metadata)
	case fop.AskAtWork:
		for _, a := range replicas.Ask(r.group.View().Up, ask).Each {
			if a.Err == nil && a.Reply.Yes {
				return a.Reply, nil
			}
		}
		return &fop.StateReply{}, nil
	case fop.AskProgramLocks, fop.TellLocksMigrate, fop.AskOpen:
		answers := replicas.Ask(r.group.View().Up, ask)
		if !r.group.Quorum.Met(answers.OK()) {
			return nil, answers.Worst()
		}
		// A lock is on a quorum of bricks, an open directory on one. That may be a brick which has not answered.
		all := &fop.StateReply{Yes: q.Ask == fop.AskOpen && answers.OK() != r.group.All()}
		for _, a := range answers.Each {
			all.Yes = all.Yes || a.Err == nil && a.Reply.Yes
		}
		all.Locks = r.heldLocks(answers)
		return all, nil
	}
	return nil, syscall.EOPNOTSUPP
}

// heldLocks returns the locks that a quorum of the replicas has. One that fewer have was refused, or is being taken.
func (r *replicate) heldLocks(answers replicas.Answers[*fop.StateReply]) (held []fop.ProgramLock) {
	has := map[fop.ProgramLock]set{}
	for i, a := range answers.Each {
		if a.Err != nil {
			continue
		}
		for _, l := range a.Reply.Locks {
			if has[l] |= changelog.Of(i); r.group.Quorum.Met(has[l]) && !slices.Contains(held, l) {
				held = append(held, l)
			}
		}
	}
	return held
}

// links returns all names of an inode that any copy knows. A copy that has missed a name does not say so: only that
// name's directory has marks for it.
func (r *replicate) links(ask func(i int) (*fop.StateReply, error)) (*fop.StateReply, error) {
	answers := replicas.Ask(r.group.View().Up, ask)
	if !r.group.Usable(answers.OK()) {
		return nil, answers.Worst()
	}
	all := &fop.StateReply{}
	for i := range answers.OK().Each {
		for _, l := range answers.Of(i).Links {
			if !slices.Contains(all.Links, l) {
				all.Links = append(all.Links, l)
			}
		}
	}
	return all, nil
}

// changed has all copies note where a file's data changes, or tells what any of them has noted.
//
// A write that is under way when the bricks are asked may have come to one copy before that, and come to another one
// later. What a client reads from that one meanwhile is old, and only that brick tells of the write next time. So all
// bricks that the client may have read from must answer: if one has come or gone since the last question, or cannot
// tell, nothing is known. Nor is it if a copy is blamed that was good at the last question. It may have been read from,
// and lacks a write that the others had before they took notes (rebalanced replica 3, seed 63911).
func (r *replicate) changed(ctx context.Context, q *fop.StateReq, ask func(i int) (*fop.StateReply,
	error)) (*fop.StateReply, error) {
	v := r.group.View()
	if q.Ask == fop.TellFollow {
		r.openAll(ctx, q.GFID) // bricks note changes of open files only
	}
	good, err := r.reader.GoodCopies(ctx, q.GFID, changelog.Data)
	number := ticket(v, good)
	if err != nil || q.Ask != fop.TellFollow && q.Number != number {
		return nil, syscall.ENODATA
	}
	asked := v.Up & r.group.Storing()
	answers := replicas.Ask(asked, ask)
	if !r.group.Usable(v.Up) || answers.OK() != asked {
		return nil, syscall.ENODATA
	}
	all := &fop.StateReply{Count: number}
	for _, a := range answers.Each {
		for _, s := range a.Reply.Regions.Spans.All() {
			all.Regions.Spans.Add(s)
		}
	}
	return all, nil
}

// pathinfo tells of all copies that can be reached, in GlusterFS's words.
func (r *replicate) pathinfo(ctx context.Context, q *fop.GetxattrReq) (*fop.GetxattrReply, error) {
	answers := replicas.Ask(r.group.View().Up, func(i int) (*fop.GetxattrReply,
		error) {
		return r.group.Children[i].Getxattr(ctx, q)
	})
	if answers.OK() == 0 {
		return nil, answers.Worst()
	}
	text := "(<REPLICATE:" + r.group.Name + ">"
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

// Statfs tells of the brick that has the least room, since every copy must fit.
func (r *replicate) Statfs(ctx context.Context, q *fop.StatfsReq) (*fop.StatfsReply, error) {
	answers := replicas.Ask(r.group.View().Up&r.group.Storing(), func(i int) (*fop.StatfsReply,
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
	least := *fop.LeastRoom(copies)
	least.Copies = copies
	return &least, nil
}
