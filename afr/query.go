package afr

import (
	"context"
	"syscall"

	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/members"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/internal/rules/throttle"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// These questions go to all online bricks, and the set's answer combines theirs.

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
