package shard

import (
	"context"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
)

// The format cannot tell a lost shard from a hole. So the volume counts the occasions on which a set may have lost
// files without a trace, and each file has the count from when it last had no shards. In a file with a lower count, a
// missing shard is an error until root accepts that it reads as zeros.

// isSuspect reports whether a file may have lost shards.
func (s *sharder) isSuspect(rec record) bool {
	return rec.accepted < s.losses && rec.size > rec.blockSize
}

// onShardOf is onShard for a file with the record rec, and fails with EIO if the shard may have been lost. A write does
// not create such a shard, since the rest of it would then pass for a hole.
func (in *inode) onShardOf(ctx context.Context, q *fop.Req, rec record, n int64, how access,
	do func(*handle) error) error {
	if !in.s.isSuspect(rec) || n >= rec.shardsUpTo(rec.size) {
		return in.onShard(ctx, q, n, how, do)
	}
	if how == creating {
		how = writing
	}
	done := false
	err := in.onShard(ctx, q, n, how, func(h *handle) error {
		err := do(h)
		done = err == nil
		return err
	})
	if err != nil || done {
		return err
	}
	in.s.complain("a part of a sharded file is missing, and may have been lost with a set of bricks; restore the file "+
		"from a backup, or accept zeros there with: setfattr -n "+fop.AcceptLossXattr+" FILE", "gfid", in.gfid,
		"offset", n*rec.blockSize)
	return syscall.EIO
}

// acceptLoss turns the missing shards of g into holes. It does nothing for an inode that is not suspect.
func (s *sharder) acceptLoss(ctx context.Context, q *fop.Req, g fop.GFID) error {
	if q.Caller != nil && q.Caller.UID != 0 {
		return syscall.EPERM
	}
	r, err := s.Child.Stat(ctx, &fop.StatReq{Req: *q, GFID: g})
	if err != nil {
		return err
	} else if rec, ok := parseRecord(r.Iatt.Sharding); !ok || !s.isSuspect(rec) {
		return nil
	}
	in := s.get(g)
	defer in.put()
	c, err := in.begin(ctx, q, anywhere)
	if err != nil {
		return err
	}
	defer c.finish()
	c.committing.Acquire(context.Background(), 1)
	defer c.committing.Release(1)
	next := c.was
	next.accepted = max(next.accepted, s.losses)
	return c.store(ctx, unnoticed(&c.req), next)
}
