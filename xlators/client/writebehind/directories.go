package writebehind

import (
	"cmp"
	"context"
	"slices"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
)

// Mkdir implements xlator.Xlator.
func (b *writeBehind) Mkdir(ctx context.Context, q *fop.MkdirReq) (*fop.EntryReply, error) {
	if r := b.bufferMkdir(q); r != nil {
		return r, nil
	}
	r, err := createsName(ctx, b, q, q.Parent, q.Name, b.Child.Mkdir)
	if err == nil {
		b.learnCreation(q.Parent, q.Mode&^q.Umask, q.Caller, &r.Iatt)
	}
	return r, err
}

// bufferMkdir buffers a Mkdir, or returns nil if it must be synchronous. The parent's delegation also covers whatever
// is created in the new directory.
func (b *writeBehind) bufferMkdir(q *fop.MkdirReq) *fop.EntryReply {
	if !q.NameFree || len(q.Xattrs) > 0 || q.Mode&^0o777 != 0 {
		return nil
	}
	b.beforeBuffering(&q.Req, q.Parent)
	b.mu.Lock()
	defer b.mu.Unlock()
	d := b.mayDelay(&q.Req, q.Parent, q.Name)
	if d == nil || !d.isDelegatedOn(copies(&d.iatt)) {
		return nil
	}
	top, cost := cmp.Or(d.top, d), fop.Space{Inodes: 1}
	if top.under >= mostCovered {
		b.clock++
		b.endNames(top)
		return nil
	}
	if !b.likeDir.covers(q.Mode&^q.Umask) || b.inodes[q.GFID] != nil || b.dirs[q.GFID] != nil {
		return nil
	}
	hashed, _ := b.place(d, q.Name) // the mkdir succeeds without the other copies
	ranged, homes := b.place(d, "")
	if homes != ranged || !b.takeIn(d, hashed, cost) { // only a mkdir that waits can leave a sole parent's set
		return nil
	}
	done := q.Later(q.GFID)
	if done == nil {
		return nil
	}
	later := *q
	c := &change{dones: []func(error){done}, make: func(ctx context.Context) (*fop.Iatt, error) {
		at := b.now()
		r, err := b.Child.Mkdir(ctx, &later)
		if err != nil {
			return nil, err
		}
		b.learnNames(at, &r.PostDir)
		return &r.Iatt, nil
	}}
	c.cost, c.sets, later.Caller = cost, hashed, withGrant(q.Caller, ranged)
	made := b.dir(q.GFID)
	made.iatt = newInode(&d.iatt, &b.likeDir.iatt, q.GFID, q.Mode&^q.Umask, q.Caller)
	if made.iatt.Sets != fop.AllSets { // the sample has no copies elsewhere
		made.iatt.Sets = ranged
	}
	made.top, made.sets = top, ranged
	top.under++
	c.iatt, c.cacheable = made.iatt, made.iatt.Flags&fop.IattReadDelegated != 0
	b.delayNames(b.get(q.GFID), c, place{d, q.Name})
	r := &fop.EntryReply{Iatt: made.iatt}
	r.PreDir, r.PostDir = d.changed(q.Caller)
	addSubdirs(&r.PostDir, 1)
	addSubdirs(&d.iatt, 1)
	return r
}

// setattrDir buffers an attribute change of a new directory, behind the namespace operations in it, and returns the
// attributes before and after. ok is false if it cannot be buffered here.
func (b *writeBehind) setattrDir(q *fop.SetattrReq, c *change) (pre, post fop.Iatt, ok bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	d := b.dirs[q.GFID]
	if d == nil || d.top == nil || b.retired {
		return pre, post, false
	}
	if c.before = b.unsentNames(q.GFID); waitsLong(c.before) {
		return pre, post, false
	}
	pre, post = d.iatt, d.iatt
	if !setattr(&post, q) {
		return pre, post, false
	}
	d.iatt = post
	in := b.get(q.GFID)
	if !b.join(in, c) {
		c.done, c.turn = make(chan struct{}), turnAfter(c.before)
		b.push(in, c)
	}
	return pre, post, true
}

// Rmdir implements xlator.Xlator. A synchronous one waits for the buffered operations in the directory, or for all
// buffered changes if we do not know which directory the name refers to.
func (b *writeBehind) Rmdir(ctx context.Context, q *fop.RmdirReq) (*fop.RemoveReply, error) {
	if r := b.bufferRmdir(q); r != nil {
		return r, nil
	}
	if q.Was.Known() {
		b.awaitContent(&q.Req, q.Was.GFID) // an empty directory is nobody's last copy, so a loss does not stop it
		b.awaitName(q.Parent, q.Name)
		b.await(q.Was.GFID)
	} else {
		b.finish()
	}
	at := b.now()
	r, err := b.rmdir(ctx, q)
	if err == nil {
		b.namesChanged(ctx, &q.Req, at, waited{q.Parent, &r.Iatt, -1}, &r.PostDir)
	}
	return r, err
}

