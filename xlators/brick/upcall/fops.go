package upcall

import (
	"context"
	"math"
	"slices"
	"syscall"

	"github.com/gofs/gofs/internal/assert"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// Fops that read grant read delegations, and fops that modify recall those of other clients. readers.go has the table
// and its invariants.

// clientOf returns the client that sent a request, or 0 for the brick's own process.
func clientOf(q *fop.Req) uint64 {
	if q.Caller == nil {
		return 0
	}
	return q.Caller.Client
}

// grantRead tries to grant a read delegation on g, if q asks for one. It returns readers.changes afterwards.
func (x *Upcall) grantRead(q *fop.Req, g fop.GFID) (before uint64) {
	if q.ReadDelegation && !g.IsZero() {
		x.revokeReads(x.readers.evictIfFull())
		x.readers.add(g, clientOf(q))
	}
	return x.readers.changes.Load()
}

// revokeReads ends all read delegations of the clients. A busy client would notice that from Upcall.breaks when it next
// calls Pending. An idle one does not call, but may have deferred opens, which the event makes it send.
func (x *Upcall) revokeReads(clients []uint64) {
	for _, c := range clients {
		x.mu.Lock()
		x.breaks[c]++
		x.mu.Unlock()
		x.w.Tell(xlator.Event{Kind: xlator.Recall, Client: c})
	}
}

// grantReadOnFound is grantRead for an inode whose attributes a have already been read, by a lookup or listing that
// began when readers.changes was before. They are not flagged if they may have changed since.
func (x *Upcall) grantReadOnFound(q *fop.Req, a *fop.Iatt, before uint64) {
	if !q.ReadDelegation || !a.Known() || a.Nlink == 0 {
		return
	}
	x.grantRead(q, a.GFID)
	x.flagDelegatedSince(q, before, a)
}

// flagDelegated sets fop.IattReadDelegated in the reply to a change, for the inodes that are delegated to its client.
func (x *Upcall) flagDelegated(q *fop.Req, as ...*fop.Iatt) {
	x.flagDelegatedSince(q, recalled-1, as...)
}

// flagDelegatedSince is flagDelegated for attributes that were read after readers.changes was before. A delegation that
// began later does not cover them.
func (x *Upcall) flagDelegatedSince(q *fop.Req, before uint64, as ...*fop.Iatt) {
	if !q.ReadDelegation {
		return
	}
	for _, a := range as {
		if a.Known() && x.readers.has(a.GFID, clientOf(q), before) {
			a.Flags |= fop.IattReadDelegated
		}
	}
}

// announce recalls other clients' delegations on g before client changes it. If it succeeds, readers.end must follow.
func (x *Upcall) announce(ctx context.Context, client uint64, g fop.GFID) error {
	callees := x.readers.begin(g, client)
	writers := x.writers.others(g, client)
	for _, c := range writers {
		if !slices.Contains(callees, c) {
			callees = append(callees, c)
		}
	}
	if len(callees) == 0 {
		return nil
	}
	cs := x.callbacksTo(callees, xlator.Recall, g)
	if !x.recall(ctx, cs, len(writers) > 0) {
		x.readers.end(g, client)
		return syscall.EINTR
	}
	x.readers.dismiss(g, callees)
	return nil
}

// Prepare recalls other clients' delegations on g, and grants them none until end is called. Meanwhile q's client can
// change g without waiting for anyone, and so may hold a lock that their buffered changes need. The error is EINTR if
// ctx ends first.
func (x *Upcall) Prepare(ctx context.Context, q *fop.Req, g fop.GFID) (end func(), err error) {
	client := clientOf(q)
	x.writers.withhold(g, 1)
	if err = x.recallWriters(ctx, q, g); err == nil {
		err = x.announce(ctx, client, g)
	}
	if err != nil {
		x.writers.withhold(g, -1)
		return nil, err
	}
	if x.readers.wasRecalled(g) {
		assert.Reached("recall-precedes-exclusive-lock")
	}
	return func() {
		x.readers.end(g, client)
		x.writers.withhold(g, -1)
	}, nil
}

// changed performs a fop that changes the inodes gs, after recalling their delegations. It skips zero GFIDs.
func changed[R any](ctx context.Context, x *Upcall, q *fop.Req, do func() (R, error), gs ...fop.GFID) (R, error) {
	client := clientOf(q)
	for _, g := range gs {
		if g.IsZero() || x.readers.prepared(g, client) {
			continue
		}
		if err := x.announce(ctx, client, g); err != nil {
			var none R
			return none, err
		}
		defer x.readers.end(g, client)
	}
	return do()
}

// changedNames is like changed for a fop that changes names, and so both their directories and the inodes that they
// refer to. It looks the latter up only if another client holds any read delegation.
func changedNames[R any](ctx context.Context, x *Upcall, q *fop.Req, do func() (R, error), names ...fop.Link) (R,
	error) {
	gs := make([]fop.GFID, 0, 4)
	for _, at := range names {
		gs = append(gs, at.Parent)
	}
	if x.readers.beginAlone(clientOf(q)) {
		defer x.readers.endAlone(clientOf(q))
	} else {
		for _, at := range names {
			gs = append(gs, x.named(ctx, q, at))
		}
	}
	return changed(ctx, x, q, do, gs...)
}

// named returns the inode that a name refers to, or zero if the lookup fails.
func (x *Upcall) named(ctx context.Context, q *fop.Req, at fop.Link) fop.GFID {
	r, err := x.Child.Lookup(ctx, &fop.LookupReq{Req: fop.Req{Caller: q.Caller}, Parent: at.Parent, Name: at.Name})
	if err != nil {
		return fop.GFID{}
	}
	return r.Iatt.GFID
}

func (x *Upcall) Stat(ctx context.Context, q *fop.StatReq) (*fop.StatReply, error) {
	if err := x.recallWriters(ctx, &q.Req, q.GFID); err != nil {
		return nil, err
	}
	before := x.grantRead(&q.Req, q.GFID)
	r, err := x.Child.Stat(ctx, q)
	if err == nil {
		x.flagDelegatedSince(&q.Req, before, &r.Iatt)
	}
	return r, err
}

// Create implements xlator.Xlator. A lock that comes with the new file announces changes, like any other lease.
func (x *Upcall) Create(ctx context.Context, q *fop.CreateReq) (*xlator.CreateReply, error) {
	x.grantRead(&q.Req, q.GFID)
	if q.Lock != nil {
		x.readers.begin(q.GFID, clientOf(&q.Req)) // no client knows it yet
		defer x.readers.end(q.GFID, clientOf(&q.Req))
	}
	r, err := changed(ctx, x, &q.Req, func() (*xlator.CreateReply, error) { return x.Child.Create(ctx, q) }, q.Parent)
	if err != nil {
		return nil, err
	}
	if q.Lock != nil {
		x.readers.countMarks(q.GFID, clientOf(&q.Req), leaseMarks(&q.Req, q.Mark))
	}
	x.flagDelegated(&q.Req, &r.Iatt, &r.PostDir)
	if q.Lock != nil && q.Lock.WriteDelegation && x.grantWrite(&q.Req, q.GFID) {
		r.Iatt.Flags |= fop.IattWriteDelegated
	}
	r.File = &file{xlator.PassFile{Child: r.File}, x, q.GFID}
	return r, nil
}

// creates performs a fop that creates or links the inode g.
func (x *Upcall) creates(ctx context.Context, q *fop.Req, parent, g fop.GFID,
	do func() (*fop.EntryReply, error)) (*fop.EntryReply, error) {
	before := x.grantRead(q, g)
	r, err := changed(ctx, x, q, do, parent, g)
	if err == nil {
		x.flagDelegatedSince(q, before, &r.Iatt, &r.PostDir)
	}
	return r, err
}

func (x *Upcall) Mkdir(ctx context.Context, q *fop.MkdirReq) (*fop.EntryReply, error) {
	return x.creates(ctx, &q.Req, q.Parent, q.GFID, func() (*fop.EntryReply, error) { return x.Child.Mkdir(ctx, q) })
}

func (x *Upcall) Mknod(ctx context.Context, q *fop.MknodReq) (*fop.EntryReply, error) {
	return x.creates(ctx, &q.Req, q.Parent, q.GFID, func() (*fop.EntryReply, error) {
		r, err := x.Child.Mknod(ctx, q)
		if err == nil && q.Lock != nil {
			x.readers.countMarks(q.GFID, clientOf(&q.Req), leaseMarks(&q.Req, q.Mark))
		}
		return r, err
	})
}

func (x *Upcall) Symlink(ctx context.Context, q *fop.SymlinkReq) (*fop.EntryReply, error) {
	return x.creates(ctx, &q.Req, q.Parent, q.GFID, func() (*fop.EntryReply, error) { return x.Child.Symlink(ctx, q) })
}

func (x *Upcall) Link(ctx context.Context, q *fop.LinkReq) (*fop.EntryReply, error) {
	return x.creates(ctx, &q.Req, q.Parent, q.GFID, func() (*fop.EntryReply, error) { return x.Child.Link(ctx, q) })
}

// unnamed drops the client's read delegation on a file that has lost its last name, so that temporary files do not fill
// the table. It does so only if q has ReadDelegation set, since other requests may have bypassed the client's cache.
// Directories stay delegated: dht recreates a copy if it cannot remove another, and the client then goes on caching the
// names.
func (x *Upcall) unnamed(q *fop.Req, a *fop.Iatt) {
	if q.ReadDelegation && a.Known() && !a.IsDir() && a.Nlink == 0 {
		x.readers.dismiss(a.GFID, []uint64{clientOf(q)})
	}
}

// removes performs a fop that removes a name.
func (x *Upcall) removes(ctx context.Context, q *fop.Req, parent fop.GFID, name string,
	do func() (*fop.RemoveReply, error)) (*fop.RemoveReply, error) {
	r, err := changedNames(ctx, x, q, do, fop.Link{Parent: parent, Name: name})
	if err == nil {
		x.flagDelegated(q, &r.Iatt, &r.PostDir)
		x.unnamed(q, &r.Iatt)
	}
	return r, err
}

func (x *Upcall) Unlink(ctx context.Context, q *fop.UnlinkReq) (*fop.RemoveReply, error) {
	return x.removes(ctx, &q.Req, q.Parent, q.Name, func() (*fop.RemoveReply, error) { return x.Child.Unlink(ctx, q) })
}

func (x *Upcall) Rmdir(ctx context.Context, q *fop.RmdirReq) (*fop.RemoveReply, error) {
	return x.removes(ctx, &q.Req, q.Parent, q.Name, func() (*fop.RemoveReply, error) { return x.Child.Rmdir(ctx, q) })
}

func (x *Upcall) Rename(ctx context.Context, q *fop.RenameReq) (*fop.RenameReply, error) {
	r, err := changedNames(ctx, x, &q.Req, func() (*fop.RenameReply, error) { return x.Child.Rename(ctx, q) },
		fop.Link{Parent: q.OldParent, Name: q.OldName}, fop.Link{Parent: q.NewParent, Name: q.NewName})
	if err == nil {
		x.flagDelegated(&q.Req, &r.Iatt, &r.PostOldDir, &r.PostNewDir, &r.Replaced)
		x.unnamed(&q.Req, &r.Replaced)
	}
	return r, err
}

// inode does a fop that changes one inode.
func (x *Upcall) inode(ctx context.Context, q *fop.Req, g fop.GFID,
	do func() (*fop.InodeReply, error)) (*fop.InodeReply, error) {
	r, err := changed(ctx, x, q, do, g)
	if err == nil {
		x.flagDelegated(q, &r.Post)
	}
	return r, err
}

// Setattr recalls nothing for an update of the access time, or every reader of a file would recall all the others.
func (x *Upcall) Setattr(ctx context.Context, q *fop.SetattrReq) (*fop.InodeReply, error) {
	if q.Valid == fop.SetAtime|fop.Accessed {
		return x.Child.Setattr(ctx, q)
	}
	return x.inode(ctx, &q.Req, q.GFID, func() (*fop.InodeReply, error) { return x.Child.Setattr(ctx, q) })
}

func (x *Upcall) Truncate(ctx context.Context, q *fop.TruncateReq) (*fop.InodeReply, error) {
	return x.inode(ctx, &q.Req, q.GFID, func() (*fop.InodeReply, error) { return x.Child.Truncate(ctx, q) })
}

func (x *Upcall) Setxattr(ctx context.Context, q *fop.SetxattrReq) (*fop.InodeReply, error) {
	return x.inode(ctx, &q.Req, q.GFID, func() (*fop.InodeReply, error) { return x.Child.Setxattr(ctx, q) })
}

func (x *Upcall) Removexattr(ctx context.Context, q *fop.RemovexattrReq) (*fop.InodeReply, error) {
	return x.inode(ctx, &q.Req, q.GFID, func() (*fop.InodeReply, error) { return x.Child.Removexattr(ctx, q) })
}

// Release ends the changes that dirty marks announced, whether the marks are undone or stay.
func (x *Upcall) Release(ctx context.Context, q *fop.ReleaseReq) (*fop.ReleaseReply, error) {
	for i := 0; q.Fsyncdir && i < len(q.Items); i++ {
		if _, err := x.Stat(ctx, &fop.StatReq{Req: q.Req, GFID: q.Items[i].GFID}); err != nil {
			return nil, err
		}
	}
	r, err := x.Child.Release(ctx, q)
	for i := range q.Items {
		if it := &q.Items[i]; !it.NoUnlock {
			// An int may have 32 bits. A bad client's numbers must not wrap around, and count as marks that are added.
			n := int64(min(leaseMarks(&q.Req, it.Undo), 0)) - int64(it.MarksLeft)
			x.readers.countMarks(it.GFID, clientOf(&q.Req), int(max(n, math.MinInt32)))
			x.writers.endAfterUnlock(it.GFID, clientOf(&q.Req), &x.readers)
		}
	}
	return r, err
}

// Opendir grants a read delegation on the directory, which the client is about to list.
func (x *Upcall) Opendir(ctx context.Context, q *fop.OpendirReq) (*xlator.OpendirReply, error) {
	if err := x.recallWriters(ctx, &q.Req, q.GFID); err != nil {
		return nil, err
	}
	before := x.grantRead(&q.Req, q.GFID)
	r, err := x.Child.Opendir(ctx, q)
	if err == nil {
		x.flagDelegatedSince(&q.Req, before, &r.Iatt)
		r.Dir = &dir{r.Dir, x, q.GFID}
	}
	return r, err
}

// A dir is an open directory.
type dir struct {
	xlator.Dir
	x    *Upcall
	gfid fop.GFID
}

// Readdirp grants read delegations on the inodes that it lists with attributes.
func (d *dir) Readdirp(ctx context.Context, q *fop.ReaddirpReq) (*fop.ReaddirpReply, error) {
	if err := d.x.recallWriters(ctx, &q.Req, d.gfid); err != nil {
		return nil, err
	}
	before := d.x.readers.changes.Load()
	s := d.x.writers.beginSearch(clientOf(&q.Req))
	defer s.end()
	r, err := d.Dir.Readdirp(ctx, q)
	if err == nil && q.Plus {
		s.hide(r.Entries, &d.x.revoked)
		for i := range r.Entries {
			d.x.grantReadOnFound(&q.Req, &r.Entries[i].Iatt, before)
		}
	}
	return r, err
}

// A file is an open file.
type file struct {
	xlator.PassFile
	x    *Upcall
	gfid fop.GFID
}

func (f *file) Writev(ctx context.Context, q *fop.WritevReq) (*fop.WritevReply, error) {
	r, err := changed(ctx, f.x, &q.Req, func() (*fop.WritevReply, error) { return f.Child.Writev(ctx, q) }, f.gfid)
	if err == nil {
		f.x.flagDelegated(&q.Req, &r.Post)
	}
	return r, err
}

func (f *file) Fallocate(ctx context.Context, q *fop.FallocateReq) (*fop.InodeReply, error) {
	return f.x.inode(ctx, &q.Req, f.gfid, func() (*fop.InodeReply, error) { return f.Child.Fallocate(ctx, q) })
}

// CopyFileRange hands the child its own file.
func (f *file) CopyFileRange(ctx context.Context, q *fop.CopyRangeReq, dst xlator.File) (*fop.CopyRangeReply, error) {
	d, ok := dst.(*file)
	if !ok {
		return nil, syscall.EXDEV
	}
	r, err := changed(ctx, f.x, &q.Req, func() (*fop.CopyRangeReply, error) {
		return f.Child.CopyFileRange(ctx, q, d.Child)
	}, d.gfid)
	if err == nil {
		f.x.flagDelegated(&q.Req, &r.Post)
	}
	return r, err
}
