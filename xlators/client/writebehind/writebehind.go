// Package writebehind is the client's write-back cache. It acknowledges writes, attribute changes and namespace
// operations from memory and sends them to the bricks afterwards, so that an application does not wait for a round trip
// on every call. docs/reference/durability.md says what a crash can lose.
//
// # The algorithm
//
//  1. The first change of a file or directory goes to the bricks synchronously. Its reply may carry a write delegation
//     (fop.IattWriteDelegated), which the bricks will recall before another client can see the inode.
//  2. Under that delegation a change is buffered: we predict the resulting attributes, append the change to the inode's
//     queue, and reply. The caller must allow this with fop.Req.Later, through which it also learns the real outcome.
//  3. One goroutine for each inode sends its queue, in order.
//  4. A recall (xlator.RecallWrite) stops the buffering, and is acknowledged when the queue has drained.
//  5. Whatever cannot be buffered or answered from memory, such as a read or an fsync, waits for the changes that are
//     queued and is then passed on.
//
// # Invariants
//
//   - Every acknowledged change that the bricks lack is in its inode's queue, and only the head of a queue is in
//     flight. A namespace operation is queued on the inode that the name refers to.
//   - Some recall waits for each queue: that of the inode, or of a directory above it.
//   - While an inode is delegated, inode.iatt holds its attributes as applications see them.
//   - No unlink, rename or truncation overtakes the data or a new link of any file (order.go).
//   - No request is passed on once its fop.Breaker is tripped (breaker.go).
//
// # An example
//
// An editor saves f in a delegated directory: it creates f.tmp, writes it, closes it and renames it to f. All four
// calls return at once, and join the new inode's queue. Now another client looks up f. The bricks hold that lookup and
// recall the directory's delegation. We send the queue and acknowledge the recall, and the lookup finds the new file
// with all its data. Had the write failed, the rename behind it would have failed too, leaving the old f in place.
//
// # Complications
//
//   - The bricks cannot recall an inode that they have not heard of. New files and directories rely on the delegation
//     of the directory through which they can be reached (fresh.go, directory.top).
//   - A buffered change must not fail for lack of space, so the bricks grant that in advance (grant.go).
//   - A recall must finish before the bricks give up on it, so the backlog is bounded (bounds.go).
//   - A recall can overtake the reply that grants a delegation, and a buffered change the reply to a lookup. A logical
//     clock (writeBehind.clock) detects such stale replies.
//   - In a distributed volume, a directory needs a delegation from each set that an operation changes
//     (distributed.go).
//   - To save messages, writes are merged (write.go), a small new file becomes a single request (whole.go), and the
//     creations or unlinks in a directory are batched (gather.go).
//   - To fill a link, large writes are sent in bursts (burst.go).
//
// A buffered change goes through the whole graph like any other, so healing and blame need not know about it. Holding
// all changes back and sending them in batches would save more messages, but would need a protocol of its own, with its
// own handling of lost bricks.
//
// Intercepts: all fops that change or read files.
//
// Lock order: writeBehind.mu is not held across calls to the child, other than xlator.Volume.Place.
//
// Volfile:
//
//	volume v-write-behind
//	    type performance/write-behind
//	    option bursts on
//	    subvolumes v-dht
//	end-volume
package writebehind