// bufferRmdir buffers an Rmdir, or returns nil if it must be synchronous. The directory must be known to be empty, and
// be delegated as well as its parent, so that no other client can create a name in it.
func (b *writeBehind) bufferRmdir(q *fop.RmdirReq) *fop.RemoveReply {
	b.beforeBuffering(&q.Req, q.Parent)
	b.mu.Lock()
	defer b.mu.Unlock()
	d, goes := b.mayDelay(&q.Req, q.Parent, q.Name), b.dirs[q.Was.GFID]
	if d == nil || !d.isDelegatedOn(copies(&d.iatt)) || goes == nil || !goes.delegated() {
		return nil
	}
	before := slices.Concat(b.unsentNames(goes.gfid), b.content) // it may be a lock that has protected those files
	if waitsLong(before) {
		return nil
	}
	done := q.Later(goes.gfid)
	if done == nil {
		return nil
	}
	later := *q
	later.GFID = goes.gfid // that spares a lookup
	c := &change{dones: []func(error){done}, always: true, before: before}
	c.make = func(ctx context.Context) (*fop.Iatt, error) {
		at := b.now()
		r, err := b.rmdir(ctx, &later)
		if err != nil {
			return nil, err
		}
		b.learnNames(at, &r.PostDir)
		return &r.Iatt, nil
	}
	b.delayNames(b.get(goes.gfid), c, place{d, q.Name})
	r := &fop.RemoveReply{Iatt: goes.iatt}
	r.Iatt.Nlink = 0
	r.PreDir, r.PostDir = d.changed(q.Caller)
	addSubdirs(&r.PostDir, -1)
	addSubdirs(&d.iatt, -1)
	return r
}

// rmdir removes a directory on the bricks, and drops its delegation.
func (b *writeBehind) rmdir(ctx context.Context, q *fop.RmdirReq) (*fop.RemoveReply, error) {
	r, err := b.Child.Rmdir(ctx, q)
	if err == nil {
		b.mu.Lock()
		b.clock++
		if d := b.dirs[r.Iatt.GFID]; d != nil {
			b.endNames(d)
		}
		b.mu.Unlock()
	}
	return r, err
}

// Release sends all buffered changes ahead of an xlator.SyncFS, and when the graph gives up its delegations.
func (b *writeBehind) Release(ctx context.Context, q *fop.ReleaseReq) (*fop.ReleaseReply, error) {
	if len(q.Buffered) > 0 {
		b.awaitAll(q.Buffered)
		return &fop.ReleaseReply{}, nil
	}
	if q.Delegations {
		b.mu.Lock()
		b.retired = true
		b.mu.Unlock()
		return &fop.ReleaseReply{}, b.drain(ctx)
	}
	if q.SyncsAll() {
		if err := b.drain(ctx); err != nil {
			return nil, err
		}
	}
	return b.Child.Release(ctx, q)
}

// awaitAll is await for several inodes at once.
func (b *writeBehind) awaitAll(gs []fop.GFID) {
	var unsent []*change
	b.mu.Lock()
	for _, g := range gs {
		unsent = append(unsent, b.unsent(g)...)
	}
	b.mu.Unlock()
	wait(unsent)
}

// drain is like finish, but returns EINTR as soon as ctx ends.
func (b *writeBehind) drain(ctx context.Context) error {
	sent := make(chan struct{})
	b.senders.Go(func() {
		defer close(sent)
		b.finish()
	})
	select {
	case <-sent:
		return nil
	case <-ctx.Done():
		return syscall.EINTR
	}
}

// Delegate implements xlator.Delegator, for a layer above that expects changes in the directory. It sends nothing
// if the directory is delegated already by the sets that q asks for, or has buffered operations and no delegation.
func (b *writeBehind) Delegate(ctx context.Context, q *fop.DelegateReq) (*fop.Answer, error) {
	b.mu.Lock()
	at, d := b.clock, b.dirs[q.GFID]
	has := d != nil && d.delegated()
	tooFew := has && q.Copies && !d.isDelegatedOn(copies(&d.iatt))
	b.mu.Unlock()
	if tooFew {
		return b.extend(ctx, q, at)
	} else if d != nil {
		return &fop.Answer{Yes: has}, nil
	}
	delegated, err := b.volume.Delegate(ctx, q)
	if err != nil || !delegated.Yes {
		return delegated, err
	}
	r, err := b.Child.Stat(ctx, &fop.StatReq{Req: q.Req, GFID: q.GFID})
	if err != nil {
		return nil, err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	// An operation that started in the meantime may have made these attributes stale.
	untouched := b.dirs[q.GFID] == nil && b.inodes[q.GFID] == nil && b.lastTouch(q.GFID) <= at
	if untouched {
		d := b.dir(q.GFID)
		d.own, d.sets, d.iatt = true, delegated.Sets, r.Iatt
	}
	return &fop.Answer{Yes: untouched}, nil
}

// addSubdirs changes a directory's link count, unless that is 1 for "unknown".
func addSubdirs(dir *fop.Iatt, n int) {
	if dir.Nlink > 1 {
		dir.Nlink += uint32(n)
	}
}
