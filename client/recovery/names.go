package recovery

import (
	"cmp"
	"context"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// An operation is an Attempt that is under way, with what it takes to make further fops on its behalf.
type operation struct {
	Attempt
	c       *Client
	ctx     context.Context
	caller  *fop.Caller
	breaker *fop.Breaker
	id      *fop.RequestID // the one that the front end has chosen, if any
	// unsettled says that prepare could not wait for the earlier attempts, so one may yet arrive.
	unsettled bool
}

func (c *Client) begin(ctx context.Context, a Attempt, q *fop.Req) *operation {
	return &operation{Attempt: a, c: c, ctx: ctx, caller: q.Caller, breaker: q.Breaker, id: q.ID}
}

func (o *operation) header() fop.Req { return fop.Req{Caller: o.caller, Breaker: o.breaker} }

// lookup returns what a name refers to.
func (o *operation) lookup(at fop.Link) (fop.Iatt, error) {
	r, err := o.c.top.Lookup(o.ctx, &fop.LookupReq{Req: o.header(), Parent: at.Parent, Name: at.Name})
	if err != nil {
		return fop.Iatt{}, err
	}
	return r.Iatt, nil
}

// prepare returns nil if the operation may change these names now.
func (o *operation) prepare(names ...fop.Link) error {
	for _, at := range names {
		if err := o.admitName(at); err != nil {
			return err
		}
		if o.Repeated && !o.c.decideNames(at.Parent, at.Name) {
			o.unsettled = true
		}
	}
	return nil
}

// Lookup resolves a name. It fails like Admit if the name or its inode has a retained change.
func (c *Client) Lookup(ctx context.Context, q *fop.LookupReq) (*fop.LookupReply, error) {
	held := c.replayLog.holds.Load()
	if err := held.onName(fop.Link{Parent: q.Parent, Name: q.Name}); err != nil {
		return nil, err
	}
	r, err := c.top.Lookup(ctx, q)
	if err != nil {
		return nil, err
	}
	return r, held.onInode(r.Iatt.GFID.Head())
}

// Create creates and opens a file, and may be buffered. q.GFID must be the same in all attempts. After ErrAlreadyDone
// the caller opens q.GFID, but does not truncate it, since another client may have written to it. q.Flags has
// O_EXCL if the program has asked for that.
func (c *Client) Create(ctx context.Context, a Attempt, q *fop.CreateReq) (_ *xlator.CreateReply, err error) {
	exclusive := q.Flags&syscall.O_EXCL != 0
	q.Flags &^= syscall.O_EXCL
	o, at := c.begin(ctx, a, &q.Req), fop.Link{Parent: q.Parent, Name: q.Name}
	if err := o.prepare(at); err != nil {
		return nil, err
	}
	defer c.beginChange().endData(q.Parent, &err)
	if r, err := o.createdBefore(at, q.GFID); r != nil || err != nil {
		return nil, o.alreadyDone(err, q.Parent)
	}
	c.names.noteCreated(q.GFID)
	c.losses.creating(a, q.GFID)
	if !exclusive || !c.takesLock(at, false) {
		q.Later = c.later(q.Caller, &unsentChange{Kind: unsentCreate, Time: q.Caller.Time, Mode: q.Mode &^ q.Umask,
			UID: q.Caller.UID, GID: q.Caller.GID, Parent: q.Parent}, []byte(q.Name))
	}
	// Even if the create itself must wait, the first writes to the new file need not.
	q.Delegate = c.mayBuffer(&unsentChange{Kind: unsentWrite})
	r, err := c.top.Create(ctx, q)
	if err != nil {
		_, err = o.madeBefore(at, q.GFID, err)
		return nil, o.alreadyDone(err, q.Parent)
	}
	return r, nil
}

// alreadyDone returns the result of a Create that has looked for an earlier attempt's file, and found it unless err
// says otherwise.
func (o *operation) alreadyDone(err error, dir fop.GFID) error {
	o.syncRepeated(&err, dir)
	return cmp.Or(err, ErrAlreadyDone)
}

// Mkdir creates a directory, and may be buffered. q.GFID must be the same in all attempts.
func (c *Client) Mkdir(ctx context.Context, a Attempt, q *fop.MkdirReq) (*fop.EntryReply, error) {
	at := fop.Link{Parent: q.Parent, Name: q.Name}
	if !c.takesLock(at, false) {
		q.Later = c.later(q.Caller, &unsentChange{Kind: unsentMkdir, Time: q.Caller.Time, Mode: q.Mode &^ q.Umask,
			UID: q.Caller.UID, GID: q.Caller.GID, Parent: q.Parent}, []byte(q.Name))
	}
	return c.begin(ctx, a, &q.Req).makeName(at, q.GFID,
		func() (*fop.EntryReply, error) { return c.top.Mkdir(ctx, q) })
}

// Mknod creates a file, fifo, socket or device. q.GFID must be the same in all attempts.
func (c *Client) Mknod(ctx context.Context, a Attempt, q *fop.MknodReq) (*fop.EntryReply, error) {
	return c.begin(ctx, a, &q.Req).makeName(fop.Link{Parent: q.Parent, Name: q.Name}, q.GFID,
		func() (*fop.EntryReply, error) { return c.top.Mknod(ctx, q) })
}

// Symlink creates a symbolic link. q.GFID must be the same in all attempts.
func (c *Client) Symlink(ctx context.Context, a Attempt, q *fop.SymlinkReq) (*fop.EntryReply, error) {
	return c.begin(ctx, a, &q.Req).makeName(fop.Link{Parent: q.Parent, Name: q.Name}, q.GFID,
		func() (*fop.EntryReply, error) { return c.top.Symlink(ctx, q) })
}

// Link gives an inode another name, and may be buffered.
func (c *Client) Link(ctx context.Context, a Attempt, q *fop.LinkReq) (r *fop.EntryReply, err error) {
	o, at := c.begin(ctx, a, &q.Req), fop.Link{Parent: q.Parent, Name: q.Name}
	defer o.identify(&q.Req, q.Name)(&err)
	if err := c.Admit(q.GFID.Head()); err != nil {
		return nil, err
	}
	if err := o.prepare(at); err != nil {
		return nil, err
	}
	defer c.beginChange().endData(at.Parent, &err)
	defer o.syncRepeated(&err, at.Parent)
	if o.earlier().isDone() {
		return o.linked(at, q.GFID)
	}
	if !c.takesLock(at, false) {
		q.Later = c.later(q.Caller, &unsentChange{Kind: unsentLink, Request: a.Request, Time: q.Caller.Time,
			Parent: q.Parent}, []byte(q.Name))
	}
	if r, err = c.top.Link(ctx, q); err == nil {
		return r, nil
	}
	if r, err = o.madeBefore(at, q.GFID, err); err != nil {
		return nil, err
	}
	return r, o.earlier().result(syscall.EEXIST, nil)
}

// linked returns the reply to a link of g that an earlier attempt has made. It fails if g has been deleted since,
// because a front end needs its attributes.
func (o *operation) linked(at fop.Link, g fop.GFID) (*fop.EntryReply, error) {
	if iatt, err := o.lookup(at); unlessGone(err) != nil || iatt.GFID == g {
		return &fop.EntryReply{Iatt: iatt}, err
	}
	r, err := o.c.top.Stat(o.ctx, &fop.StatReq{Req: o.header(), GFID: g})
	if err != nil {
		return nil, err
	}
	return &fop.EntryReply{Iatt: r.Iatt}, nil
}

// makeName performs a fop, do, that gives the inode g a name.
func (o *operation) makeName(at fop.Link, g fop.GFID,
	do func() (*fop.EntryReply, error)) (_ *fop.EntryReply, err error) {
	if err := o.prepare(at); err != nil {
		return nil, err
	}
	defer o.c.beginChange().endData(at.Parent, &err)
	defer o.syncRepeated(&err, at.Parent)
	if r, err := o.createdBefore(at, g); r != nil || err != nil {
		return r, err
	}
	o.c.losses.creating(o.Attempt, g)
	r, err := do()
	if err != nil {
		return o.madeBefore(at, g, err)
	}
	return r, nil
}

// Unlink removes a name that is known to have existed, and may be buffered.
func (c *Client) Unlink(ctx context.Context, a Attempt, q *fop.UnlinkReq) (*fop.RemoveReply, error) {
	u := &unsentChange{Kind: unsentUnlink, Request: a.Request, Time: q.Caller.Time, UID: q.Caller.UID,
		Parent: q.Parent}
	at := fop.Link{Parent: q.Parent, Name: q.Name}
	if mayBuffer, err := c.beforeRemoval(at); err != nil {
		return &fop.RemoveReply{}, err
	} else if mayBuffer {
		c.laterDelete(&q.Req, u, q.Name)
	}
	return c.begin(ctx, a, &q.Req).removeName(&q.Req, at,
		func() (*fop.RemoveReply, error) { return c.top.Unlink(ctx, q) })
}

// Rmdir removes a directory that is known to have existed, and may be buffered.
func (c *Client) Rmdir(ctx context.Context, a Attempt, q *fop.RmdirReq) (*fop.RemoveReply, error) {
	u := &unsentChange{Kind: unsentRmdir, Request: a.Request, Time: q.Caller.Time, UID: q.Caller.UID,
		Parent: q.Parent}
	at := fop.Link{Parent: q.Parent, Name: q.Name}
	if mayBuffer, err := c.beforeRemoval(at); err != nil {
		return &fop.RemoveReply{}, err
	} else if mayBuffer {
		q.Later = c.later(q.Caller, u, []byte(q.Name))
	}
	return c.begin(ctx, a, &q.Req).removeName(&q.Req, at,
		func() (*fop.RemoveReply, error) { return c.top.Rmdir(ctx, q) })
}

// removeName performs a fop, do, that has the header q and removes a name.
func (o *operation) removeName(q *fop.Req, at fop.Link,
	do func() (*fop.RemoveReply, error)) (_ *fop.RemoveReply, err error) {
	defer o.identify(q, at.Name)(&err)
	if err := o.prepare(at); err != nil {
		return nil, err
	}
	defer o.c.beginChange().endData(at.Parent, &err)
	defer o.syncRepeated(&err, at.Parent)
	if done, err := o.removedBefore(at); done || err != nil {
		return &fop.RemoveReply{}, err
	}
	r, err := do()
	if fop.Errno(err) == syscall.ENOENT {
		return &fop.RemoveReply{}, o.earlier().result(err, nil)
	} else if err != nil {
		return &fop.RemoveReply{}, err
	}
	o.c.lostName(&r.Iatt)
	return r, nil
}

// lostName is called with the attributes of an inode that has just lost a name.
func (c *Client) lostName(a *fop.Iatt) {
	if n := c.front.Inode(a.GFID); n != nil && a.Known() && a.Nlink == 0 {
		n.unlinked.Store(true)
	}
}

// Rename is renameat2(2), including RENAME_WHITEOUT, and may be buffered. It fails with the error of a lost change of
// the file that no program has heard of. An attempt must not be Repeated if both names were of one file to begin with.
func (c *Client) Rename(ctx context.Context, a Attempt, q *fop.RenameReq) (_ *fop.RenameReply, err error) {
	o := c.begin(ctx, a, &q.Req)
	defer o.identify(&q.Req, q.OldName)(&err)
	from, to := fop.Link{Parent: q.OldParent, Name: q.OldName}, fop.Link{Parent: q.NewParent, Name: q.NewName}
	defer o.syncRepeated(&err, from.Parent, to.Parent)
	done, err := false, o.prepare(from, to)
	switch {
	case err != nil:
	case q.Flags&unix.RENAME_WHITEOUT != 0:
		return o.renameWhiteout(*q)
	case q.Flags&fop.RenameExchange != 0:
		done, err = o.exchangedBefore(from, to)
	default:
		done, err = o.renamedBefore(from, to)
	}
	if err != nil {
		return &fop.RenameReply{}, err
	}
	defer c.beginChange().endData(from.Parent, &err)
	defer c.beginChange().endData(to.Parent, &err)
	if done {
		return &fop.RenameReply{}, nil
	}
	if err := o.lostSource(from); err != nil {
		return nil, err
	}
	u := &unsentChange{Kind: unsentRename, Time: q.Caller.Time, UID: q.Caller.UID,
		Parent: from.Parent, NewParent: to.Parent,
		Request: a.Request}
	if c.renameMayBeBuffered(from, to) {
		c.laterDelete(&q.Req, u, from.Name+"/"+to.Name)
		q.Later = c.names.ifOurs(q.Later)
	}
	r, err := c.top.Rename(ctx, q)
	if fop.IsGone(err) && o.earlier().isDone() { // the original was still on its way to a single brick
		return &fop.RenameReply{}, nil
	} else if err != nil {
		return nil, err
	}
	c.lostName(&r.Replaced)
	if n, dir := c.front.Inode(r.Iatt.GFID), c.front.Inode(to.Parent); n != nil && dir != nil {
		n.NoteName(dir, to.Name)
	}
	return r, nil
}

// OpenedDir is told that the directory g has been opened. known belongs to that open directory, for FsyncDir.
func (c *Client) OpenedDir(g fop.GFID, known *KnownLoss) { c.losses.opened(g, known) }

// FsyncDir makes the directory g durable, which is open as d. It reports a lost namespace operation once for each time
// that g is open, since several programs may be saving files there.
//
// It passes over an offline set, unless that may have one of this client's unsynced changes. It cannot if it was
// offline before the first of them, or if each was synced as it was made.
func (c *Client) FsyncDir(ctx context.Context, g fop.GFID, d xlator.Dir, known *KnownLoss, q *fop.FsyncReq) error {
	u, last := c.unsynced.get(g)
	q.EverySet = u.change != 0 && !c.opts.Sync && !c.opts.DirSync &&
		(u.inherited || c.opts.Connections.lostSince(u.disconnects))
	_, err := d.Fsync(ctx, q)
	if err == nil {
		c.unsynced.remove(last, g)
	}
	return cmp.Or(c.losses.tellThrough(g, known), err)
}
