package writebehind

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/gofs/gofs/internal/rules/timeouts"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// directory is the write-back state of a directory's entries. It is guarded by writeBehind.mu.
//
// Namespace operations may be buffered while the directory is delegated. Either it has a write delegation of its own,
// or we buffered its creation below a directory that has one (top), through which other clients must pass to reach it.
// Each operation is queued on the inode that the name refers to.
type directory struct {
	gfid     fop.GFID
	own      bool               // it has its own write delegation
	sets     fop.Sets           // those that have granted it; without one, those on which its names are expected
	top      *directory         // the ancestor whose delegation covers it, or nil
	under    int                // how many directories have this one as their top
	recalled uint64             // when, on writeBehind.clock, it last ceased to be delegated
	sent     uint64             // when, on writeBehind.clock, a buffered operation last completed
	kept     time.Time          // when its leases were last told that they are in use
	iatt     fop.Iatt           // as applications see it
	unsent   map[string]*change // the latest buffered operation on each name
	fresh    []*inode           // new files that rely on its delegation: see fresh.go
	half     chan struct{}      // closed when unsent is down to half of mostNames; nil if nobody waits
}

func (d *directory) delegated() bool { return d.own || d.top != nil }

// dir returns a directory's state, creating it if necessary. mu is held.
func (b *writeBehind) dir(g fop.GFID) *directory {
	d := b.dirs[g]
	if d == nil {
		d = &directory{gfid: g, recalled: b.lastTouch(g), unsent: map[string]*change{}}
		b.dirs[g] = d
	}
	return d
}

// endNames stops buffering namespace operations in a directory and in those that its delegation covers. The caller
// holds mu, and has advanced clock.
func (b *writeBehind) endNames(d *directory) {
	if d.top != nil && len(d.unsent)+len(d.fresh) > 0 {
		b.noteUncovered(d.top)
	}
	d.own = false
	b.uncover(d)
	if d.under == 0 {
		return
	}
	b.noteUncovered(d)
	for _, e := range b.dirs {
		if e.top == d {
			b.uncover(e)
		}
	}
}

// noteUncovered makes recalls of d wait for whatever is now buffered below it. We do not track which changes those are,
// so it records all of them. mu is held.
func (b *writeBehind) noteUncovered(d *directory) {
	if d.under == 0 {
		return
	}
	unsent := b.allUnsent()
	b.uncovered[d.gfid] = unsent
	b.senders.Go(func() {
		wait(unsent)
		b.mu.Lock()
		defer b.mu.Unlock()
		if slices.Equal(b.uncovered[d.gfid], unsent) {
			delete(b.uncovered, d.gfid)
		}
	})
}

// uncover records that no ancestor's delegation covers d any longer. The caller holds mu, and has advanced clock.
func (b *writeBehind) uncover(d *directory) {
	if d.top != nil {
		d.top.under--
		d.top = nil
	}
	if !d.own {
		d.recalled = b.clock
		b.putDir(d)
	}
}

// putDir drops a directory's state if it is idle and not delegated. A reply in flight may lack the last operation that
// was sent, so that counts as touching the directory. mu is held.
func (b *writeBehind) putDir(d *directory) {
	if !d.delegated() && len(d.unsent) == 0 && len(d.fresh) == 0 {
		delete(b.dirs, d.gfid)
		b.forget(d.gfid, max(d.recalled, d.sent))
	}
}

// learnNames takes the write delegation, if any, out of a directory's attributes after a namespace operation that began
// at time at. It ignores a delegation that has been recalled since.
func (b *writeBehind) learnNames(at uint64, post *fop.Iatt) { b.learnNamesOn(at, post, copies(post)) }

