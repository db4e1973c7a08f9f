// Package upcall keeps the clients' caches coherent. It is the brick's record of what each client relies on, and it
// holds back a conflicting request until that client has acknowledged a callback, or a timeout has passed. A client can
// hold three things:
//
//   - A read delegation (readers.go) lets it cache an inode. It is recalled (xlator.Recall) before another client
//     changes the inode.
//   - A write delegation (writers.go) lets it buffer changes to an inode. It is recalled before another client changes
//     the inode, or even reads it (xlator.RecallWrite).
//   - A watch on an inode's marks (watches.go) lets it trust, for timeouts.MarkWatch, its knowledge of which copies are
//     good. It is invalidated (xlator.Invalidate) before the brick acknowledges a blame. A watch on all inodes can
//     leave out the blame for bricks that the client does not rely on.
//
// For example, client A reads a file's marks and finds all copies good. Then a write of client B misses one brick, and
// B blames that brick on the others. Once B's write has returned, A must not read the stale copy. So the bricks answer
// B's blame only when A has acknowledged the invalidation, or its watch has expired.
//
// Intercepts: all fops that read or change attributes, names or data; Xattrop; Brick.Pending, Ack and Delegated.
//
// Invariants: a watch is registered before the marks are read, and a blame looks for watches after it has been stored.
// So if the two overlap, either the read sees the blame or the blame sees the watch. The types readers, writers and
// revocations state the invariants of delegations.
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

	"github.com/gofs/gofs/internal/rules/timeouts"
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
	blames  uint64               // guarded by mu; counts all blames so far
	raised  map[string]uint64    // guarded by mu; counts them by pending counter, for mostCounters of those
	last    uint64               // guarded by mu; number of the last callback
	unacked map[uint64]*callback // guarded by mu; by number
	further uint64               // guarded by mu; counts the blames that raised has no room for
	breaks  map[uint64]uint64    // guarded by mu; how often each client may have missed a callback

	readers readers
	writers writers
	revoked revocations
}

// A callback tells a client that an inode's marks have changed (xlator.Invalidate), or that another client is about to
// change the inode (xlator.Recall) or to read it (xlator.RecallWrite).
type callback struct {
	kind   xlator.EventKind
	client uint64
	gfid   fop.GFID
	number uint64
	blame  uint64        // for an Invalidate: Upcall.blames after the blame that caused it
	acked  chan struct{} // closed when the client has acknowledged it

	excused bool // see xlator.Event.Excused
	gone    bool // guarded by Upcall.mu; the client has disconnected, so it has no entry in Upcall.breaks
}

// New creates an upcall translator over one subvolume.
func New(env xlator.Env, opts xlator.Options, subvols []xlator.Xlator) (xlator.Xlator, error) {
	if len(subvols) != 1 {
		return nil, fmt.Errorf("features/upcall %s: needs one subvolume, has %d", env.Name, len(subvols))
	}
	x := &Upcall{Pass: xlator.Pass{Child: subvols[0]}, watched: opts.Str("xattrop-pending-watchlist", ""),
		unacked: map[uint64]*callback{}, raised: map[string]uint64{}, breaks: map[uint64]uint64{}}
	x.readers.init()
	x.writers.init()
	x.revoked.init()
	return x, nil
}

// Watch adds f for the callbacks of this translator and all events from below.
func (x *Upcall) Watch(f func(xlator.Event)) {
	x.w.Add(f)
	x.Child.Watch(f)
}

// Lookup implements xlator.Xlator. It recalls other clients' write delegations on the parent and the inode, and grants
// the read delegations and the watch that q asks for.
func (x *Upcall) Lookup(ctx context.Context, q *fop.LookupReq) (*fop.LookupReply, error) {
	if err := x.recallWriters(ctx, &q.Req, q.GFID, q.Parent); err != nil {
		return nil, err
	}
	x.grantRead(&q.Req, q.Parent)
	before := x.grantRead(&q.Req, q.GFID)
	r, err := x.lookupSettled(ctx, q)
	if err == nil {
		client := clientOf(&q.Req)
		x.warn(client, r.Iatt.GFID)
		x.grantReadOnFound(&q.Req, &r.Iatt, before)
		x.flagDelegatedSince(&q.Req, before, &r.Parent)
		r.NameCacheable = q.Name != "" && r.Iatt.Flags&fop.IattReadDelegated != 0 &&
			x.readers.guaranteeNames(q.Parent, client) && len(x.writers.others(q.Parent, client)) == 0
	}
	return r, err
}

