// Package upcall keeps promises to clients: before what they read of copies becomes stale, the brick calls them back.
//
// A client that has read the marks of an inode knows for a second which copies are good (members.FreshFor). Then
// another client may blame a copy for missing a change, and tell its program that the change is done. From then on the
// first client must not read the old content from that copy. So the brick notes each such read of marks as a promise.
// It answers a blame only when all clients with a promise have acknowledged the callback, or the second is over.
//
// Clients also keep what they read of inodes, for as long as they like: readers.go has the promise for that.
//
// Intercepts: Lookup and Open with Promise; Brick.Pending, Ack and Delegated; Xattrop; for keepers
// also all fops that read or change attributes, names or content.
//
// Invariants: a promise is noted before the marks are read. A blame reads the promises after it was stored. So of a
// read and a blame that overlap, either the read sees the blame or the blame sees the promise.
//
// Volfile:
//
//	volume v-upcall
//	    type features/upcall
//	    option xattrop-pending-watchlist trusted.afr.v-
//	    subvolumes v-index
//	end-volume
package upcall

import (
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/gofs/gofs/internal/timeouts"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// Upcall is the translator.
type Upcall struct {
	xlator.Pass
	w       xlator.Watchers
	watched string // prefix of the xattrs that blame copies

	mu      sync.Mutex
	watches watches              // guarded by mu
	blames  uint64               // guarded by mu; how many there ever were
	last    uint64               // guarded by mu; number of the last callback
	unacked map[uint64]*callback // guarded by mu; by number
	breaks  uint64               // guarded by mu; how often a client may have missed that something has changed

	readers readers
	writers writers
}

// A callback tells a client that an inode's marks have changed (xlator.Invalidate), or that another client is about to
// change the inode (xlator.Recall) or to see it (xlator.RecallWrite).
type callback struct {
	kind   xlator.EventKind
	client uint64
	gfid   fop.GFID
	number uint64
	blame  uint64        // the value of Upcall.blames with the blame that it is about
	acked  chan struct{} // closed when the client has acknowledged it
}

// New makes an upcall translator over one subvolume.
func New(env xlator.Env, opts xlator.Options, subvols []xlator.Xlator) (xlator.Xlator, error) {
	if len(subvols) != 1 {
		return nil, fmt.Errorf("features/upcall %s: needs one subvolume, has %d", env.Name, len(subvols))
	}
	x := &Upcall{Pass: xlator.Pass{Child: subvols[0]}, watched: opts.Str("xattrop-pending-watchlist", ""),
		unacked: map[uint64]*callback{}}
	x.readers.init()
	x.writers.init()
	return x, nil
}

// Watch adds f for the callbacks of this translator and all events from below.
func (x *Upcall) Watch(f func(xlator.Event)) {
	x.w.Add(f)
	x.Child.Watch(f)
}

// Lookup implements xlator.Xlator. The inode of a name, and so of the promise, is known only afterwards. If a copy was
// blamed meanwhile, the marks are read again.
func (x *Upcall) Lookup(ctx context.Context, q *fop.LookupReq) (*fop.LookupReply, error) {
	if err := x.recallWriters(ctx, &q.Req, q.GFID, q.Parent); err != nil {
		return nil, err
	}
	x.grantRead(&q.Req, q.Parent)
	before := x.grantRead(&q.Req, q.GFID)
	r, err := x.lookupSettled(ctx, q)
	if err == nil {
		x.grantReadOnFound(&q.Req, &r.Iatt, before)
		x.flagDelegatedSince(&q.Req, before, &r.Parent)
		client := clientOf(&q.Req)
		r.NameCacheable = q.Name != "" && r.Iatt.Flags&fop.IattReadDelegated != 0 && x.readers.guaranteeNames(q.Parent, client) &&
			len(x.writers.others(q.Parent, client)) == 0
	}
	return r, err
}

// lookupSettled looks up again, until no early change of the inode that it finds was on its way.
func (x *Upcall) lookupSettled(ctx context.Context, q *fop.LookupReq) (*fop.LookupReply, error) {
	for {
		s := x.writers.beginSearch(clientOf(&q.Req))
		r, err := x.lookupWatched(ctx, q)
		old := err == nil && s.mayBeOld(r.Iatt.GFID)
		s.end()
		if !old {
			return r, err
		}
		if err := x.recallWriters(ctx, &q.Req, r.Iatt.GFID); err != nil {
			return nil, err
		}
	}
}

// lookupWatched is Lookup without a thought for keepers, or for early answers.
func (x *Upcall) lookupWatched(ctx context.Context, q *fop.LookupReq) (*fop.LookupReply, error) {
	if !q.WatchMarks {
		return x.Child.Lookup(ctx, q)
	}
	for g := q.GFID; ; {
		before := x.watch(q.Caller.Client, g)
		r, err := x.Child.Lookup(ctx, q)
		if err != nil {
			return nil, err
		}
		if found := r.Iatt.GFID; found != g {
			if x.watch(q.Caller.Client, found) != before {
				g = found
				continue
			}
		}
		return r, nil
	}
}

// Open implements xlator.Xlator.
func (x *Upcall) Open(ctx context.Context, q *fop.OpenReq) (*xlator.OpenReply, error) {
	if err := x.recallWriters(ctx, &q.Req, q.GFID); err != nil {
		return nil, err
	}
	if q.WatchMarks {
		x.watch(q.Caller.Client, q.GFID)
	}
	before := x.grantRead(&q.Req, q.GFID)
	r, err := x.Child.Open(ctx, q)
	if err == nil {
		x.flagDelegatedSince(&q.Req, before, &r.Iatt)
		r.File = &file{xlator.PassFile{Child: r.File}, x, q.GFID}
	}
	return r, err
}

// watch notes a promise about g, unless that is zero, and returns how many blames there were.
func (x *Upcall) watch(client uint64, g fop.GFID) uint64 {
	x.mu.Lock()
	defer x.mu.Unlock()
	if !g.IsZero() {
		x.watches.add(g, client, x.blames)
	}
	return x.blames
}

// control adds this translator's part of xlator.Brick to its child's.
type control struct {
	xlator.Brick
	x *Upcall
}

// Brick implements xlator.Xlator.
func (x *Upcall) Brick() xlator.Brick { return control{x.Child.Brick(), x} }

func (c control) Pending(ctx context.Context, q *fop.PendingReq) (*fop.PendingReply, error) {
	if !q.WatchMarks {
		return c.Brick.Pending(ctx, q)
	}
	c.x.watch(q.Caller.Client, anyInode)
	r, err := c.Brick.Pending(ctx, &fop.PendingReq{Req: q.Req})
	if err == nil {
		c.x.mu.Lock()
		r.Breaks = c.x.blames + c.x.breaks
		c.x.mu.Unlock()
		if time.Now().Before(c.x.writers.warnedUntil.Get()) {
			r.Count++
		}
	}
	return r, err
}

func (c control) Delegated(ctx context.Context, q *fop.DelegatedReq) (*fop.Answer, error) {
	if q.Recall {
		if err := c.x.recallWriters(ctx, &q.Req, q.GFID); err != nil {
			return nil, err
		}
	}
	return &fop.Answer{Yes: len(c.x.writers.others(q.GFID, clientOf(&q.Req))) > 0}, nil
}

func (c control) Ack(_ context.Context, q *fop.AckReq) (*fop.Empty, error) {
	c.x.ack(q.Caller.Client, q.Callback)
	return &fop.Empty{}, nil
}

// Xattrop implements xlator.Cluster. A dirty mark announces changes, and blame has to be known to all who read.
func (x *Upcall) Xattrop(ctx context.Context, q *fop.XattropReq) (*fop.XattropReply, error) {
	client := clientOf(&q.Req)
	marks := slices.ContainsFunc(q.Deltas, func(d fop.Xattr) bool { return isDirty(d) && adds(d) })
	if marks {
		if err := x.announce(ctx, client, q.GFID); err != nil {
			return nil, err
		}
		defer x.readers.end(q.GFID, client)
	}
	r, err := x.Child.Xattrop(ctx, q)
	if err != nil {
		return nil, err
	}
	x.readers.countMarks(q.GFID, client, leaseMarks(&q.Req, q.Deltas))
	if q.WriteDelegation && x.readers.announced(q.GFID, client) {
		r.WriteDelegation = x.grantWrite(&q.Req, q.GFID)
	}
	if slices.ContainsFunc(q.Deltas, x.isBlame) && !x.invalidate(ctx, q.GFID, client) {
		return nil, syscall.EINTR
	}
	return r, nil
}

// mostMarks is how many dirty marks one request of a lease adds at most: one for each counter. A larger number
// from a bad client would cost memory.
const mostMarks = 3

// leaseMarks returns how many dirty marks of a lease the deltas add; negative: take away. A lease adds them in one
// request or in several, and undoes all in one. A healer's do not count, as it takes away those of other clients.
func leaseMarks(q *fop.Req, deltas []fop.Xattr) (n int) {
	if q.ByHealer() {
		return 0
	}
	for _, d := range deltas {
		for v := d.Value; isDirty(d) && len(v) >= 4; v = v[4:] {
			n += int(int32(binary.BigEndian.Uint32(v)))
		}
	}
	return min(n, mostMarks)
}

// isDirty reports whether a delta is of the mark that a replica set stores with the lock on an inode.
func isDirty(d fop.Xattr) bool { return fop.XattrIs(d.Name, fop.XattrDirty) }

// isBlame reports whether a delta says that a copy has missed something. Counters that are taken back are negative.
func (x *Upcall) isBlame(d fop.Xattr) bool {
	return x.watched != "" && strings.HasPrefix(d.Name, x.watched) && adds(d)
}

// adds reports whether a delta adds to a counter.
func adds(d fop.Xattr) bool {
	for i := 0; i+4 <= len(d.Value); i += 4 {
		if d.Value[i] < 0x80 && [4]byte(d.Value[i:]) != [4]byte{} {
			return true
		}
	}
	return false
}

// invalidate tells all clients that rely on what they read of g, except the one that blames. It waits until each has
// acknowledged that, or its promise has ended. false: ctx ended before.
func (x *Upcall) invalidate(ctx context.Context, g fop.GFID, by uint64) bool {
	return x.call(ctx, x.callbacks(g, by), false)
}

// call sends callbacks, and waits for their acknowledgements as invalidate does. early: one of the clients may answer
// early, so they are waited for longer, and all clients are warned if that is in vain.
func (x *Upcall) call(ctx context.Context, callbacks []*callback, writers bool) bool {
	if len(callbacks) == 0 {
		return true
	}
	defer x.drop(callbacks)
	for _, c := range callbacks {
		x.w.Tell(xlator.Event{Kind: c.kind, GFID: c.gfid, Client: c.client, Callback: c.number})
	}
	patience := timeouts.MarkWatch
	if writers {
		patience = timeouts.WriteRecall
	}
	late := time.NewTimer(patience)
	defer late.Stop()
	for _, c := range callbacks {
		select {
		case <-c.acked:
		case <-late.C:
			x.mu.Lock()
			x.breaks++
			x.mu.Unlock()
			if writers {
				x.warn()
			}
			return true
		case <-ctx.Done(): // the client that blames is gone
			return false
		}
	}
	return true
}

// callbacks makes a callback for each client that relies on what it read of g. Its promises stay until it has
// acknowledged, so that other blames wait for it, too.
func (x *Upcall) callbacks(g fop.GFID, by uint64) (cs []*callback) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.blames++
	for _, client := range x.watches.clients(g) {
		if client != by {
			c := x.newCallback(xlator.Invalidate, client, g)
			c.blame = x.blames
			cs = append(cs, c)
		}
	}
	return cs
}