// learnNamesOn is learnNames for a delegation from these sets.
func (b *writeBehind) learnNamesOn(at uint64, post *fop.Iatt, sets fop.Sets) {
	delegated := post.Flags&fop.IattWriteDelegated != 0
	if post.Flags &^= fop.IattWriteDelegated; !delegated || !post.Known() {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	d := b.dir(post.GFID)
	if d.recalled > at {
		b.putDir(d)
		return
	}
	if !d.own {
		d.sets = sets
	}
	if d.own = true; len(d.unsent) == 0 {
		d.iatt = *post
	}
}

// A sample is a new file or directory whose attributes on the bricks were as newInode predicts. The zero value predicts
// nothing.
//
// Bricks may clear or set permission bits (storage.create-mask, storage.force-create-mode). A buffered creation would
// then report the wrong mode, and a file that is sent whole would even keep it. So each bit must first have survived a
// synchronous creation.
type sample struct {
	iatt       fop.Iatt
	set, clear uint32 // the permissions that bricks have left set, and those that they have left clear
}

// covers reports whether the bricks are known to leave these permissions as they are.
func (s *sample) covers(mode uint32) bool { return mode&^s.set == 0 && 0o777&^mode&^s.clear == 0 }

// learnCreation updates the sample from a synchronous creation, or discards it if the prediction would have been wrong.
func (b *writeBehind) learnCreation(parent fop.GFID, mode uint32, by *fop.Caller, made *fop.Iatt) {
	b.mu.Lock()
	defer b.mu.Unlock()
	d := b.dirs[parent]
	if d == nil || !d.delegated() {
		return
	}
	b.expectNames(d)
	like := &b.like
	if made.IsDir() {
		like = &b.likeDir
	}
	const usual = fop.IattReadDelegated | fop.IattNoXattrs
	if made.Flags&usual == usual && newInode(&d.iatt, made, made.GFID, mode, by) == *made {
		*like = sample{*made, like.set | mode, like.clear | ^mode}
	} else {
		*like = sample{}
	}
}

// newInode predicts the attributes of a new file or directory g in dir, from the sample like.
func newInode(dir, like *fop.Iatt, g fop.GFID, mode uint32, by *fop.Caller) fop.Iatt {
	a := *like
	a.GFID, a.Mode, a.UID, a.GID = g, mode&0o777, by.UID, by.GID
	a.Atime, a.Mtime, a.Ctime = by.Time, by.Time, by.Time
	if dir.Mode&syscall.S_ISGID != 0 {
		a.GID = dir.GID
		if a.IsDir() {
			a.Mode |= syscall.S_ISGID
		}
	}
	return a
}

// mayDelay returns the parent if an operation on the name may be buffered, and otherwise nil. mu is held.
func (b *writeBehind) mayDelay(q *fop.Req, parent fop.GFID, name string) *directory {
	d := b.dirs[parent]
	if b.retired || q.Later == nil || d == nil || !d.delegated() || len(d.unsent) >= mostNames ||
		d.iatt.Flags&fop.IattNoXattrs == 0 {
		return nil
	}
	if mayBeReserved(name) || parent.IsTrash() || b.names >= mostNamesInAll || waitsLong(b.beforeName(place{d, name})) {
		return nil
	}
	return d
}

// mayBeReserved reports whether a lower layer may refuse a name as reserved. Lookups find such a name free, so a
// buffered operation on it would be acknowledged and then lost.
func mayBeReserved(name string) bool {
	return strings.HasPrefix(name, ".gofs-") || strings.HasPrefix(name, fop.HiddenDir) ||
		strings.HasPrefix(name, fop.TrashName)
}

// beforeBuffering is called before trying to buffer the request q in these directories.
func (b *writeBehind) beforeBuffering(q *fop.Req, parents ...fop.GFID) {
	for _, parent := range parents {
		if holder, due := b.dueToKeep(parent); due && q.Later != nil {
			b.volume.KeepDelegation(holder)
		}
		b.slowDown(parent)
	}
}

// dueToKeep returns the directory whose delegation covers parent, and whether it is time to say that we use it. Its
// leases cannot tell: our changes may all be in subdirectories, or on other subvolumes.
func (b *writeBehind) dueToKeep(parent fop.GFID) (holder fop.GFID, due bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	d := b.dirs[parent]
	if d == nil || !d.delegated() {
		return holder, false
	}
	if d = cmp.Or(d.top, d); time.Since(d.kept) < timeouts.LeaseIdle/4 {
		return holder, false
	}
	d.kept = time.Now()
	return d.gfid, true
}

// slowDown blocks while the directory has too many unsent namespace operations.
func (b *writeBehind) slowDown(parent fop.GFID) {
	for {
		b.mu.Lock()
		d := b.dirs[parent]
		if d == nil || len(d.unsent) < mostNames {
			b.mu.Unlock()
			return
		}
		if d.half == nil {
			d.half = make(chan struct{})
		}
		half := d.half
		b.mu.Unlock()
		<-half // without hurry, which would break up the batches
	}
}

// bufferCreate buffers a Create, or returns nil if it must be synchronous.
func (b *writeBehind) bufferCreate(q *fop.CreateReq) *xlator.CreateReply {
	if !q.NameFree || len(q.Xattrs) > 0 || q.Flags&durable != 0 || q.Mode&^0o777 != 0 {
		return nil
	}
	b.beforeBuffering(&q.Req, q.Parent)
	b.mu.Lock()
	defer b.mu.Unlock()
	d := b.mayDelay(&q.Req, q.Parent, q.Name)
	if d == nil || !b.like.covers(q.Mode&^q.Umask) || b.inodes[q.GFID] != nil {
		return nil
	}
	hashed, data := b.place(d, q.Name)
	sets, cost := hashed.With(data), fop.Space{Inodes: 1}
	if !d.isDelegatedOn(sets) || !b.takeIn(d, sets, cost) {
		return nil
	}
	done := q.Later(q.GFID)
	if done == nil {
		return nil
	}
	later, f := *q, &file{b: b, gfid: q.GFID, flags: q.Flags, resent: q.Breaker != nil, failed: syscall.EBADF}
	c := &change{dones: []func(error){done}, create: &later, file: f}
	c.cost, c.sets, later.Caller = cost, sets, withGrant(q.Caller, sets)
	c.make = func(ctx context.Context) (*fop.Iatt, error) {
		if c.whole != nil {
			return b.together(c, &pending{make: c.whole})
		}
		at := b.now()
		r, err := b.Child.Create(ctx, &later)
		if err != nil {
			f.created(nil, err)
			return nil, err
		}
		f.created(r.File, nil)
		b.learnNames(at, &r.PostDir)
		return &r.Iatt, nil
	}
	in := b.get(q.GFID)
	in.delegated, in.iatt = true, newInode(&d.iatt, &b.like.iatt, q.GFID, q.Mode&^q.Umask, q.Caller)
	in.iatt.Sets = sets
	c.iatt, c.cacheable = in.iatt, in.iatt.Flags&fop.IattReadDelegated != 0
	b.delayNames(in, c, place{d, q.Name})
	b.beginFresh(in, d)
	r := &xlator.CreateReply{EntryReply: fop.EntryReply{Iatt: in.iatt}, File: f}
	r.PreDir, r.PostDir = d.changed(q.Caller)
	return r
}

// Unlink implements xlator.Xlator.
func (b *writeBehind) Unlink(ctx context.Context, q *fop.UnlinkReq) (*fop.RemoveReply, error) {
	if r := b.bufferUnlink(q); r != nil {
		return r, nil
	}
	if err := b.awaitContent(&q.Req, q.Was.GFID); err != nil { // first, or a failure could go by unseen
		return nil, err
	}
	b.awaitName(q.Parent, q.Name)
	// A buffered chmod that arrived after the unlink would be reported as lost. If we do not know which file the name
	// refers to, we wait for all of them.
	if q.Was.Known() {
		b.await(q.Was.GFID)
	} else {
		b.finish()
	}
	at := b.now()
	r, err := b.Child.Unlink(ctx, q)
	if err == nil {
		b.changed(at, &r.Iatt)
		b.namesChanged(ctx, &q.Req, at, waited{q.Parent, &r.Iatt, 0}, &r.PostDir)
	}
	return r, err
}

// bufferUnlink buffers an Unlink, or returns nil if it must be synchronous.
func (b *writeBehind) bufferUnlink(q *fop.UnlinkReq) *fop.RemoveReply {
	if !q.Was.Known() || q.Was.IsDir() || q.OnlyLinkto || q.NotLast || !q.GFID.IsZero() && q.GFID != q.Was.GFID {
		return nil
	}
	b.beforeBuffering(&q.Req, q.Parent)
	b.mu.Lock()
	defer b.mu.Unlock()
	d := b.mayDelay(&q.Req, q.Parent, q.Name)
	if d == nil || !d.isDelegatedOn(q.Was.Sets) || waitsLong(b.content) {
		return nil
	}
	if q.Victim != nil {
		*q.Victim = q.Was
	}
	done := q.Later(q.Was.GFID)
	if done == nil {
		return nil
	}
	later := *q
	later.GFID = q.Was.GFID // if an earlier operation fails, another file may have the name
	c := &change{dones: []func(error){done}, always: true, before: slices.Clone(b.content)}
	c.make = func(context.Context) (*fop.Iatt, error) {
		if err := checkContent(c.before, later.GFID); err != nil {
			return nil, err
		}
		return b.together(c, &pending{remove: &later})
	}
	in := b.get(q.Was.GFID)
	b.clock++
	in.delegated, in.touched = false, b.clock
	b.delayNames(in, c, place{d, q.Name})
	r := &fop.RemoveReply{Iatt: withoutName(q.Was, q.Caller)}
	r.PreDir, r.PostDir = d.changed(q.Caller)
	return r
}

// withoutName returns the attributes of a file that loses a name.
func withoutName(a fop.Iatt, by *fop.Caller) fop.Iatt {
	a.Nlink--
	a.Flags &^= fop.IattReadDelegated
	changedAt(&a, by, false)
	return a
}

// A place is a name in a directory.
type place struct {
	in   *directory
	name string
}

// beforeName returns what an operation on a name must not overtake: the previous operation on that name, and the
// directory's own queue. mu is held.
func (b *writeBehind) beforeName(p place) (cs []*change) {
	if last := p.in.unsent[p.name]; last != nil {
		cs = append(cs, last)
	}
	if dir := b.inodes[p.in.gfid]; dir != nil && dir.last() != nil { // its mkdir may still be buffered
		cs = append(cs, dir.last())
	}
	return cs
}

// delayNames queues the namespace operation c, which changes the names at, on the inode in. mu is held.
func (b *writeBehind) delayNames(in *inode, c *change, at ...place) {
	c.done, c.ofName = make(chan struct{}), true
	for _, p := range at {
		c.before = append(c.before, b.beforeName(p)...)
	}
	c.turn = turnAfter(c.before)
	b.names++
	for _, p := range at {
		p.in.unsent[p.name] = c
	}
	c.dones = append(c.dones, func(err error) { b.namesSent(c, at, err) })
	b.push(in, c)
}

// namesSent is called when a buffered namespace operation has ended. If it failed, write-back ends in its directories,
// and md-cache is told to forget them.
func (b *writeBehind) namesSent(c *change, at []place, err error) {
	b.mu.Lock()
	b.names--
	b.clock++
	for _, p := range at {
		p.in.sent = b.clock
		if p.in.unsent[p.name] == c {
			delete(p.in.unsent, p.name)
		}
		if p.in.half != nil && len(p.in.unsent) <= mostNames/2 {
			close(p.in.half)
			p.in.half = nil
		}
		if err != nil {
			b.endNames(p.in)
		}
		b.putDir(p.in)
	}
	b.mu.Unlock()
	if err != nil {
		for _, p := range at {
			b.watchers.Tell(xlator.Event{Kind: xlator.Recall, GFID: p.in.gfid})
		}
	}
}

// changed advances the directory's times for a namespace operation, and returns its attributes before and after. We
// cannot predict the size, so they are not marked as cacheable. mu is held.
func (d *directory) changed(by *fop.Caller) (pre, post fop.Iatt) {
	pre = d.iatt
	changedAt(&d.iatt, by, true)
	post = d.iatt
	pre.Flags &^= fop.IattReadDelegated
	post.Flags &^= fop.IattReadDelegated
	return pre, post
}

// addUnsentNames applies buffered namespace operations to a directory's attributes from a brick. The brick may lack
// some even if its ctime equals ours, since operations on different names can arrive out of order. mu is held.
func (b *writeBehind) addUnsentNames(a *fop.Iatt) {
	if d := b.dirs[a.GFID]; d != nil && a.Known() && a.Nlink != 0 && !d.iatt.Ctime.Before(a.Ctime) {
		a.Mtime, a.Ctime, a.Nlink = d.iatt.Mtime, d.iatt.Ctime, d.iatt.Nlink
	}
}

// showsParent is like shows for the parent in a lookup's reply. It clears attributes that may be stale.
func (b *writeBehind) showsParent(at uint64, a *fop.Iatt) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.addUnsentNames(a); b.dirs[a.GFID] == nil && b.lastTouch(a.GFID) > at {
		*a = fop.Iatt{}
	}
}

