package afr

import (
	"context"
	"slices"
	"syscall"

	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/members"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// several is one brick's answers to a batch of requests in one directory.
type several[R any] []xlator.Result[R]

// err returns nil if all requests succeeded. A refusal implies that nothing changed and leaves no mark, so it becomes
// EIO if part of the batch may have been applied.
func (s several[R]) err() error {
	k := slices.IndexFunc(s, func(a xlator.Result[R]) bool { return a.Err != nil })
	if k < 0 {
		return nil
	}
	changed := func(a xlator.Result[R]) bool { return a.Err == nil || fop.MayHaveChanged(a.Err) }
	if !changed(s[k]) && slices.ContainsFunc(s, changed) {
		return syscall.EIO
	}
	return s[k].Err
}

// together changes several names in a directory with one message per brick. It requires sound bricks. If it fails,
// the caller falls back to one name at a time.
type together[R any] struct {
	at place
	// replayed, if set, makes it a recorded operation, and returns the reply of a brick that has replayed it.
	replayed func() several[R]
	// begin is called once the directory is locked. An error ends the change.
	begin func(t *transaction) error
	// done, if set, is called for each request k that child i has performed, even if the change fails.
	done func(i, k int, reply R)
	// request returns child i's request for name k.
	request func(t *transaction, i, k int, h fop.Req) any
	// record is called with the reply to request k once a quorum has the whole batch.
	record func(t *transaction, k int, reply R)
}

// change runs the batch. A brick that fails one request counts as having failed them all.
func (c *together[R]) change(ctx context.Context, r *namespace, q *fop.Req) (several[R], error) {
	if err := checkAllowed(c.at.names...); err != nil {
		return nil, err
	}
	held, err := r.hold(ctx, q, c.at)
	if err != nil {
		return nil, err
	}
	defer r.letGo(held)
	if !r.leases.Settled(held[0].lease, r.group.View()) {
		return nil, members.ErrDown
	}
	t := r.changeNames(held[0])
	if err := c.begin(t); err != nil {
		return nil, err
	}
	send := arbiterLast(t, func(ctx context.Context, to set, header func(i int) fop.Req) members.Answers[several[R]] {
		answers := members.Ask(to, func(i int) (several[R], error) {
			reqs := make([]any, len(c.at.names))
			for k := range reqs {
				reqs[k] = c.request(t, i, k, header(i))
			}
			out := make(several[R], len(reqs))
			for k, a := range xlator.Batch(ctx, r.group.Children[i], reqs) {
				if out[k].Err = a.Err; a.Err == nil {
					out[k].Reply = a.Reply.(R)
				}
			}
			return out, out.err()
		})
		for i, a := range answers.Each {
			for k, one := range a.Reply {
				if one.Err == nil && c.done != nil {
					c.done(i, k, one.Reply)
				}
			}
		}
		return answers
	})
	if c.replayed != nil {
		t.batch, send = len(c.at.names), recorded(t, send, c.replayed)
	}
	all, err := run(ctx, t, q, send)
	if err != nil {
		return nil, err
	}
	for k := range all {
		c.record(t, k, all[k].Reply)
	}
	return all, nil
}

// MakeFiles implements xlator.FileMaker.
func (r *namespace) MakeFiles(ctx context.Context, qs []*fop.MknodReq) []xlator.Result[*fop.EntryReply] {
	if len(qs) > 1 && r.group.Clean.Sound() != 0 {
		if made, err := r.makeTogether(ctx, qs); err == nil {
			return made
		}
	}
	return xlator.EachFile(qs, func(q *fop.MknodReq) (*fop.EntryReply, error) {
		made, err := r.Mknod(ctx, q)
		if fop.Errno(err) != syscall.EEXIST {
			return made, err
		}
		if made, e := r.completeCreation(ctx, q); !fop.IsGone(e) {
			return made, e
		}
		return nil, err
	})
}

// completeCreation succeeds if a failed makeTogether, which undoes nothing, has left the file of q on a quorum of good
// copies. It blames the others, which would otherwise outvote one of those (TestFileOfFailedBatchIsOnAllGoodCopies).
// The error is ENOENT if the name is another file's.
func (r *namespace) completeCreation(ctx context.Context, q *fop.MknodReq) (*fop.EntryReply, error) {
	find := &fop.LookupReq{Req: q.Req, Parent: q.Parent, Name: q.Name}
	found, err := r.reader.Lookup(ctx, find)
	if err != nil || found.Iatt.GFID != q.GFID {
		return nil, syscall.ENOENT
	}
	held, err := r.hold(ctx, &q.Req, place{q.Parent, []string{q.Name}})
	if err != nil {
		return nil, err
	}
	defer r.letGo(held)
	t := r.changeNames(held[0])
	_, err = run(ctx, t, &q.Req, func(ctx context.Context, to set, _ func(int) fop.Req) members.Answers[*fop.Empty] {
		return members.Ask(to, func(i int) (*fop.Empty, error) {
			has, err := r.group.Children[i].Lookup(ctx,
				&fop.LookupReq{Req: fop.Req{Caller: members.Internal}, Parent: q.Parent, Name: q.Name})
			if err == nil && has.Iatt.GFID != q.GFID {
				err = syscall.ENOENT
			}
			return &fop.Empty{}, err
		})
	})
	if err != nil {
		return nil, members.ErrDown // healing will decide
	}
	r.leases.BlameNew(ctx, held[0].lease, q.GFID, missedByNew(fop.TypeReg), t.failed(), t.done)
	return &fop.EntryReply{Iatt: found.Iatt}, nil
}

func (r *namespace) makeTogether(ctx context.Context, qs []*fop.MknodReq) (several[*fop.EntryReply], error) {
	names := make([]string, len(qs))
	for k, q := range qs {
		names[k] = q.Name
		if err := r.leases.Retire(ctx, q.GFID); err != nil {
			return nil, err
		}
	}
	c := &together[*fop.EntryReply]{at: place{qs[0].Parent, names}}
	files := make([]*wholeFile, len(qs))
	shares := make([]func(int, *fop.MknodReq), len(qs))
	defer func() {
		for _, f := range files {
			f.end()
		}
	}()
	c.begin = func(t *transaction) error {
		t.excluded = r.group.All() &^ t.leases[0].Good(changes.Metadata) // they might pass on a stale ACL or group
		for k, q := range qs {
			files[k], shares[k] = r.beginWhole(q, t.leases[0]), r.contentShares(q)
		}
		return nil
	}
	c.done = func(i, k int, reply *fop.EntryReply) { files[k].created(i, reply) }
	c.request = func(t *transaction, i, k int, h fop.Req) any {
		q := *qs[k]
		q.Session, q.Trailing, q.Mark = h.Session, h.Trailing, r.group.Blame(missedByNew(fop.TypeReg), t.absent())
		files[k].request(&q)
		shares[k](i, &q)
		return &q
	}
	c.record = func(t *transaction, k int, reply *fop.EntryReply) {
		blamed := t.absent()
		if r.leases.BlameNew(ctx, t.leases[0], qs[k].GFID, missedByNew(fop.TypeReg), t.failed(), t.done) {
			blamed |= t.failed()
		}
		files[k].adopt(blamed, 0)
		r.allowWriteBack(t.leases[0], &qs[k].Req, &reply.PostDir)
	}
	return c.change(ctx, r, &qs[0].Req)
}

// RemoveFiles implements xlator.FileMaker.
func (r *namespace) RemoveFiles(ctx context.Context, qs []*fop.UnlinkReq) []xlator.Result[*fop.RemoveReply] {
	tried := false
	if len(qs) > 1 && r.group.Clean.Sound() != 0 && r.single.count.Load() == 0 {
		removed, err := r.removeTogether(ctx, qs)
		if err == nil {
			return removed
		}
		r.afterRemoval(err)
		tried = true
	}
	return xlator.EachFile(qs, func(q *fop.UnlinkReq) (*fop.RemoveReply, error) {
		removed, err := r.Unlink(ctx, q)
		// removeTogether may have done it. A caller that has sent an ID asks for the outcome.
		if tried && fop.IsGone(err) && q.ID == nil {
			return &fop.RemoveReply{}, nil
		}
		return removed, err
	})
}

func (r *namespace) removeTogether(ctx context.Context, qs []*fop.UnlinkReq) (several[*fop.RemoveReply], error) {
	names := make([]string, len(qs))
	for k, q := range qs {
		names[k] = q.Name
	}
	c := &together[*fop.RemoveReply]{at: place{qs[0].Parent, names}}
	c.begin = func(t *transaction) error {
		plan, err := r.planRemovals(ctx, t.leases[0], names)
		plan.applyTo(t)
		return err
	}
	c.replayed = func() several[*fop.RemoveReply] {
		all := make(several[*fop.RemoveReply], len(qs))
		for k := range all {
			all[k].Reply = &fop.RemoveReply{}
		}
		return all
	}
	c.request = func(_ *transaction, _, k int, h fop.Req) any {
		q := *qs[k]
		q.Session, q.Trailing, q.Stamp = h.Session, h.Trailing, new(*h.Stamp)
		q.Stamp.Seq += uint64(k)
		return &q
	}
	c.record = func(t *transaction, k int, reply *fop.RemoveReply) {
		r.allowWriteBack(t.leases[0], &qs[k].Req, &reply.PostDir)
	}
	return c.change(ctx, r, &qs[0].Req)
}