// lookupSettled repeats a lookup until the inode that it finds had no changes buffered by another client.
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

// lookupWatched performs a lookup and registers its watch. With a lookup by name, the inode to watch is known only
// afterwards, so the marks are read again if any copy was blamed in between.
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

// watch registers a client's watch on g, unless g is zero, and returns Upcall.blames.
func (x *Upcall) watch(client uint64, g fop.GFID, excused ...string) uint64 {
	x.mu.Lock()
	defer x.mu.Unlock()
	if !g.IsZero() {
		x.watches.add(g, watch{client, x.blames, excused})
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
	if len(q.Excused) > fop.MostExcused || slices.ContainsFunc(q.Excused, isTooLong) {
		return nil, syscall.EINVAL
	}
	c.x.readers.bar(q.Caller.Client, q.Stale)
	c.x.watch(q.Caller.Client, anyInode, slices.Clone(q.Excused)...)
	r, err := c.Brick.Pending(ctx, &fop.PendingReq{Req: q.Req})
	if err != nil {
		return nil, err
	}
	if r.Count > 0 {
		blamed, err := c.Brick.Blamed(ctx, &q.Req)
		if err != nil {
			return nil, err
		}
		r.Blamed = blamed.Blamed
	}
	r.Breaks = c.x.breaksOf(q.Caller.Client, q.Excused)
	if c.x.revoked.isWarned(q.Caller.Client) {
		r.Count, r.Blamed = r.Count+1, []string{fop.AllBlamed}
	}
	return r, nil
}

// isTooLong reports whether key cannot be the name of an xattr.
func isTooLong(key string) bool { return len(key) > syscall.NAME_MAX }

// breaksOf returns fop.PendingReply.Breaks. It includes blame, of which an idle client is not told.
func (x *Upcall) breaksOf(client uint64, excused []string) uint64 {
	x.mu.Lock()
	defer x.mu.Unlock()
	n := x.breaks[client] + x.further
	for key, times := range x.raised {
		if !slices.Contains(excused, key) {
			n += times
		}
	}
	return n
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

// Xattrop implements xlator.Cluster. A dirty mark announces changes, and so first recalls other clients' delegations. A
// blame invalidates their watches.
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
	if raised := x.raisedBy(q.Deltas); raised != nil && !x.invalidate(ctx, q.GFID, client, raised) {
		return nil, syscall.EINTR
	}
	return r, nil
}

// mostMarks is how many dirty marks one request of a lease adds at most: one for each counter. A larger number
// from a bad client would cost memory.
const mostMarks = 3

// leaseMarks returns how many of a lease's dirty marks the deltas add, or a negative number if they remove some. A
// lease adds them in one or more requests, and removes them all in one. A healer's deltas do not count, because it
// removes the marks of other clients.
func leaseMarks(q *fop.Req, deltas []fop.Xattr) (n int) {
	if q.ByHealer() {
		return 0
	}
	for _, d := range deltas {
		for v := d.Value; isDirty(d) && len(v) >= 4; v = v[4:] {
			n += fop.DirtyMarks(binary.BigEndian.Uint32(v))
		}
	}
	return min(n, mostMarks)
}

// isDirty reports whether a delta is of the mark that a replica set stores with the lock on an inode.
func isDirty(d fop.Xattr) bool { return fop.XattrIs(d.Name, fop.XattrDirty) }

// raisedBy returns the pending counters that the deltas raise.
func (x *Upcall) raisedBy(deltas []fop.Xattr) (keys []string) {
	for _, d := range deltas {
		if x.watched != "" && strings.HasPrefix(d.Name, x.watched) && adds(d) {
			keys = append(keys, d.Name)
		}
	}
	return keys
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

// invalidate notifies all clients that watch g, except the blaming client by. It waits until each has acknowledged that
// or its watch has expired, and returns false if ctx ends first.
func (x *Upcall) invalidate(ctx context.Context, g fop.GFID, by uint64, raised []string) bool {
	return x.call(ctx, x.callbacks(g, by, raised), false)
}

// call sends callbacks and waits for their acknowledgements or a timeout. It returns false if ctx ends first. writers
// says that some recipient has a write delegation to flush: the timeout is then longer.
func (x *Upcall) call(ctx context.Context, callbacks []*callback, writers bool) bool {
	if len(callbacks) == 0 {
		return true
	}
	defer x.drop(callbacks)
	for _, c := range callbacks {
		x.w.Tell(xlator.Event{Kind: c.kind, GFID: c.gfid, Client: c.client, Callback: c.number, Excused: c.excused})
	}
	patience := timeouts.MarkWatch
	if writers {
		patience = timeouts.WriteRecall
	}
	late := time.NewTimer(patience)
	defer late.Stop()
	for i, c := range callbacks {
		select {
		case <-c.acked:
		case <-late.C:
			for _, c := range callbacks[i:] {
				x.giveUp(c)
			}
			return true
		case <-ctx.Done(): // the requesting client is gone
			return false
		}
	}
	return true
}

// giveUp stops waiting for a callback. Unless that was acknowledged, its client loses all its read delegations at its
// next poll, and any write delegation on the inode now. Other clients have missed nothing.
func (x *Upcall) giveUp(c *callback) {
	x.mu.Lock()
	missed := x.unacked[c.number] != nil
	if missed && !c.gone {
		x.breaks[c.client]++
	}
	x.mu.Unlock()
	if missed && c.kind != xlator.Invalidate && x.writers.has(c.gfid, c.client) {
		x.revoked.add(c.client, c.gfid)
		x.warn(c.client, c.gfid)
	}
}

// mostCounters bounds Upcall.raised, since a client can make up any number of pending counters.
const mostCounters = 4 * fop.MostExcused

// callbacks counts a blame, and creates an Invalidate for each other client that watches g. The watches remain until
// they are acknowledged, so that concurrent blames wait too.
func (x *Upcall) callbacks(g fop.GFID, by uint64, raised []string) (cs []*callback) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.blames++
	for _, key := range raised {
		if x.raised[key] > 0 || len(x.raised) < mostCounters {
			x.raised[key]++
		} else {
			x.further++
		}
	}
	for _, client := range x.watches.clients(g, raised) {
		if client != by {
			c := x.newCallback(xlator.Invalidate, client, g)
			c.blame, c.excused = x.blames, x.watches.excuses(client, raised)
			cs = append(cs, c)
		}
	}
	return cs
}

// callbacksTo creates a callback about g for each of the clients.
func (x *Upcall) callbacksTo(clients []uint64, kind xlator.EventKind, g fop.GFID) []*callback {
	x.mu.Lock()
	defer x.mu.Unlock()
	cs := make([]*callback, len(clients))
	for i, client := range clients {
		cs[i] = x.newCallback(kind, client, g)
	}
	return cs
}

// newCallback creates a callback and registers it for acknowledgement. mu is held.
func (x *Upcall) newCallback(kind xlator.EventKind, client uint64, g fop.GFID) *callback {
	x.last++
	c := &callback{kind: kind, client: client, gfid: g, number: x.last, acked: make(chan struct{})}
	x.unacked[c.number] = c
	return c
}

// ack records a client's acknowledgement of a callback.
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
	}
	if c.kind == xlator.Invalidate && !c.excused {
		x.watches.remove(anyInode, client, c.blame)
	}
	close(c.acked)
}

// Disconnect drops a client's delegations, and stops waiting for it to return them. The end of a grace period is
// exempt, because the client may be back under its old number, with new delegations.
func (x *Upcall) Disconnect(ctx context.Context, q *fop.DisconnectReq) (*fop.Empty, error) {
	if q.Programs == fop.DropLostLocks {
		return x.Child.Disconnect(ctx, q)
	}
	x.revoked.add(q.Client, x.writers.heldBy(q.Client)...)
	x.revoked.disconnect(q.Client)
	x.readers.disconnect(q.Client)
	x.writers.disconnect(q.Client)
	x.mu.Lock()
	delete(x.breaks, q.Client)
	for number, c := range x.unacked {
		if c.client != q.Client {
			continue
		}
		if c.gone = true; c.kind != xlator.Invalidate {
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
