package dht

import (
	"context"
	"slices"
	"sync"

	"github.com/gofs/gofs/dht/locate"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// Applications' locks migrate with their file. Bricks tie a lock to a connection, so each client transfers its own:
//
//  1. The mover freezes the file, so that its locks cannot change, and has the source's bricks notify the clients
//     (fop.ProgramLocksReq.Migrate).
//  2. Each client opens the file on the target and takes the same locks there (bringLocks).
//  3. The mover commits once the target has all of the source's locks. It aborts if a client does not respond within a
//     second.
//  4. The clients wait for the outcome, and release their locks on the subvolume that does not have the file.
//
// So the subvolume that has the file has its locks at all times.

// programLocks tracks the locks that applications hold through this client. The zero value is ready to use.
type programLocks struct {
	held fop.LockTable // by openFile.number

	mu       sync.Mutex
	files    map[fop.GFID][]*openFile // guarded by mu; the handles through which locks were requested
	bringing map[fop.GFID]bool        // guarded by mu
	// changing has a channel for each non-blocking lock request in flight, which is closed once the result is recorded
	// in held. Guarded by mu.
	changing map[fop.GFID][]chan struct{}
}

// beginChange registers a non-blocking lock request before it is sent. Call end after recording the result.
func (p *programLocks) beginChange(g fop.GFID) (end func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.changing == nil {
		p.changing = map[fop.GFID][]chan struct{}{}
	}
	recorded := make(chan struct{})
	p.changing[g] = append(p.changing[g], recorded)
	return func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		close(recorded)
		p.changing[g] = slices.DeleteFunc(p.changing[g], func(c chan struct{}) bool { return c == recorded })
		if len(p.changing[g]) == 0 {
			delete(p.changing, g)
		}
	}
}

// heldThrough returns the locks held through f. It first waits for requests in flight; otherwise a lock that was just
// released could be taken again on the target, and would leak.
func (p *programLocks) heldThrough(f *openFile) []fop.LkReq {
	p.mu.Lock()
	changing := slices.Clone(p.changing[f.gfid])
	p.mu.Unlock()
	for _, recorded := range changing {
		<-recorded
	}
	return p.held.Of(f.gfid, f.number)
}

// note registers f before a lock is requested through it.
func (p *programLocks) note(f *openFile) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if slices.Contains(p.files[f.gfid], f) {
		return
	}
	if p.files == nil {
		p.files = map[fop.GFID][]*openFile{}
	}
	p.files[f.gfid] = append(p.files[f.gfid], f)
}

// forget is called when f is closed.
func (p *programLocks) forget(f *openFile) {
	p.held.Close(f.gfid, f.number)
	p.mu.Lock()
	defer p.mu.Unlock()
	left := slices.DeleteFunc(p.files[f.gfid], func(o *openFile) bool { return o == f })
	if len(left) == 0 {
		delete(p.files, f.gfid)
	} else {
		p.files[f.gfid] = left
	}
}

// of returns the handles of an inode that may hold locks.
func (p *programLocks) of(g fop.GFID) []*openFile {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.files[g])
}

// begin returns false if the inode's locks are already being transferred. Every replica sends the notification, and may
// repeat it.
func (p *programLocks) begin(g fop.GFID) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.bringing[g] || len(p.files[g]) == 0 {
		return false
	}
	if p.bringing == nil {
		p.bringing = map[fop.GFID]bool{}
	}
	p.bringing[g] = true
	return true
}

func (p *programLocks) end(g fop.GFID) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.bringing, g)
}

// bringLocks handles the notification that file g, on which this client holds locks, is migrating. It does not block.
func (d *distribute) bringLocks(g fop.GFID) {
	if !d.locks.begin(g) {
		return
	}
	d.vol.Work.Go(func() {
		defer d.locks.end(g)
		var files sync.WaitGroup
		for _, f := range d.locks.of(g) {
			files.Go(func() { f.bringLocks(d.vol.Life) })
		}
		files.Wait()
	})
}

