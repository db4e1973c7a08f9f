package trail

import (
	"context"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// after performs a fop once the queue has drained (Q2).
func after[Q, R any](ctx context.Context, x *Queue, do func(context.Context, Q) (*R, error), q Q) (*R, error) {
	earlier := x.queuedSoFar()
	if err := x.Drain(ctx); err != nil {
		return nil, err
	}
	x.assertDone(earlier)
	return do(ctx, q)
}

// mayTrail is after for a fop that can be queued instead.
func mayTrail[Q request, R any](ctx context.Context, x *Queue, do func(context.Context, Q) (*R, error), q Q) (*R,
	error) {
	if q.Header().Trailing != nil {
		return x.trail(q).(*R), nil
	}
	return after(ctx, x, do, q)
}

// trail queues a request, which the caller must not change afterwards. The reply has only the session and the file. A
// lock has to be asked for with fop.LockWait.
func (x *Queue) trail(q request) (reply any) {
	var f *file
	switch entry := (fop.EntryReply{Session: q.Header().Session}); q.(type) {
	case *fop.CreateReq:
		f = &file{x: x}
		reply = &xlator.CreateReply{EntryReply: entry, File: f}
	case *fop.OpenReq:
		f = &file{x: x}
		reply = &xlator.OpenReply{File: f}
	case *fop.MkdirReq, *fop.MknodReq, *fop.SymlinkReq, *fop.LinkReq:
		reply = &entry
	case *fop.UnlinkReq, *fop.RmdirReq:
		reply = &fop.RemoveReply{}
	case *fop.RenameReq:
		reply = &fop.RenameReply{}
	case *fop.InodelkReq, *fop.EntrylkReq:
		reply = &fop.LockReply{Session: entry.Session}
	case *fop.XattropReq:
		reply = &fop.XattropReply{}
	default:
		reply = &fop.InodeReply{}
	}
	x.post(q, f)
	return reply
}

// Batch implements xlator.Batcher. Either all requests trail, or none.
func (x *Queue) Batch(ctx context.Context, qs []any) []xlator.Result[any] {
	if len(qs) == 0 || qs[0].(request).Header().Trailing == nil {
		x.Drain(context.WithoutCancel(ctx))
		return xlator.Batch(ctx, x.conn, qs)
	}
	out := make([]xlator.Result[any], len(qs))
	for k, q := range qs {
		out[k].Reply = x.trail(q.(request))
	}
	return out
}

// Begin implements xlator.Beginner, for requests that have nothing to wait for.
func (x *Queue) Begin(ctx context.Context, q any) func() (any, error) {
	conn, can := x.conn.(xlator.Beginner)
	if !can || x.last.Load() != nil || q.(request).Header().Trailing != nil {
		return nil
	}
	wait := conn.Begin(ctx, q)
	if wait == nil {
		return nil
	}
	return func() (any, error) {
		reply, err := wait()
		if r, creates := reply.(*xlator.CreateReply); creates && err == nil {
			r.File = x.own(r.File)
		}
		return reply, err
	}
}

// Brick implements xlator.Xlator. Of its calls only Journal concerns queued requests. The others do not wait, least of
// all Ack, which a queued request of another client may be waiting for.
func (x *Queue) Brick() xlator.Brick { return control{x.conn.Brick(), x} }

type control struct {
	xlator.Brick
	x *Queue
}

func (c control) Journal(ctx context.Context, q *fop.JournalReq) (*fop.JournalReply, error) {
	return after(ctx, c.x, c.Brick.Journal, q)
}

func (x *Queue) Create(ctx context.Context, q *fop.CreateReq) (*xlator.CreateReply, error) {
	r, err := mayTrail(ctx, x, x.conn.Create, q)
	if err == nil && q.Trailing == nil {
		r.File = x.own(r.File)
	}
	return r, err
}

func (x *Queue) Open(ctx context.Context, q *fop.OpenReq) (*xlator.OpenReply, error) {
	r, err := mayTrail(ctx, x, x.conn.Open, q)
	if err == nil && q.Trailing == nil {
		r.File = x.own(r.File)
	}
	return r, err
}

func (x *Queue) Mkdir(ctx context.Context, q *fop.MkdirReq) (*fop.EntryReply, error) {
	return mayTrail(ctx, x, x.conn.Mkdir, q)
}

func (x *Queue) Mknod(ctx context.Context, q *fop.MknodReq) (*fop.EntryReply, error) {
	return mayTrail(ctx, x, x.conn.Mknod, q)
}

func (x *Queue) Symlink(ctx context.Context, q *fop.SymlinkReq) (*fop.EntryReply, error) {
	return mayTrail(ctx, x, x.conn.Symlink, q)
}

func (x *Queue) Link(ctx context.Context, q *fop.LinkReq) (*fop.EntryReply, error) {
	return mayTrail(ctx, x, x.conn.Link, q)
}

func (x *Queue) Unlink(ctx context.Context, q *fop.UnlinkReq) (*fop.RemoveReply, error) {
	return mayTrail(ctx, x, x.conn.Unlink, q)
}

func (x *Queue) Rmdir(ctx context.Context, q *fop.RmdirReq) (*fop.RemoveReply, error) {
	return mayTrail(ctx, x, x.conn.Rmdir, q)
}

func (x *Queue) Rename(ctx context.Context, q *fop.RenameReq) (*fop.RenameReply, error) {
	return mayTrail(ctx, x, x.conn.Rename, q)
}

func (x *Queue) Setattr(ctx context.Context, q *fop.SetattrReq) (*fop.InodeReply, error) {
	return mayTrail(ctx, x, x.conn.Setattr, q)
}

func (x *Queue) Setxattr(ctx context.Context, q *fop.SetxattrReq) (*fop.InodeReply, error) {
	return mayTrail(ctx, x, x.conn.Setxattr, q)
}

func (x *Queue) Removexattr(ctx context.Context, q *fop.RemovexattrReq) (*fop.InodeReply, error) {
	return mayTrail(ctx, x, x.conn.Removexattr, q)
}

func (x *Queue) Xattrop(ctx context.Context, q *fop.XattropReq) (*fop.XattropReply, error) {
	return mayTrail(ctx, x, x.conn.Xattrop, q)
}

func (x *Queue) Inodelk(ctx context.Context, q *fop.InodelkReq) (*fop.LockReply, error) {
	return mayTrail(ctx, x, x.conn.Inodelk, q)
}

func (x *Queue) Entrylk(ctx context.Context, q *fop.EntrylkReq) (*fop.LockReply, error) {
	return mayTrail(ctx, x, x.conn.Entrylk, q)
}

func (x *Queue) Lookup(ctx context.Context, q *fop.LookupReq) (*fop.LookupReply, error) {
	return after(ctx, x, x.conn.Lookup, q)
}

func (x *Queue) Stat(ctx context.Context, q *fop.StatReq) (*fop.StatReply, error) {
	return after(ctx, x, x.conn.Stat, q)
}

func (x *Queue) Truncate(ctx context.Context, q *fop.TruncateReq) (*fop.InodeReply, error) {
	return after(ctx, x, x.conn.Truncate, q)
}

func (x *Queue) Readlink(ctx context.Context, q *fop.ReadlinkReq) (*fop.ReadlinkReply, error) {
	return after(ctx, x, x.conn.Readlink, q)
}

func (x *Queue) Find(ctx context.Context, q *fop.FindReq) (*fop.FindReply, error) {
	return after(ctx, x, x.conn.Find, q)
}

func (x *Queue) Links(ctx context.Context, q *fop.LinksReq) (*fop.LinksReply, error) {
	return after(ctx, x, x.conn.Links, q)
}

func (x *Queue) Getxattr(ctx context.Context, q *fop.GetxattrReq) (*fop.GetxattrReply, error) {
	return after(ctx, x, x.conn.Getxattr, q)
}

func (x *Queue) Opendir(ctx context.Context, q *fop.OpendirReq) (*xlator.OpendirReply, error) {
	return after(ctx, x, x.conn.Opendir, q)
}

func (x *Queue) Release(ctx context.Context, q *fop.ReleaseReq) (*fop.ReleaseReply, error) {
	return after(ctx, x, x.conn.Release, q)
}

func (x *Queue) Decide(ctx context.Context, q *fop.DecideReq) (*fop.Answer, error) {
	return after(ctx, x, x.conn.Decide, q)
}

func (x *Queue) Disconnect(ctx context.Context, q *fop.DisconnectReq) (*fop.Empty, error) {
	return after(ctx, x, x.conn.Disconnect, q)
}
