package worm

import (
	"context"
	"syscall"

	"github.com/gofs/gofs/internal/rules/retention"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// harmlessFile are the methods of an open file that do not change it.
type harmlessFile interface {
	Readv(context.Context, *fop.ReadvReq) (*fop.ReadvReply, error)
	Fsync(context.Context, *fop.FsyncReq) (*fop.InodeReply, error)
	Flush(context.Context, *fop.FlushReq) (*fop.Empty, error)
	Seek(context.Context, *fop.SeekReq) (*fop.SeekReply, error)
	Lk(context.Context, *fop.LkReq) (*fop.LkReply, error)
	Rchecksum(context.Context, *fop.RchecksumReq) (*fop.RchecksumReply, error)
}

// A file judges each change, since it may be sealed while it is open.
type file struct {
	harmlessFile
	child   xlator.File
	e       *Enforcer
	gfid    fop.GFID
	creates bool // it is in Enforcer.inCreation
}

// Open implements xlator.Inodes. A program hears at once that it cannot write. A client that opens a program's file
// again may do so in any mode.
func (e *Enforcer) Open(ctx context.Context, q *fop.OpenReq) (*xlator.OpenReply, error) {
	c := check{Enforcer: e, ctx: ctx}
	if q.Flags&syscall.O_TRUNC != 0 || q.Flags&syscall.O_ACCMODE != syscall.O_RDONLY && q.ByProgram() {
		c = e.check(ctx, &q.Req)
		in := c.changes(q.GFID)
		c.refuse(&in, !c.byProgram() || !c.policy.Volume || !in.Known())
		q = timed(&c, &in, q)
	}
	r, err := then(&c, e.child.Open, q)
	if err == nil {
		r.File = &file{r.File, r.File, e, q.GFID, false}
	}
	return r, err
}

func (f *file) Writev(ctx context.Context, q *fop.WritevReq) (*fop.WritevReply, error) {
	c := f.e.check(ctx, &q.Req)
	in := c.changes(f.gfid)
	return then(&c, f.child.Writev, timed(&c, &in, q))
}

func (f *file) Fallocate(ctx context.Context, q *fop.FallocateReq) (*fop.InodeReply, error) {
	c := f.e.check(ctx, &q.Req)
	in := c.changes(f.gfid)
	return then(&c, f.child.Fallocate, timed(&c, &in, q))
}

func (f *file) CopyFileRange(ctx context.Context, q *fop.CopyRangeReq, dst xlator.File) (*fop.CopyRangeReply, error) {
	to, ok := dst.(*file)
	if !ok {
		return nil, syscall.EXDEV
	}
	c := f.e.check(ctx, &q.Req)
	defer c.end()
	in := c.changes(to.gfid)
	if c.err != nil {
		return nil, c.err
	}
	return f.child.CopyFileRange(ctx, timed(&c, &in, q), to.child)
}

// Close takes the creator's close for the file's last change if that was long ago, or its retention could be over
// before it is sealed. That is all that an arbiter knows.
func (f *file) Close() error {
	if f.creates {
		c := f.e.check(context.Background(), new(fop.OwnRequest()))
		if in := c.read(f.gfid, ""); in.Phase == retention.Writable && c.now.Latest > in.Changed+in.Tolerance() {
			_ = f.e.store(c.ctx, f.gfid, retention.Started(c.now.Latest)) // or else it is sealed early here
		}
		c.end()
		f.e.inCreation.Delete(f.gfid)
	}
	return f.child.Close()
}

// harmlessBrick are the methods of xlator.Brick that change no file. Journal is answered above us, and its replays are
// judged like any request.
type harmlessBrick interface {
	xlator.Storage
	Pending(context.Context, *fop.PendingReq) (*fop.PendingReply, error)
	Blamed(context.Context, *fop.Req) (*fop.BlamedReply, error)
	ProbeDisk(context.Context, *fop.Req) (*fop.Empty, error)
	Quarantine(context.Context, *fop.QuarantineReq) (*fop.Answer, error)
	Witness(context.Context, *fop.WitnessReq) (*fop.Answer, error)
	Ack(context.Context, *fop.AckReq) (*fop.Empty, error)
	Locked(context.Context, *fop.LockedReq) (*fop.Answer, error)
	Regions(context.Context, *fop.InodeReq) (*fop.Regions, error)
	Delegated(context.Context, *fop.DelegatedReq) (*fop.Answer, error)
	Journal(context.Context, *fop.JournalReq) (*fop.JournalReply, error)
}

type brick struct {
	harmlessBrick
	e *Enforcer
}

// Brick implements xlator.Xlator.
func (e *Enforcer) Brick() xlator.Brick { return brick{e.child.Brick(), e} }

// Fragment lets any client look at the versions of a sealed file, and commit its newest.
func (b brick) Fragment(ctx context.Context, q *fop.FragmentReq) (*fop.FragmentState, error) {
	fragment := b.e.child.Brick().Fragment
	if q.Step == fop.FragmentQuery || q.Step == fop.FragmentNewest || q.Step == fop.FragmentChanges {
		return fragment(ctx, q)
	}
	c := b.e.check(ctx, &q.Req)
	if in := c.read(q.GFID, ""); in.isSealed() {
		now, err := fragment(ctx, &fop.FragmentReq{Req: q.Req, GFID: q.GFID, Step: fop.FragmentNewest})
		c.refuse(&in, err == nil && q.Step == fop.FragmentCommit && len(now.Versions) > 0 &&
			q.Version == now.Versions[len(now.Versions)-1])
	}
	return then(&c, fragment, q)
}

// Rot is for the servers' healers only.
func (b brick) Rot(ctx context.Context, q *fop.RotReq) (*fop.RotReply, error) {
	c := b.e.check(ctx, &q.Req)
	c.require(false, syscall.EACCES)
	return then(&c, b.e.child.Brick().Rot, q)
}
