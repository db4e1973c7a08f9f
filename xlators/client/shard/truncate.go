package shard

import (
	"context"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// Truncate implements xlator.Xlator. For a sharded file the commit alone decides, so it is atomic.
func (s *sharder) Truncate(ctx context.Context, q *fop.TruncateReq) (*fop.InodeReply, error) {
	if s.find(q.GFID) == nil {
		r, err := s.Child.Stat(ctx, &fop.StatReq{Req: q.Req, GFID: q.GFID})
		if err != nil {
			return nil, err
		} else if r.Iatt.Sharding == "" {
			return s.Child.Truncate(ctx, q)
		}
	}
	size := int64(q.Size)
	if err := checkRange(size, 0); err != nil {
		return nil, err
	}
	// Our own requests name no user, so this is where the bricks check that the caller may write.
	base, err := s.Child.Open(ctx, &fop.OpenReq{Req: q.Req, GFID: q.GFID, Flags: syscall.O_WRONLY})
	if err != nil {
		return nil, err
	}
	defer base.File.Close()
	in := s.get(q.GFID)
	defer in.put()
	c, err := in.begin(ctx, &q.Req, anywhere)
	if err != nil {
		return nil, err
	}
	defer c.finish()
	if size < c.was.size {
		err = c.shrink(ctx, size)
	} else {
		err = c.trim(ctx, size)
	}
	if err != nil {
		return nil, err
	}
	next := c.was
	next.size = size
	post, err := c.commit(ctx, next)
	return &fop.InodeReply{Pre: c.pre, Post: post}, err
}

// shrink commits a smaller size, and then frees what lies beyond it.
func (c *change) shrink(ctx context.Context, size int64) error {
	next := c.was
	next.size, next.stamp = size, newStamp()
	shards, err := c.s.existing(ctx, &c.req, c.gfid, size/next.blockSize, next.shardsUpTo(c.was.size))
	if err != nil {
		return err
	}
	spread := len(shards) > 0 && shards[len(shards)-1] > 0
	if spread { // if we crash, a server frees the rest
		if err := c.s.enqueue(ctx, &c.req, c.gfid, record{blockSize: next.blockSize}); err != nil && !fop.IsFull(err) {
			return err
		}
	}
	if _, err := c.commit(ctx, next); err != nil {
		return err
	}
	if c.was = next; spread { // a power failure must not bring back the old size without its data
		err = c.s.syncInode(ctx, &c.req, c.gfid)
	}
	if err == nil {
		err = c.cut(ctx, shards)
	}
	if err != nil {
		return c.failed(err)
	}
	return nil
}

// trim removes any stray data between the end of the file and the offset end. Unless that range is empty, the change
// must be running alone.
func (c *change) trim(ctx context.Context, end int64) error {
	c.mu.Lock()
	start := max(c.cleanTo, c.was.size)
	c.mu.Unlock()
	if end <= start {
		return nil
	}
	to := c.was.shardsUpTo(end)
	shards, err := c.s.existing(ctx, &c.req, c.gfid, start/c.was.blockSize, to)
	if err == nil {
		err = c.cut(ctx, shards)
	}
	if err == nil {
		c.mu.Lock()
		c.cleanTo = to * c.was.blockSize
		c.mu.Unlock()
	}
	return err
}

// cut removes from these shards whatever lies beyond the end of the file.
func (c *change) cut(ctx context.Context, shards []int64) error {
	err := each(shards, func(n int64) error {
		keep := c.was.size - n*c.was.blockSize
		if n > 0 && keep <= 0 {
			return c.remove(ctx, n)
		}
		// Even a shard that looks short enough is truncated, since an interrupted write may have reached one replica.
		return c.edit(ctx, nil, n, writing, func(_ xlator.File, g fop.GFID, h fop.Req) (*fop.Iatt, error) {
			return postOf(c.s.Child.Truncate(ctx, &fop.TruncateReq{Req: h, GFID: g, Size: uint64(keep)}))
		})
	})
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.was.size <= c.was.blockSize {
		c.record.blocks = c.handles.baseBlocks
	}
	return err
}

// remove deletes shard n.
func (c *change) remove(ctx context.Context, n int64) error {
	defer c.namesChanged()
	defer c.dropHandles()
	if err := c.req.Guards.Err(); err != nil {
		return err
	}
	r, err := c.s.Child.Unlink(ctx, &fop.UnlinkReq{Req: internal(&c.req), Parent: fop.ShardDir,
		Name: shardName(c.gfid, n)})
	if err != nil {
		return unlessGone(err)
	}
	c.s.forget(r.Iatt.GFID)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.addBlocks(-blocksOf(&r.Iatt))
	return nil
}