// awaitName waits for the buffered operations on a name, and for its directory's own queue.
func (b *writeBehind) awaitName(parent fop.GFID, name string) {
	b.mu.Lock()
	var unsent []*change
	if d := b.dirs[parent]; d != nil && d.unsent[name] != nil {
		unsent = append(unsent, d.unsent[name])
	}
	if in := b.inodes[parent]; in != nil && in.last() != nil {
		unsent = append(unsent, in.last())
	}
	b.mu.Unlock()
	wait(unsent)
}

// unsentNames returns the latest buffered operation on each name in g. mu is held.
func (b *writeBehind) unsentNames(g fop.GFID) (cs []*change) {
	if d := b.dirs[g]; d != nil {
		for _, name := range slices.Sorted(maps.Keys(d.unsent)) {
			cs = append(cs, d.unsent[name])
		}
	}
	return cs
}

// createsName performs a synchronous fop that creates a name, after the buffered operations on that name.
func createsName[Q request](ctx context.Context, b *writeBehind, q Q, parent fop.GFID, name string,
	do func(context.Context, Q) (*fop.EntryReply, error)) (*fop.EntryReply, error) {
	b.awaitName(parent, name)
	at := b.now()
	r, err := do(ctx, q)
	if err == nil {
		b.namesChanged(ctx, q.Header(), at, waited{parent, &r.Iatt, subdirs(&r.Iatt)}, &r.PostDir)
	}
	return r, err
}

func (b *writeBehind) Mknod(ctx context.Context, q *fop.MknodReq) (*fop.EntryReply, error) {
	return createsName(ctx, b, q, q.Parent, q.Name, b.Child.Mknod)
}

func (b *writeBehind) Symlink(ctx context.Context, q *fop.SymlinkReq) (*fop.EntryReply, error) {
	return createsName(ctx, b, q, q.Parent, q.Name, b.Child.Symlink)
}
