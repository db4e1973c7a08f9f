package recovery

import (
	"cmp"
	"context"
	"slices"
	"syscall"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// NewTranslator returns a translator above which a fop pauses through an outage and takes effect once. It is a Client
// with a front end of its own, for programs that have no caches to coordinate. opts.Memory is ignored, so nothing
// outlives the process.
//
//   - A paused fop fails with EINTR when its context ends, and with ENOTCONN at the timeout. Its outcome is then
//     unknown. In rare cases an append, link, unlink, rmdir or rename fails with ErrOutcomeUnknown.
//   - An unlock reports a lost write with that write's error, and takes effect all the same.
//   - Callers set Caller.Time, which a pause advances, and call Flush before they close a file. Their Later, Delegate
//     and Breaker are ignored.
//   - After a lost reply, attributes in the reply may be unknown. A Setxattr or Removexattr then succeeds if its
//     result is there, even if it was there before.
//   - With opts.WriteThrough, a caller may give a Link, Unlink, Rmdir or Rename an ID of its own, so that another
//     process can ask for the outcome.
//   - Unlink, Rmdir and Rename look their name up first, which md-cache can usually answer.
//   - xlator.SyncFS is Client.SyncFS, and Decide pauses. The other fops of xlator.Cluster are passed on as they are.
//   - Callers need not call Forget: the graph is told to forget inodes that have not been used for a while.
//   - Close also closes child, and abandons retained changes, so sync first.
func NewTranslator(child xlator.Xlator, opts Options) xlator.Xlator {
	t := &translator{Pass: xlator.Pass{Child: child}}
	t.table.inodes, opts.Memory = map[fop.GFID]*heldInode{}, nil
	t.c = New(background, child, &t.table, opts)
	return t
}

type translator struct {
	xlator.Pass
	c       *Client
	table   inodeTable
	resumed xlator.Instant // when a request last came out of a pause
}

// request is a pointer to the request of a fop.
type request[Q any] interface {
	*Q
	Header() *fop.Req
}

// persist makes attempts at a request until one has a real answer, or the Pacer gives up.
func (t *translator) persist(ctx context.Context, kind RequestKind, attempt func(Attempt) error) error {
	pacer, number := t.c.NewPacer(), t.table.requests.Add(1)
	for {
		err := attempt(Attempt{Request: number, Repeated: pacer.MayBeDone()})
		switch {
		case fop.IsRotten(err):
			return fop.ForProgram(err)
		case !IsTransient(err):
			return err
		case t.c.inUse.Err() != nil:
			return syscall.ENOTCONN
		}
		if err := pacer.Pause(ctx, kind, err); err != nil {
			return err
		}
		t.resumed.Set(time.Now())
	}
}

// current returns a copy of c with this client as the Writer, updated if there has been a pause since c.Time. Other
// clients may have changed the same file meanwhile. A change with the old time would leave the mtime as it is, so that
// they would miss it. And the front end's check of the user's permissions is out of date, so the bricks repeat it.
func (t *translator) current(c *fop.Caller) *fop.Caller {
	if c == nil || c.Time == fop.Unnoticed {
		return c
	}
	now := *c
	if now.Writer = fop.NewWriterStamp(t.c.writer); c.Time.Before(fop.TimeOf(t.resumed.Get())) {
		now.Time, now.Check = fop.TimeOf(time.Now()), true
	}
	return &now
}

// once is persist for a fop about the inode g. Each attempt is admitted first, and gets its own copy of q.
func once[Q, R any, P request[Q]](ctx context.Context, t *translator, g fop.GFID, q P,
	do func(context.Context, Attempt, P) (*R, error)) (r *R, err error) {
	t.throttle(q)
	n, wanted := t.touch(g), ctx
	if t.c.opts.FinishAttempts && kindOf(q) != LockWait {
		ctx = context.WithoutCancel(ctx)
	}
	err = t.persist(wanted, kindOf(q), func(a Attempt) (err error) {
		h := *q.Header()
		h.Caller, h.Later, h.Delegate, h.Breaker = t.current(h.Caller), nil, false, t.c.replayLog.breakerFor(g.Head())
		if changesData(q) && n != nil {
			h.Caller = noticeable(h.Caller, n.Newest())
		}
		if err = t.admit(g, q); err == nil {
			err = checkLocks(ctx)
		}
		if err == nil && isChange(q) {
			err = t.c.AdmitChange(h.Caller)
		}
		if err == nil {
			r, err = do(ctx, a, fop.With(q, h))
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	t.noteName(n, q, r)
	return r, nil
}

// retry is once for a fop that can safely be carried out twice.
func retry[Q, R any, P request[Q]](ctx context.Context, t *translator, g fop.GFID, q P,
	do func(context.Context, P) (*R, error)) (*R, error) {
	return once(ctx, t, g, q, func(ctx context.Context, _ Attempt, q P) (*R, error) { return do(ctx, q) })
}

// kindOf classifies the request q.
func kindOf(q any) RequestKind {
	if lk, ok := q.(*fop.LkReq); ok && lk.Cmd == fop.LkWait {
		return LockWait
	}
	return Ordinary
}

// isChange reports whether the request q needs Client.AdmitChange.
func isChange(q any) bool {
	switch q := q.(type) {
	case *fop.OpenReq:
		return q.Flags&syscall.O_TRUNC != 0
	case *fop.CreateReq, *fop.MkdirReq, *fop.MknodReq, *fop.SymlinkReq, *fop.LinkReq, *fop.UnlinkReq, *fop.RmdirReq,
		*fop.RenameReq, *fop.SetattrReq, *fop.SetxattrReq, *fop.RemovexattrReq, *fop.FsyncReq:
		return true
	}
	return changesData(q)
}

// admit is Client.Admit for the request q about g.
func (t *translator) admit(g fop.GFID, q any) error {
	switch q.(type) {
	case *fop.ReaddirpReq, *fop.FsyncReq, *fop.SetattrReq:
		return t.c.AdmitListing(g.Head())
	}
	return t.c.Admit(g.Head())
}

func (t *translator) Lookup(ctx context.Context, q *fop.LookupReq) (*fop.LookupReply, error) {
	r, err := retry(ctx, t, cmp.Or(q.Parent, q.GFID), q, t.c.Lookup)
	if err == nil && r.Iatt.IsDir() { // for timesKeeper.latest
		t.table.find(r.Iatt.GFID).learn(&r.Iatt)
	}
	return r, err
}

func (t *translator) Create(ctx context.Context, q *fop.CreateReq) (*xlator.CreateReply, error) {
	r, err := once(ctx, t, q.Parent, q, t.c.Create)
	if err == ErrAlreadyDone {
		if r, err = retry(ctx, t, q.GFID, q, t.openCreated); fop.IsGone(err) {
			err = ErrTakenAway
		}
	}
	if err == nil {
		r.File = t.newFile(r.File, q.GFID, &r.Iatt, q.Flags)
	}
	return r, err
}

// openCreated opens the file that an earlier attempt has created, whatever its mode allows.
func (t *translator) openCreated(ctx context.Context, q *fop.CreateReq) (*xlator.CreateReply, error) {
	stat, err := t.Child.Stat(ctx, &fop.StatReq{Req: q.Req, GFID: q.GFID})
	if err != nil {
		return nil, err
	}
	flags := q.Flags &^ (syscall.O_CREAT | syscall.O_EXCL | syscall.O_TRUNC)
	r, err := t.Child.Open(ctx, &fop.OpenReq{Req: fop.OwnRequest(), GFID: q.GFID, Flags: flags})
	if err != nil {
		return nil, err
	}
	return &xlator.CreateReply{EntryReply: fop.EntryReply{Iatt: stat.Iatt}, File: r.File}, nil
}

func (t *translator) Mkdir(ctx context.Context, q *fop.MkdirReq) (*fop.EntryReply, error) {
	return once(ctx, t, q.Parent, q, t.c.Mkdir)
}

func (t *translator) Mknod(ctx context.Context, q *fop.MknodReq) (*fop.EntryReply, error) {
	return once(ctx, t, q.Parent, q, t.c.Mknod)
}

func (t *translator) Symlink(ctx context.Context, q *fop.SymlinkReq) (*fop.EntryReply, error) {
	return once(ctx, t, q.Parent, q, t.c.Symlink)
}

func (t *translator) Link(ctx context.Context, q *fop.LinkReq) (*fop.EntryReply, error) {
	return once(ctx, t, q.Parent, q, t.c.Link)
}

// resolve returns what a name refers to before a request changes it.
func (t *translator) resolve(ctx context.Context, q *fop.Req, dir fop.GFID, name string) (fop.Iatt, error) {
	r, err := t.Lookup(ctx, &fop.LookupReq{Req: fop.Req{Caller: q.Caller}, Parent: dir, Name: name})
	if err != nil {
		return fop.Iatt{}, err
	}
	return r.Iatt, nil
}

// onSubject is once for a fop that takes a name in dir away from the inode subject.
func onSubject[Q, R any, P request[Q]](ctx context.Context, t *translator, dir fop.GFID, subject *fop.Iatt, q P,
	do func(context.Context, Attempt, P) (*R, error)) (*R, error) {
	defer t.drop(t.table.hold(subject.GFID, subject))
	return once(ctx, t, dir, q, func(ctx context.Context, a Attempt, q P) (*R, error) {
		a.Subject = subject.GFID
		return do(ctx, a, q)
	})
}

// drop undoes inodeTable.hold.
func (t *translator) drop(n *heldInode) {
	if t.table.drop(n) {
		t.c.Forget(&n.Inode)
		t.Child.Forget(background, &fop.ForgetReq{Req: fop.OwnRequest(), GFIDs: []fop.GFID{n.gfid}})
	}
}

func (t *translator) Unlink(ctx context.Context, q *fop.UnlinkReq) (*fop.RemoveReply, error) {
	subject, err := t.resolve(ctx, &q.Req, q.Parent, q.Name)
	if err != nil {
		return nil, err
	}
	return onSubject(ctx, t, q.Parent, &subject, q, t.c.Unlink)
}

func (t *translator) Rmdir(ctx context.Context, q *fop.RmdirReq) (*fop.RemoveReply, error) {
	subject, err := t.resolve(ctx, &q.Req, q.Parent, q.Name)
	if err != nil {
		return nil, err
	}
	return onSubject(ctx, t, q.Parent, &subject, q, t.c.Rmdir)
}

func (t *translator) Rename(ctx context.Context, q *fop.RenameReq) (*fop.RenameReply, error) {
	source, err := t.resolve(ctx, &q.Req, q.OldParent, q.OldName)
	if err != nil {
		return nil, err
	}
	isSame := q.OldParent == q.NewParent && q.OldName == q.NewName
	if !source.IsDir() && source.Nlink > 1 {
		target, err := t.resolve(ctx, &q.Req, q.NewParent, q.NewName)
		if unlessGone(err) != nil {
			return nil, err
		}
		isSame = target.GFID == source.GFID
	}
	if isSame { // it changes nothing, but a repetition or the replay would take it for half done, and remove a name
		return retry(ctx, t, q.OldParent, q, t.Child.Rename)
	}
	return onSubject(ctx, t, q.OldParent, &source, q, t.c.Rename)
}

func (t *translator) Stat(ctx context.Context, q *fop.StatReq) (*fop.StatReply, error) {
	r, err := retry(ctx, t, q.GFID, q, t.Child.Stat)
	if err == nil {
		t.table.find(q.GFID).learn(&r.Iatt)
	}
	return r, err
}

func (t *translator) Setattr(ctx context.Context, q *fop.SetattrReq) (*fop.InodeReply, error) {
	r, err := retry(ctx, t, q.GFID, q, t.c.Setattr)
	if err == nil {
		t.table.find(q.GFID).learn(&r.Post)
	}
	return r, err
}

func (t *translator) Truncate(ctx context.Context, q *fop.TruncateReq) (*fop.InodeReply, error) {
	defer t.table.Stale(q.GFID)
	return retry(ctx, t, q.GFID, q, t.c.Truncate)
}

// UnderLocks returns the context for a fop that relies on the locks of f without going through f, as ftruncate(2) does.
// The translator then fails it with EBADFD if one of them is lost, even while it is paused. Calls can be nested.
// f may be nil.
func UnderLocks(ctx context.Context, f xlator.File) context.Context {
	if f == nil {
		return ctx
	}
	if ours, ok := f.(*openFile); ok { // it would pause inside the attempt, whose time would then be out of date
		f = ours.File
	}
	outer, _ := ctx.Value(lockedKey{}).([]xlator.File)
	return context.WithValue(ctx, lockedKey{}, append(slices.Clip(outer), f))
}

type lockedKey struct{}

// checkLocks is xlator.CheckLocks for the files of UnderLocks.
func checkLocks(ctx context.Context) error {
	locked, _ := ctx.Value(lockedKey{}).([]xlator.File)
	for _, f := range locked { // the check comes through here too, if a front end has wrapped the file
		if err := xlator.CheckLocks(context.WithValue(ctx, lockedKey{}, nil), f); err != nil {
			return err
		}
	}
	return nil
}

func (t *translator) Readlink(ctx context.Context, q *fop.ReadlinkReq) (*fop.ReadlinkReply, error) {
	return retry(ctx, t, q.GFID, q, t.Child.Readlink)
}

func (t *translator) Statfs(ctx context.Context, q *fop.StatfsReq) (*fop.StatfsReply, error) {
	return retry(ctx, t, q.GFID, q, t.Child.Statfs)
}

func (t *translator) Find(ctx context.Context, q *fop.FindReq) (*fop.FindReply, error) {
	return retry(ctx, t, fop.GFID{}, q, t.Child.Find)
}

func (t *translator) Links(ctx context.Context, q *fop.LinksReq) (*fop.LinksReply, error) {
	return retry(ctx, t, q.GFID, q, t.Child.Links)
}

func (t *translator) Decide(ctx context.Context, q *fop.DecideReq) (*fop.Answer, error) {
	return retry(ctx, t, q.GFID, q, t.Child.Decide)
}

func (t *translator) Getxattr(ctx context.Context, q *fop.GetxattrReq) (*fop.GetxattrReply, error) {
	return retry(ctx, t, q.GFID, q, t.Child.Getxattr)
}

func (t *translator) Setxattr(ctx context.Context, q *fop.SetxattrReq) (*fop.InodeReply, error) {
	return once(ctx, t, q.GFID, q, t.c.Setxattr)
}

func (t *translator) Removexattr(ctx context.Context, q *fop.RemovexattrReq) (*fop.InodeReply, error) {
	return once(ctx, t, q.GFID, q, t.c.Removexattr)
}

func (t *translator) Open(ctx context.Context, q *fop.OpenReq) (*xlator.OpenReply, error) {
	r, err := retry(ctx, t, q.GFID, q, func(ctx context.Context, q *fop.OpenReq) (r *xlator.OpenReply, err error) {
		if q.Flags&syscall.O_TRUNC == 0 {
			return t.Child.Open(ctx, q)
		}
		defer t.c.beginChange().endAttrs(q.GFID, &err)
		if r, err = t.Child.Open(ctx, q); err == nil {
			t.c.times.show(ctx, &q.Req, q.GFID, nil, &r.Iatt, andMtime)
		}
		return r, err
	})
	if err == nil {
		r.File = t.newFile(r.File, q.GFID, &r.Iatt, q.Flags)
	}
	return r, err
}

func (t *translator) Opendir(ctx context.Context, q *fop.OpendirReq) (*xlator.OpendirReply, error) {
	r, err := retry(ctx, t, q.GFID, q, t.Child.Opendir)
	if err == nil {
		d := &openDir{Dir: r.Dir, t: t, gfid: q.GFID, n: t.table.hold(q.GFID, &r.Iatt)}
		t.c.OpenedDir(q.GFID, &d.knownLoss)
		r.Dir = d
	}
	return r, err
}

func (t *translator) Release(ctx context.Context, q *fop.ReleaseReq) (*fop.ReleaseReply, error) {
	if !q.SyncsAll() || q.EveryBrick {
		return t.Child.Release(ctx, q)
	}
	if !t.c.opts.SyncGivesUp {
		return &fop.ReleaseReply{}, t.persist(ctx, FullSync, func(Attempt) error { return t.c.SyncFS() })
	}
	return &fop.ReleaseReply{}, t.persist(ctx, Ordinary, func(Attempt) error {
		err := t.c.SyncFS()
		if held := t.c.replayLog.holds.Load(); fop.IsHeldBack(err) && held != nil && fop.IsFull(held.content) {
			return held.content
		}
		return err
	})
}

// Watch also tells f, by an Invalidate, of each inode that has lost a change.
func (t *translator) Watch(f func(xlator.Event)) {
	t.table.mu.Lock()
	t.table.watchers = append(t.table.watchers, f)
	t.table.mu.Unlock()
	t.Child.Watch(f)
}

func (t *translator) Close() error {
	t.c.Close()
	return t.Child.Close()
}
