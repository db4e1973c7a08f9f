// Package writebehind answers programs before the bricks have a change: writes, changes of attributes, and files and
// directories that are made, removed or renamed. Without it, a program waits for the network at each.
//
// That is done only while no other client can see the difference. The client has the lock on the inode, or on the
// directory's names, and the bricks call it back before another client sees either (fop.IattWriteDelegated). Then all changes
// come to the bricks first. Those of an inode come in the order in which programs made them. So a file that takes
// another one's place has its content. Fsync waits for them.
//
// The mount is told when the bricks have a change, or why they never will (fop.Later). The bricks grant the space
// for buffered changes in advance (grant.go). docs/durability.md says what a crash can take.
//
// A small file that is made, written and closed becomes one request (whole.go).
//
// Intercepts: all fops that change or show files.
//
// Invariants:
//
//   - The changes of an inode that the bricks lack are in its queue. The first is being made.
//   - A fop that sees or changes the inode otherwise waits until the queue is empty.
//   - Some callback waits for each queue: that of the inode, or of a directory above it (fresh.go, directory.top).
//   - No unlink, rename or truncation overtakes the content of any file (order.go).
//   - No request is passed on once its fop.Fence is raised (fenced.go).
//   - While changes may be answered early, inode.iatt has the attributes as programs know them.
//
// Lock order: writeBehind.mu is not held across calls to the child.
//
// Volfile:
//
//	volume v-write-behind
//	    type performance/write-behind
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
	volume  xlator.Volume // the child
	account account
	pool    xlator.Pool // for the data of writes

	mu sync.Mutex
	// clock counts what may end early answers: events, and changes that are made in time. Guarded by mu.
	clock uint64
	ended uint64 // guarded by mu: when, on clock, early answers about all inodes ended
	// forgotten has when, on clock, inodes and directories were touched last that are in neither of the maps below.
	// Guarded by mu.
	forgotten map[fop.GFID]uint64
	inodes    map[fop.GFID]*inode     // guarded by mu; those about which something is known, or unsent
	dirs      map[fop.GFID]*directory // guarded by mu; as inodes
	content   []*change               // guarded by mu: of all queues, those that hasContent, oldest first
	names     int                     // guarded by mu: of all queues, how many change names
	// uncovered has changes under directories that are not early any more. Other clients could find them through these,
	// and have to wait for them, whichever brick they ask. Guarded by mu.
	uncovered map[fop.GFID][]*change
	retired   bool // guarded by mu: see fop.ReleaseReq.Delegations
	// like is how the bricks make files, and likeDir how directories. Guarded by mu.
	like, likeDir sample
	watchers      xlator.Watchers
	gatherings    map[gatherPlace]*gathering // guarded by mu
	senders       sync.WaitGroup             // of changes
}

// New makes a write-behind translator over one subvolume, or returns that itself if option write-behind is off.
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
	volume, err := xlator.As[xlator.Volume](subvols[0])
	if err != nil {
		return nil, fmt.Errorf("performance/write-behind %s: %w", env.Name, err)
	}
	b := &writeBehind{volume: volume, Pass: xlator.Pass{Child: &fenced{xlator.Pass{Child: subvols[0]}}},
		inodes: map[fop.GFID]*inode{}, dirs: map[fop.GFID]*directory{}, forgotten: map[fop.GFID]uint64{},
		gatherings: map[gatherPlace]*gathering{}, uncovered: map[fop.GFID][]*change{}}
	b.Child.Watch(b.followConnections)
	b.Child.Watch(b.event)
	return b, nil
}

var _ xlator.Delegator = (*writeBehind)(nil)

// DelegationTerm implements xlator.Delegator.
func (b *writeBehind) DelegationTerm() (term uint64, now bool) { return b.volume.DelegationTerm() }

// event ends early answers: about one inode, or about all since a brick came or went.
func (b *writeBehind) event(e xlator.Event) {
	if e.Kind != xlator.RecallWrite && (e.Kind != xlator.Recall || !e.GFID.IsZero()) {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.clock++
	if e.GFID.IsZero() {
		b.ended = b.clock
		if e.Kind == xlator.Recall { // a brick that starts may have other masks
			b.like, b.likeDir = sample{}, sample{}
		}
		for _, in := range b.inodes {
			b.endWriteBack(in)
		}
		for _, d := range b.dirs {
			b.noteUncovered(d) // first: endNames of a directory under it counts that one out
		}
		for _, d := range b.dirs {
			b.endNames(d)
		}
		return
	}
	unsent := b.unsent(e.GFID)
	if in := b.inodes[e.GFID]; in != nil {
		b.endWriteBack(in)
	}
	if d := b.dirs[e.GFID]; d != nil {
		unsent = append(unsent, d.unsentFresh()...)
		b.endNames(d)
	} else { // an answer that allows early names may be on its way
		b.forget(e.GFID, b.clock)
	}
	for _, c := range append(unsent, b.uncovered[e.GFID]...) {
		if e.Before != nil {
			e.Before.Go(c.await)
		}
	}
}

// Watch adds f for events from here and from below.
func (b *writeBehind) Watch(f func(xlator.Event)) {
	b.watchers.Add(f)
	b.Child.Watch(f)
}

// Create implements xlator.Xlator. Changes of the new file may be answered early at once.
func (b *writeBehind) Create(ctx context.Context, q *fop.CreateReq) (*xlator.CreateReply, error) {
	if r := b.bufferCreate(q); r != nil {
		return r, nil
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
	later := *q // the caller may use its request again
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
	done(nil) // the program hears of errors now
	return onInode(ctx, b, q, q.GFID, b.Child.Setattr)
}

// onInode does a fop that changes the inode g, when the bricks have all that was changed before.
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

// Lookup implements xlator.Xlator. It asks again if the inode may have had changes on their way, but once for each. The
// lookup itself may end early answers each time, by healing (distributed replica 3, seed 11007741).
func (b *writeBehind) Lookup(ctx context.Context, q *fop.LookupReq) (*fop.LookupReply, error) {
	var awaited fop.GFID // the bricks have what was answered of it before this lookup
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

// Getxattr knows of most files that they have no xattrs that programs may see. The kernel may ask before each write.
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

// Readdirp tells of inodes as programs know them. Distribution gives attributes even if none were asked for.
func (d *dir) Readdirp(ctx context.Context, q *fop.ReaddirpReq) (*fop.ReaddirpReply, error) {
	d.b.await(d.gfid)
	at := d.b.now()
	r, err := unlessFenced(ctx, q, d.Dir.Readdirp)
	if err == nil {
		for i := range r.Entries {
			if a := &r.Entries[i].Iatt; !d.b.shows(at, a, false) {
				*a = fop.Iatt{GFID: a.GFID, Type: a.Type} // a client that needs the rest looks it up
			}
		}
	}
	return r, err
}

// Fsync waits for the names in the directory.
func (d *dir) Fsync(ctx context.Context, q *fop.FsyncReq) (*fop.Empty, error) {
	d.b.await(d.gfid)
	return unlessFenced(ctx, q, d.Dir.Fsync)
}

// Close waits until the bricks have everything.
func (b *writeBehind) Close() error {
	b.finish()
	b.mu.Lock()
	b.account.close()
	b.mu.Unlock()
	b.senders.Wait()
	return b.Child.Close()
}