// callbacksTo makes a callback about g for each of the clients.
func (x *Upcall) callbacksTo(clients []uint64, kind xlator.EventKind, g fop.GFID) []*callback {
	x.mu.Lock()
	defer x.mu.Unlock()
	cs := make([]*callback, len(clients))
	for i, client := range clients {
		cs[i] = x.newCallback(kind, client, g)
	}
	return cs
}

// newCallback makes a callback that can be acknowledged from now on. mu is held.
func (x *Upcall) newCallback(kind xlator.EventKind, client uint64, g fop.GFID) *callback {
	x.last++
	c := &callback{kind: kind, client: client, gfid: g, number: x.last, acked: make(chan struct{})}
	x.unacked[c.number] = c
	return c
}

// ack notes that a client relies on nothing that it read before a callback.
func (x *Upcall) ack(client, number uint64) {
	x.mu.Lock()
	defer x.mu.Unlock()
	c := x.unacked[number]
	if c == nil || c.client != client {
		return
	}
	delete(x.unacked, number)
	if c.kind == xlator.Invalidate {
		x.watches.remove(c.gfid, client, c.blame)
		x.watches.remove(anyInode, client, c.blame)
	}
	close(c.acked)
}

// Disconnect forgets a client: it keeps nothing any more, and acknowledges nothing. Exception: at the end of a grace
// period the client may be back under its old number, and keep what it has read since.
func (x *Upcall) Disconnect(ctx context.Context, q *fop.DisconnectReq) (*fop.Empty, error) {
	if q.Programs == fop.DropLostLocks {
		return x.Child.Disconnect(ctx, q)
	}
	if x.writers.has(q.Client) {
		x.warn()
	}
	x.readers.disconnect(q.Client)
	x.writers.disconnect(q.Client)
	x.mu.Lock()
	for number, c := range x.unacked {
		if c.client == q.Client && c.kind != xlator.Invalidate {
			delete(x.unacked, number)
			close(c.acked)
		}
	}
	x.mu.Unlock()
	return x.Child.Disconnect(ctx, q)
}

func (x *Upcall) drop(cs []*callback) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, c := range cs {
		delete(x.unacked, c.number)
	}
}
