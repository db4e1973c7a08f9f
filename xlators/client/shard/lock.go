package shard

import (
	"context"
	"sync"
	"syscall"
	"time"

	"github.com/gofs/gofs/internal/assert"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// The lock of a file is separate from the leases that replica sets take on each shard. Write-behind may buffer changes
// only while we hold it, and sends them before we release it. Otherwise they could wait for a client that has the lock
// and is itself waiting for them.

const (
	lockDomain = "gofs.shard"
	// idleTime is how long an unused lock is kept.
	idleTime = time.Second
	// bufferedWait is how long a buffered write waits for a lock, as when another client is creating /.shard.
	bufferedWait = 250 * time.Millisecond
	// shared and exclusive are the weights with which inode.gate is entered.
	shared, exclusive = 1, 1 << 30
)

// A change is an operation in progress under the file's lock.
type change struct {
	*inode
	req    fop.Req  // the application's header, with the guards of the lock
	was    record   // when the change began
	pre    fop.Iatt // likewise
	weight int64
}

// anywhere is the argument of begin for a change that may always affect the size.
const anywhere = maxSize + 1

// begin starts a change of the bytes before the offset end, and takes the lock if necessary. If end lies beyond the end
// of the file, the change runs alone. The caller must call finish.
func (in *inode) begin(ctx context.Context, q *fop.Req, end int64) (*change, error) {
	c := &change{inode: in, req: *q}
	for _, c.weight = range [...]int64{shared, exclusive} {
		if in.gate.Acquire(ctx, c.weight) != nil {
			return nil, syscall.EINTR
		}
		held := c.join()
		if !held && c.weight == exclusive {
			if err := c.lock(ctx); err != nil {
				c.finish()
				return nil, err
			}
			held = c.join()
		}
		if held && (c.weight == exclusive || end <= c.was.size) {
			in.observe(c.was.stamp)
			return c, nil
		}
		c.finish()
	}
	return nil, syscall.ENOTCONN
}

func (c *change) finish() { c.gate.Release(c.weight) }

// holds reports whether this client has the lock, and knows the record. mu is held.
func (in *inode) holds() bool { return in.locked && in.loaded && in.guards.Err() == nil }

// join notes the state of the file, and reports whether the lock is held.
func (c *change) join() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.req.Guards, c.was, c.pre, c.lastUse = c.guards, c.record, c.attributes(), time.Now()
	c.pre.Flags &^= fop.IattWriteDelegated
	return c.holds()
}

func (in *inode) sendLock(ctx context.Context, cmd fop.LockCmd) (*fop.LockReply, error) {
	return in.s.Child.Inodelk(ctx, &fop.InodelkReq{Req: fop.OwnRequest(),
		GFID: in.gfid, Domain: lockDomain, Owner: 1, Cmd: cmd, Type: fop.LkWrite, Everywhere: true})
}

// acquire requests the lock from the bricks. A buffered write waits only briefly, since the holder may be waiting for
// that very write. It then fails with ENOTCONN, which makes the mount retain and replay it.
func (in *inode) acquire(ctx context.Context) (*fop.LockReply, error) {
	if !xlator.IsAnswered(ctx) {
		return in.sendLock(ctx, fop.LockWait)
	}
	assert.Reached("buffered-write-waits-briefly")
	ctx, cancel := context.WithTimeout(ctx, bufferedWait)
	defer cancel()
	r, err := in.sendLock(ctx, fop.LockWait)
	if err != nil && ctx.Err() != nil {
		return nil, syscall.ENOTCONN
	}
	return r, err
}

// lock takes the lock unless it is still held, and reads the record. The caller has the whole gate.
func (c *change) lock(ctx context.Context) error {
	c.mu.Lock()
	locked, lost := c.locked, c.guards.Err() != nil
	c.loaded = false
	c.mu.Unlock()
	c.endDeferring()
	if locked && !lost {
		return c.load(ctx)
	}
	if locked {
		c.sendLock(ctx, fop.LockUnlock) // some bricks may still have it
	}
	r, err := c.acquire(ctx)
	if err != nil {
		return err
	}
	c.mu.Lock()
	c.locked, c.guards, c.req.Guards = true, r.Guards, r.Guards
	c.mu.Unlock()
	if !locked {
		c.s.tasks.Go(c.s.get(c.gfid).keep)
	}
	return c.load(ctx)
}

// load reads the record under a new lock. Unless this client was the last writer, it stores the record again with a new
// stamp. That also settles the size if the replicas disagree, after a client has died in the middle of a commit.
func (c *change) load(ctx context.Context) error {
	c.committing.Acquire(context.Background(), 1) // a flush may still be running under the old lock
	defer c.committing.Release(1)
	rec, base, receipts, err := c.statWithReceipts(ctx, &c.req)
	if err != nil {
		return err
	}
	c.mu.Lock()
	foreign := rec.stamp == 0 || rec.stamp != c.ownStamp
	c.record, c.base, c.handles.baseBlocks, c.loaded = rec, base, blocksOf(&base), !foreign
	if foreign {
		c.cleanTo, c.unsynced.unknown = 0, true
	}
	c.mu.Unlock()
	if !foreign {
		return nil
	}
	rec.stamp = newStamp()
	return c.store(ctx, unnoticed(&c.req), rec, receipts...)
}

// keep holds the lock until it is idle or wanted, and then releases it and its reference to the inode.
func (in *inode) keep() {
	defer in.put()
	for left := idleTime; left > 0; {
		select {
		case <-time.After(left):
			in.mu.Lock()
			left = idleTime - time.Since(in.lastUse)
			in.mu.Unlock()
		case <-in.contended:
			left = 0
		case <-in.s.closing:
			left = 0
		}
	}
	in.mu.Lock()
	in.yielding = true
	in.mu.Unlock()
	var buffered sync.WaitGroup
	in.s.watchers.Tell(xlator.Event{Kind: xlator.RecallWrite, GFID: in.gfid, Before: &buffered})
	buffered.Wait()

	in.gate.Acquire(context.Background(), exclusive)
	defer in.gate.Release(exclusive)
	in.endDeferring()
	in.flush()
	in.mu.Lock()
	in.locked, in.yielding, in.loaded = false, false, false
	in.mu.Unlock()
	in.sendLock(context.Background(), fop.LockUnlock)
	select {
	case <-in.contended: // every brick has sent a notice
	default:
	}
}
