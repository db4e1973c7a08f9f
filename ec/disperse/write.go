package disperse

import (
	"context"
	"slices"
	"syscall"

	"github.com/gofs/gofs/afr"
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/members"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/ec"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

const (
	// mostPieces limits the pieces of one change, each of which may need two stripes read.
	mostPieces = 128
	// largeHole is the size from which a new hole or a truncation is committed at once. That frees the space, and lets
	// a file that is being rewritten take its new data without the detour through the log.
	largeHole = 1 << 20
)

func (f *file) Writev(ctx context.Context, q *fop.WritevReq) (*fop.WritevReply, error) {
	pieces, total := []fop.Piece{{Off: q.Off, Data: q.Data[:min(len(q.Data), ec.MaxIO)]}}, len(q.Data)
	for _, p := range q.More {
		if total += len(p.Data); total > ec.MaxIO || len(pieces) == mostPieces {
			break
		}
		pieces = append(pieces, p)
	}
	reply, err := f.edit(ctx, &q.Req, q.Flags, func(size int64) (ec.Edit, error) {
		if f.Flags()&syscall.O_APPEND != 0 && q.Flags&fop.WriteInPlace == 0 {
			pieces[0].Off = size
		}
		return f.codec.Write(size, pieces)
	})
	if err != nil {
		return nil, err
	}
	if reply.N, reply.More = len(pieces[0].Data), len(pieces)-1; reply.N < len(q.Data) {
		rest := *q
		rest.Off, rest.Data = q.Off+int64(reply.N), q.Data[reply.N:]
		more, err := f.Writev(ctx, &rest)
		if err != nil {
			return nil, &fop.HalfDone{Why: err}
		}
		reply.N, reply.More, reply.Post = reply.N+more.N, more.More, more.Post
	}
	return reply, nil
}

func (f *file) Fallocate(ctx context.Context, q *fop.FallocateReq) (*fop.InodeReply, error) {
	return inodeReply(f.edit(ctx, &q.Req, 0, func(size int64) (ec.Edit, error) { return f.codec.Fallocate(size, q) }))
}

// Truncate opens the file, because it may have to rewrite the last stripe.
func (d *disperse) Truncate(ctx context.Context, q *fop.TruncateReq) (*fop.InodeReply, error) {
	o, err := d.Open(ctx, &fop.OpenReq{Req: fop.Req{Caller: q.Caller}, GFID: q.GFID, Flags: syscall.O_WRONLY})
	if e := fop.Errno(err); e == syscall.ELOOP || e == syscall.ENXIO {
		return nil, syscall.EINVAL
	} else if err != nil {
		return nil, err
	}
	defer o.File.Close()
	return inodeReply(o.File.(*file).edit(ctx, &q.Req, 0, func(size int64) (ec.Edit, error) {
		return d.codec.Truncate(size, int64(q.Size))
	}))
}

func inodeReply(a *fop.WritevReply, err error) (*fop.InodeReply, error) {
	if err != nil {
		return nil, err
	}
	return &fop.InodeReply{Pre: a.Pre, Post: a.Post}, nil
}

// edit makes a new version of the file. describe is called under the lease, with the current size. Each version builds
// on the one before, so a file has only one edit in flight.
func (f *file) edit(ctx context.Context, q *fop.Req, flags uint32,
	describe func(size int64) (ec.Edit, error)) (*fop.WritevReply, error) {
	if f.Flags()&syscall.O_ACCMODE == syscall.O_RDONLY {
		return nil, syscall.EBADF
	}
	syncs := (f.Flags()|flags)&syscall.O_DSYNC != 0
	for tries, commitFirst := 0, false; ; tries++ {
		reply, sent, err := f.Change(ctx, q, syncs, func(c afr.Change) (*fop.WritevReply, error) {
			ctx := context.WithoutCancel(ctx) // a brick whose answer we did not wait for would be blamed
			e := &editing{file: f, change: c, q: q, flags: flags}
			if err := e.begin(ctx); err != nil {
				return nil, err
			}
			if commitFirst {
				e.commit(ctx)
			}
			return e.apply(ctx, describe)
		})
		switch {
		case fop.IsFull(err) && !fop.IsHalfDone(err) && !commitFirst: // the file's own log may be what takes the space
			commitFirst = true
		case err == nil || sent || xlator.IsAnswered(ctx) || !f.copies.Healed(ctx, err, tries):
			return reply, err
		}
	}
}

// An editing is one attempt at an edit, under the lease.
type editing struct {
	*file
	change afr.Change
	q      *fop.Req
	flags  uint32
	w      *ec.Writer
}

// begin finds out which version to build on, unless the previous edit under this lease has succeeded. That is all the
// recovery that an interrupted write needs: bricks that have a later version discard it with the next change.
func (e *editing) begin(ctx context.Context) error {
	online, good := e.change.Lease.Members(e.group.View()), e.change.Lease.Good(changes.Data)
	if e.w, _ = e.change.Lease.TakeMemo().(*ec.Writer); e.w != nil {
		return nil
	}
	states := e.query(ctx, online, e.change.Lease.Session)
	v, holders := states.Choose(good)
	if up := e.group.View().Up; holders == 0 && up != online { // a brick outside the lease may have what is missing
		states = e.query(ctx, up, func(int) uint64 { return 0 })
	}
	switch {
	case holders == 0 && !states.Healable():
		return e.explain(ctx, &ec.Shortfall{Errs: states.Errs})
	case !e.group.Quorum.Met(holders & good):
		return &members.Unhealed{GFID: e.GFID(), Whole: true, Why: members.ErrDown}
	case online&good&^holders != 0:
		e.change.Lease.ChangedAnywhere() // they are about to be blamed, and lack more than this lease writes
	}
	e.w = &ec.Writer{Codec: e.codec, Version: v, Holders: holders, Followers: states.Following(v)}
	return nil
}

// apply sends the change in an ordinary transaction, in which the bricks without the previous version are blamed.
func (e *editing) apply(ctx context.Context, describe func(size int64) (ec.Edit, error)) (*fop.WritevReply, error) {
	w := e.w
	edit, err := describe(w.Version.Size)
	if err != nil {
		return nil, err
	}
	u, err := w.Plan(edit, func(stripe []byte, off int64) error {
		_, err := e.reader(e.q, w.Holders, &w.Version).Read(ctx, stripe, off)
		return err
	})
	if err != nil {
		return nil, e.explain(ctx, err)
	}
	defer u.Free()
	for _, s := range u.Spans() {
		e.change.Lease.Changed(s)
	}
	reply, answers, err := e.change.Write(ctx, w.Holders|w.Followers, func(i int) *fop.WritevReq {
		return &fop.WritevReq{Flags: e.flags, Change: &u.Change, Data: u.Fragments[i]}
	})
	if err != nil {
		return nil, e.rewind(ctx, answers, err)
	}
	w.Advance(u, e.change.Done())
	if u.Zero.End-u.Zero.Off >= largeHole || slices.ContainsFunc(answers.Results,
		func(a xlator.Result[*fop.WritevReply]) bool { return a.Err == nil && a.Reply.Commit }) {
		e.commit(ctx)
	}
	e.change.Lease.SetMemo(w)
	return reply, nil
}

// rewind takes back a change that has failed with err, so that no brick reports its size or keeps its space. It returns
// the error for the caller.
func (e *editing) rewind(ctx context.Context, answers members.Answers[*fop.WritevReply], err error) error {
	var reached set
	for i, a := range answers.Each {
		if a.Err == nil || fop.MayHaveChanged(a.Err) && !fop.IsFull(a.Err) {
			reached |= quorum.Of(i)
		}
	}
	switch left := reached &^ e.tell(ctx, reached, fop.FragmentRewind); {
	case fop.Errno(err) == fop.ErrVersion:
		return syscall.EIO
	case fop.IsFull(err) && e.group.Quorum.Met(left):
		return &fop.HalfDone{Why: err}
	}
	return err
}

// commit syncs the current version, and lets the bricks drop the earlier ones. If that fails they keep their logs, and
// nothing is lost.
func (e *editing) commit(ctx context.Context) {
	if done, err := e.change.Sync(ctx, e.w.Holders|e.w.Followers); err == nil {
		e.tell(ctx, done&e.w.Holders, fop.FragmentCommit)
	}
}

// tell sends a step for the writer's version, and returns the bricks that have taken it.
func (e *editing) tell(ctx context.Context, to set, step fop.FragmentStep) set {
	return members.Ask(to, func(i int) (*fop.FragmentState, error) {
		return e.step(context.WithoutCancel(ctx), i, e.change.Lease.Session(i), step, e.w.Version)
	}).OK()
}