import (
	"context"
	"fmt"
	"sync"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// writeBehind is the translator.
type writeBehind struct {
	xlator.Pass
	volume xlator.Volume // the child
	bursts bool          // the bricks take them
	pool   xlator.Pool   // for the data of writes

	mu sync.Mutex
	// clock is a logical clock that ticks whenever a reply in flight may become stale, as with a recall or a
	// synchronous change. Guarded by mu.
	clock uint64
	ended uint64 // guarded by mu: the time on clock at which all inodes count as touched
	// forgotten holds inode.touched for the inodes and directories that have left the maps below. Guarded by mu.
	forgotten map[fop.GFID]uint64
	accounts  []account               // guarded by mu; by set
	inodes    map[fop.GFID]*inode     // guarded by mu; those that are delegated or being changed
	dirs      map[fop.GFID]*directory // guarded by mu; as inodes
	content   []*change               // guarded by mu: all queued creations and writes, oldest first
	bytes     int                     // guarded by mu: of data in all queues
	names     int                     // guarded by mu: the number of queued namespace operations
	// uncovered holds the changes that may still be queued below a directory whose delegation has ended. Each brick
	// sends its own recall of the directory, and every one must wait for them. Guarded by mu.
	uncovered map[fop.GFID][]*change
	retired   bool // guarded by mu: see fop.ReleaseReq.Delegations
	// like and likeDir predict the attributes of new files and new directories. Guarded by mu.
	like, likeDir sample
	watchers      xlator.Watchers
	gatherings    map[gatherPlace]*gathering // guarded by mu
	senders       sync.WaitGroup             // all background goroutines
}

// New creates a write-behind translator over one subvolume, or returns that itself if option write-behind is off.
func New(env xlator.Env, opts xlator.Options, subvols []xlator.Xlator) (xlator.Xlator, error) {
	if len(subvols) != 1 {
		return nil, fmt.Errorf("performance/write-behind %s: needs one subvolume, has %d", env.Name, len(subvols))
	}
	on, err := opts.Bool("write-behind", true)
	if err != nil {
		return nil, fmt.Errorf("performance/write-behind %s: %w", env.Name, err)
	}
	if !on {
		return subvols[0], nil
	}
	bursts, err := opts.Bool("bursts", false)
	if err != nil {
		return nil, fmt.Errorf("performance/write-behind %s: %w", env.Name, err)
	}
	volume, err := xlator.As[xlator.Volume](subvols[0])
	if err != nil {
		return nil, fmt.Errorf("performance/write-behind %s: %w", env.Name, err)
	}
	b := &writeBehind{volume: volume, bursts: bursts, accounts: make([]account, volume.CountSets()),
		Pass:   xlator.Pass{Child: &breakerCheck{xlator.Pass{Child: subvols[0]}}},
		inodes: map[fop.GFID]*inode{}, dirs: map[fop.GFID]*directory{}, forgotten: map[fop.GFID]uint64{},
		gatherings: map[gatherPlace]*gathering{}, uncovered: map[fop.GFID][]*change{}}
	b.Child.Watch(b.followConnections)
	b.Child.Watch(b.event)
	return b, nil
}

var _ xlator.Delegator = (*writeBehind)(nil)

// DelegationTerm implements xlator.Delegator.
func (b *writeBehind) DelegationTerm() (term uint64, now bool) { return b.volume.DelegationTerm() }

// RecallsSince implements xlator.Delegator.
func (b *writeBehind) RecallsSince(sets fop.Sets) (term uint64, now bool) {
	return b.volume.RecallsSince(sets)
}

// event handles the recall of one write delegation, or of all that depend on a set whose term has ended.
func (b *writeBehind) event(e xlator.Event) {
	if e.Kind != xlator.RecallWrite && (e.Kind != xlator.Recall || !e.GFID.IsZero()) {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.clock++
	if e.GFID.IsZero() {
		b.endTerm(e)
		return
	}
	unsent := b.unsent(e.GFID)
	if in := b.inodes[e.GFID]; in != nil {
		b.endWriteBack(in)
	}
	if d := b.dirs[e.GFID]; d != nil {
		unsent = append(unsent, d.unsentFresh()...)
		if e.Expired && d.top != nil { // other clients still have to come through the ancestor
			d.own, d.recalled = false, b.clock
		} else {
			b.endNames(d)
		}
	} else { // a reply that grants the delegation may still be in flight
		b.forget(e.GFID, b.clock)
	}
	for _, c := range append(unsent, b.uncovered[e.GFID]...) {
		if e.Before != nil {
			e.Before.Go(c.await)
		}
	}
}

// endTerm ends the write-back that depends on the sets of e. Replies in flight may be from those, so whatever is not
// delegated counts as touched. The caller holds mu, and has advanced clock.
func (b *writeBehind) endTerm(e xlator.Event) {
	b.ended = b.clock
	if e.Kind == xlator.Recall { // a restarted brick may have different creation masks
		b.like, b.likeDir = sample{}, sample{}
	}
	for _, in := range b.inodes {
		if !in.delegated || e.Sets.Overlaps(dataSets(&in.iatt)) {
			b.endWriteBack(in)
		}
	}
	for _, d := range b.dirs {
		b.noteUncovered(d) // first, because endNames of a subdirectory lowers d.under
	}
	for _, d := range b.dirs {
		if !d.own || d.top != nil || e.Sets.Overlaps(d.sets) { // a new directory may be on any set
			b.endNames(d)
		}
	}
}

// Watch adds f for events from here and from below.
func (b *writeBehind) Watch(f func(xlator.Event)) {
	b.watchers.Add(f)
	b.Child.Watch(f)
}

// Create implements xlator.Xlator. The new file may be delegated from the start.
func (b *writeBehind) Create(ctx context.Context, q *fop.CreateReq) (*xlator.CreateReply, error) {
	if q.Beside.IsZero() { // otherwise a copy follows at once, and would wait for the file anyway
		if r := b.bufferCreate(q); r != nil {
			return r, nil
		}
	}
	b.awaitName(q.Parent, q.Name)
	at := b.begin(q.GFID)
	r, err := b.Child.Create(ctx, q)
	if err != nil {
		b.end(q.GFID, at, nil)
		return nil, err
	}
	b.end(q.GFID, at, &r.Iatt)
	b.namesChanged(ctx, &q.Req, at, waited{q.Parent, &r.Iatt, 0}, &r.PostDir)
	b.learnCreation(q.Parent, q.Mode&^q.Umask, q.Caller, &r.Iatt)
	r.File = &file{b: b, gfid: q.GFID, flags: q.Flags, child: r.File}
	return r, nil
}

// Setattr implements xlator.Xlator.
func (b *writeBehind) Setattr(ctx context.Context, q *fop.SetattrReq) (*fop.InodeReply, error) {
	if q.Later == nil || !b.isDelegated(q.GFID) {
		return onInode(ctx, b, q, q.GFID, b.Child.Setattr)
	}
	done := q.Later(q.GFID)
	if done == nil {
		return onInode(ctx, b, q, q.GFID, b.Child.Setattr)
	}
	later := *q // the caller may reuse its request
	c := &change{dones: []func(error){done}, attrs: &later, make: func(ctx context.Context) (*fop.Iatt, error) {
		r, err := b.Child.Setattr(ctx, &later)
		if err != nil {
			return nil, err
		}
		return &r.Post, nil
	}}
	pre, post, ok := b.setattrDir(q, c)
	if !ok {
		pre, post, ok = b.buffer(q.GFID, c, 0, func(a *fop.Iatt) bool { return setattr(a, q) })
	}
	if ok {
		return &fop.InodeReply{Pre: pre, Post: post}, nil
	}
	done(nil) // not buffered after all, so any error goes to the caller
	return onInode(ctx, b, q, q.GFID, b.Child.Setattr)
}

// onInode performs a synchronous change of the inode g, after its buffered changes.
func onInode[Q any](ctx context.Context, b *writeBehind, q Q, g fop.GFID, do func(context.Context, Q) (*fop.InodeReply,
	error)) (*fop.InodeReply, error) {
	at := b.begin(g)
	r, err := do(ctx, q)
	if err != nil {
		b.end(g, at, nil)
		return nil, err
	}
	b.end(g, at, &r.Post)
	return r, nil
}

func (b *writeBehind) Truncate(ctx context.Context, q *fop.TruncateReq) (*fop.InodeReply, error) {
	if err := b.awaitContent(&q.Req, q.GFID); err != nil {
		return nil, err
	}
	return onInode(ctx, b, q, q.GFID, b.Child.Truncate)
}

func (b *writeBehind) Setxattr(ctx context.Context, q *fop.SetxattrReq) (*fop.InodeReply, error) {
	return onInode(ctx, b, q, q.GFID, b.Child.Setxattr)
}

func (b *writeBehind) Removexattr(ctx context.Context, q *fop.RemovexattrReq) (*fop.InodeReply, error) {
	return onInode(ctx, b, q, q.GFID, b.Child.Removexattr)
}

// Lookup implements xlator.Xlator. If the reply may lack buffered changes of the inode that it found, it waits for them
// and asks again. It does so only once for each inode, because a lookup that heals can itself cause a recall every
// time.
func (b *writeBehind) Lookup(ctx context.Context, q *fop.LookupReq) (*fop.LookupReply, error) {
	var awaited fop.GFID // the inode whose queue we have already waited for
	for {
		at := b.now()
		b.await(q.GFID)
		b.awaitName(q.Parent, q.Name)
		r, err := b.Child.Lookup(ctx, q)
		if err != nil {
			return nil, err
		}
		if b.shows(at, &r.Iatt, len(q.Want) > 0 || q.Content > 0) || r.Iatt.GFID == awaited {
			b.showsParent(at, &r.Parent)
			return r, nil
		}
		awaited = r.Iatt.GFID
		b.await(awaited)
	}
}

// Stat implements xlator.Xlator.
func (b *writeBehind) Stat(ctx context.Context, q *fop.StatReq) (*fop.StatReply, error) {
	if a, ok := b.attributes(q.GFID); ok {
		return &fop.StatReply{Iatt: a}, nil
	}
	b.await(q.GFID)
	return b.Child.Stat(ctx, q)
}

// Getxattr answers from memory if a file with buffered changes is known to have no visible xattrs. The kernel may ask
// before every write, which would otherwise flush the queue each time.
func (b *writeBehind) Getxattr(ctx context.Context, q *fop.GetxattrReq) (*fop.GetxattrReply, error) {
	if a, ok := b.attributes(q.GFID); ok && a.Flags&fop.IattNoXattrs != 0 && !q.Internal && !fop.IsVirtual(q.Name) {
		if q.Name == "" {
			return &fop.GetxattrReply{}, nil
		}
		return nil, syscall.ENODATA
	}
	b.await(q.GFID)
	return b.Child.Getxattr(ctx, q)
}

// Open implements xlator.Xlator.
func (b *writeBehind) Open(ctx context.Context, q *fop.OpenReq) (*xlator.OpenReply, error) {
	if q.Flags&syscall.O_TRUNC != 0 {
		if err := b.awaitContent(&q.Req, q.GFID); err != nil {
			return nil, err
		}
		at := b.begin(q.GFID)
		defer b.end(q.GFID, at, nil)
	}
	b.await(q.GFID)
	r, err := b.Child.Open(ctx, q)
	if err != nil {
		return nil, err
	}
	r.File = &file{b: b, gfid: q.GFID, flags: q.Flags, child: r.File}
	return r, nil
}

// Opendir implements xlator.Xlator.
func (b *writeBehind) Opendir(ctx context.Context, q *fop.OpendirReq) (*xlator.OpendirReply, error) {
	b.await(q.GFID)
	r, err := b.Child.Opendir(ctx, q)
	if err == nil {
		r.Dir = &dir{r.Dir, b, q.GFID}
	}
	return r, err
}

// A dir is an open directory.
type dir struct {
	xlator.Dir
	b    *writeBehind
	gfid fop.GFID
}

// Readdirp applies buffered changes to the attributes in a listing. It does so even without q.Plus, because dht returns
// attributes anyway.
func (d *dir) Readdirp(ctx context.Context, q *fop.ReaddirpReq) (*fop.ReaddirpReply, error) {
	d.b.await(d.gfid)
	at := d.b.now()
	r, err := unlessTripped(ctx, q, d.Dir.Readdirp)
	if err == nil {
		for i := range r.Entries {
			if a := &r.Entries[i].Iatt; !d.b.shows(at, a, false) {
				*a = fop.Iatt{GFID: a.GFID, Type: a.Type} // a client that needs the rest looks it up
			}
		}
	}
	return r, err
}

// Fsync first waits for the directory's buffered namespace operations.
func (d *dir) Fsync(ctx context.Context, q *fop.FsyncReq) (*fop.Empty, error) {
	d.b.await(d.gfid)
	return unlessTripped(ctx, q, d.Dir.Fsync)
}

// Close waits until the bricks have everything.
func (b *writeBehind) Close() error {
	b.finish()
	b.mu.Lock()
	for i := range b.accounts {
		b.accounts[i].close()
	}
	b.mu.Unlock()
	b.senders.Wait()
	return b.Child.Close()
}