// bringLocks duplicates the handle's locks on the target, and waits for the migration to end. It then keeps only the
// handle and the locks on the subvolume that has the file.
func (f *openFile) bringLocks(ctx context.Context) {
	if !f.beginFollowing(ctx) {
		return
	}
	defer f.endFollowing()
	d, own := f.d, subvols.OwnRequest(&fop.Req{})
	old := f.use()
	defer f.release(old)
	r, err := d.vol.Subs[old.sub].Lookup(ctx, &fop.LookupReq{Req: own, GFID: f.gfid, Want: subvols.LookupWant})
	if err != nil || !locate.IsMigrating(&r.Iatt, r.Xattrs) {
		return
	}
	to, ok := d.vol.LinktoTarget(r.Xattrs)
	if !ok || to < 0 || to == old.sub {
		return
	}
	file, err := xlator.Reopen(ctx, d.vol.Subs[to].Open, f.gfid, f.flags, nil)
	if err != nil {
		return
	}
	now := &openAt{File: file, sub: to, uses: 1}
	held := d.locks.heldThrough(f)
	err = xlator.CopyLocks(ctx, old, now, held)
	if err == nil && d.moves.AwaitMigration(ctx, &own, &locate.Migrating{From: old.sub, GFID: f.gfid}) != nil {
		d.moves.AwaitCommit(ctx, to, f.gfid)
	}
	left := now
	if err == nil && d.hasFile(ctx, to, f.gfid) {
		left = f.replace(old, now)
	}
	if left == old {
		dropLocks(ctx, old, held) // other applications may be waiting for them there
	}
	f.release(left)
}

// hasFile reports whether subvolume i has file g, and not only a linkto file. The file may be about to leave it again.
func (d *distribute) hasFile(ctx context.Context, i int, g fop.GFID) bool {
	r, err := d.vol.Subs[i].Lookup(ctx, &fop.LookupReq{Req: subvols.OwnRequest(&fop.Req{}), GFID: g,
		Want: subvols.LookupWant})
	if err != nil {
		return false
	}
	_, link := d.vol.Linkto(r)
	return !link || locate.IsMigrating(&r.Iatt, r.Xattrs)
}

// dropLocks releases the locks on a subvolume that the file has left.
func dropLocks(ctx context.Context, at *openAt, held []fop.LkReq) {
	for _, l := range held {
		l.Req, l.Cmd, l.Type = subvols.OwnRequest(&fop.Req{}), fop.LkSet, fop.LkUnlock
		at.Lk(ctx, &l) // if this fails, closing the handle releases them
	}
}

// Lk locks the file on its current subvolume, and records the lock.
func (f *openFile) Lk(ctx context.Context, q *fop.LkReq) (*fop.LkReply, error) {
	if q.Cmd == fop.LkGet {
		return onOpen(ctx, f, xlator.File.Lk, q)
	}
	// A brick releases a flock while it waits to convert it to another type. We release it explicitly so that our table
	// agrees, or a migration would restore the old lock on the target.
	if q.Flock && q.Cmd == fop.LkWait && f.d.locks.held.CountOf(f.gfid, f.number) > 0 {
		now := *q
		now.Cmd = fop.LkSet
		if r, err := f.setLock(ctx, &now); !fop.CostsFlock(err) {
			return r, err
		}
		now.Type = fop.LkUnlock
		if _, err := f.setLock(context.WithoutCancel(ctx), &now); err != nil {
			return nil, err
		}
	}
	return f.setLock(ctx, q)
}

// setLock acquires or releases a lock, and records the result.
func (f *openFile) setLock(ctx context.Context, q *fop.LkReq) (*fop.LkReply, error) {
	locks := &f.d.locks
	if q.Type != fop.LkUnlock {
		locks.note(f)
		f.mu.Lock()
		f.locked = true
		f.mu.Unlock()
	}
	r, err := onOpen(ctx, f, func(at xlator.File, ctx context.Context, q *fop.LkReq) (*fop.LkReply, error) {
		if q.Cmd != fop.LkWait || q.Type == fop.LkUnlock {
			defer locks.beginChange(f.gfid)()
		}
		r, err := at.Lk(ctx, q)
		if err == nil {
			locks.held.Record(f.gfid, f.number, q)
		}
		return r, err
	}, q)
	if err != nil && q.IsInEffect(err) {
		locks.held.Record(f.gfid, f.number, q)
	}
	return r, err
}

// Flush drops the locks of a process that has closed the file. If it has none, it need not wait for a migration.
func (f *openFile) Flush(ctx context.Context, q *fop.FlushReq) (*fop.Empty, error) {
	if locks := &f.d.locks; len(locks.of(f.gfid)) > 0 {
		r, err := onOpen(ctx, f, func(at xlator.File, ctx context.Context, q *fop.FlushReq) (*fop.Empty, error) {
			defer locks.beginChange(f.gfid)()
			r, err := at.Flush(ctx, q)
			if !fop.IsMoved(err) { // otherwise the brick still has the locks, and the mover waits for their transfer
				locks.held.Flush(f.gfid, q.Owner)
			}
			return r, err
		}, q)
		if err != nil {
			locks.held.Flush(f.gfid, q.Owner)
		}
		return r, err
	}
	at := f.use()
	defer f.release(at)
	r, err := at.Flush(ctx, q)
	if fop.IsMoved(err) {
		return &fop.Empty{}, nil
	}
	return r, err
}
