package shard

import (
	"cmp"
	"context"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// An edit changes one shard with the header h, and returns the shard's new attributes.
type edit func(shard xlator.File, g fop.GFID, h fop.Req) (*fop.Iatt, error)

// edit applies do to shard n, and keeps track of the blocks that it has allocated or freed. base stands for shard 0.
func (c *change) edit(ctx context.Context, base xlator.File, n int64, how access, do edit) error {
	apply := func(shard xlator.File, g fop.GFID, h fop.Req, counted *int64) error {
		post, err := do(shard, g, h)
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.unsynced.add(n); err != nil || !post.Known() {
			return err
		}
		c.addBlocks(blocksOf(post) - *counted)
		if *counted = blocksOf(post); n == 0 && c.base.Known() {
			c.base.Size, c.base.Blocks = post.Size, post.Blocks
		}
		return nil
	}
	h := internal(&c.req)
	if n == 0 {
		h.Delegate = true
		return apply(base, c.gfid, h, &c.handles.baseBlocks)
	}
	return c.onShardOf(ctx, &c.req, c.was, n, how, func(s *handle) error {
		return apply(s.File, s.gfid, h, &s.blocks)
	})
}

// addBlocks adjusts the block count. A crash can leave it too low, so it never returns to 0 while the file may have
// other shards. mu is held.
func (in *inode) addBlocks(n int64) {
	if n != 0 {
		in.record.blocks = max(in.record.blocks+n, 1)
	}
}

// failed notes that a change may have left stray data, and returns err.
func (c *change) failed(err error) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.cleanTo = 0
	return err
}

// checkRange returns an error unless length bytes at off can be part of a file.
func checkRange(off, length int64) error {
	switch {
	case off < 0 || length < 0:
		return syscall.EINVAL
	case off > maxSize-length:
		return syscall.EFBIG
	}
	return nil
}

// begin is inode.begin for a change through the open file. It may wait for long, so the locks are checked afterwards.
func (f *file) begin(ctx context.Context, q *fop.Req, end int64) (*change, error) {
	c, err := f.in.begin(ctx, q, end)
	if err != nil {
		return nil, err
	}
	if err := cmp.Or(f.checkLocks(ctx), q.CheckWriter(c.pre.Writer)); err != nil {
		c.finish()
		return nil, err
	}
	return c, nil
}

// Writev writes as many pieces as keep their order, with one request for each shard.
// Appends are atomic, even across shards.
func (f *file) Writev(ctx context.Context, q *fop.WritevReq) (*fop.WritevReply, error) {
	if f.flags&syscall.O_ACCMODE == syscall.O_RDONLY {
		return nil, syscall.EBADF
	}
	pieces, end := append([]fop.Piece{{Off: q.Off, Data: q.Data}}, q.More...), int64(0)
	appends := f.flags&syscall.O_APPEND != 0 && q.Flags&fop.WriteInPlace == 0
	for _, p := range pieces {
		end = max(end, p.Off+int64(len(p.Data)))
	}
	if appends {
		end = anywhere
	}
	c, err := f.begin(ctx, &q.Req, end)
	if err != nil {
		return nil, err
	}
	if appends {
		pieces[0].Off = c.was.size
	}
	pieces = c.was.inOrder(pieces)
	post, err := c.write(ctx, f.Child, pieces)
	if c.finish(); err == nil && (f.flags|q.Flags)&syscall.O_DSYNC != 0 {
		_, err = f.Fsync(ctx, &fop.FsyncReq{Req: q.Req, Datasync: (f.flags|q.Flags)&syscall.O_SYNC != syscall.O_SYNC})
	}
	if err != nil {
		return nil, err
	}
	return &fop.WritevReply{N: len(q.Data), More: len(pieces) - 1, Pre: c.pre, Post: post}, nil
}

// inOrder returns the leading pieces of which none can survive a crash without those before it, although shards are
// written concurrently. Data beyond the end of the file appears only with the commit. So an overwrite may follow
// nothing but overwrites of its own shard.
func (r record) inOrder(pieces []fop.Piece) []fop.Piece {
	shard, alike := pieces[0].Off/r.blockSize, true
	for k, p := range pieces {
		end := p.Off + int64(len(p.Data))
		within := p.Off/r.blockSize == shard && (end-1)/r.blockSize == shard
		if k > 0 && p.Off < r.size && !(alike && within) {
			return pieces[:k]
		}
		alike = alike && within && end <= r.size
	}
	return pieces
}

// A shardWrite is the part of a write that goes to shard n.
type shardWrite struct {
	n      int64
	pieces []fop.Piece
}

func (c *change) write(ctx context.Context, base xlator.File, pieces []fop.Piece) (fop.Iatt, error) {
	var writes []shardWrite
	next, gapEnd := c.was, int64(0)
	for _, p := range pieces {
		if err := checkRange(p.Off, int64(len(p.Data))); err != nil {
			return fop.Iatt{}, err
		} else if len(p.Data) == 0 {
			continue
		}
		if p.Off > next.size {
			gapEnd = p.Off
		}
		next.size = max(next.size, p.Off+int64(len(p.Data)))
		for n, part := range next.split(p) {
			i := slices.IndexFunc(writes, func(w shardWrite) bool { return w.n == n })
			if i < 0 {
				i, writes = len(writes), append(writes, shardWrite{n: n})
			}
			writes[i].pieces = append(writes[i].pieces, part)
		}
	}
	if err := c.trim(ctx, gapEnd); err != nil {
		return fop.Iatt{}, err
	}
	if err := c.writeShards(ctx, base, writes); err != nil {
		return fop.Iatt{}, c.abort(ctx, err)
	}
	return c.commit(ctx, next)
}

// writeShards makes writes concurrently, except that one which overwrites waits for those before it. Write-behind
// merges a program's adjacent writes, so even the parts of one piece have an order.
func (c *change) writeShards(ctx context.Context, base xlator.File, writes []shardWrite) error {
	overwrites := func(w shardWrite) bool { return w.n*c.was.blockSize+w.pieces[0].Off < c.was.size }
	for ; len(writes) > 1 && overwrites(writes[1]); writes = writes[1:] {
		if err := c.writeShard(ctx, base, writes[0]); err != nil {
			return err
		}
	}
	return each(writes, func(w shardWrite) error { return c.writeShard(ctx, base, w) })
}

func (c *change) writeShard(ctx context.Context, base xlator.File, w shardWrite) error {
	return c.edit(ctx, base, w.n, creating, func(shard xlator.File, _ fop.GFID, h fop.Req) (*fop.Iatt, error) {
		r, err := xlator.WriteAll(ctx, shard, &fop.WritevReq{Req: h, Off: w.pieces[0].Off, Data: w.pieces[0].Data,
			More: w.pieces[1:], Flags: fop.WriteInPlace})
		if err != nil {
			return nil, err
		}
		return &r.Post, nil
	})
}

// abort ends a change that has failed with err, perhaps after changing some shards. The file keeps its size, but gets a
// new mtime if possible, so that other clients drop what they have cached.
func (c *change) abort(ctx context.Context, err error) error {
	c.req.Append = nil
	c.commit(ctx, c.was)
	return c.failed(&fop.HalfDone{Why: err})
}

// Fallocate implements xlator.File. It cannot preallocate whole shards beyond the end of the file, because they would
// count as stray data.
func (f *file) Fallocate(ctx context.Context, q *fop.FallocateReq) (*fop.InodeReply, error) {
	const punch = unix.FALLOC_FL_PUNCH_HOLE | unix.FALLOC_FL_KEEP_SIZE
	switch err := checkRange(q.Off, q.Len); {
	case f.flags&syscall.O_ACCMODE == syscall.O_RDONLY:
		return nil, syscall.EBADF
	case q.Mode != punch && q.Mode&^(unix.FALLOC_FL_KEEP_SIZE|unix.FALLOC_FL_ZERO_RANGE) != 0:
		return nil, syscall.EOPNOTSUPP
	case q.Len == 0:
		return nil, syscall.EINVAL
	case err != nil:
		return nil, err
	}
	span := fop.Span{Off: q.Off, End: q.Off + q.Len}
	c, err := f.begin(ctx, &q.Req, span.End)
	if err != nil {
		return nil, err
	}
	defer c.finish()
	r := &fop.InodeReply{Pre: c.pre}
	apply := func(shards []int64, how access, next record) error {
		err := each(shards, func(n int64) error {
			return c.edit(ctx, f.Child, n, how, func(shard xlator.File, _ fop.GFID, h fop.Req) (*fop.Iatt, error) {
				s := next.within(n, span)
				return postOf(shard.Fallocate(ctx, &fop.FallocateReq{Req: h, Mode: modeOfShard(q.Mode, n), Off: s.Off,
					Len: s.End - s.Off}))
			})
		})
		if err != nil {
			return c.abort(ctx, err)
		}
		r.Post, err = c.commit(ctx, next)
		c.was = next
		return err
	}
	from, to, inFile := span.Off/c.was.blockSize, c.was.shardsUpTo(span.End), max(c.was.shardsUpTo(c.was.size), 1)
	grows := q.Mode&unix.FALLOC_FL_KEEP_SIZE == 0
	switch {
	case q.Mode == punch:
		shards, err := c.s.existing(ctx, &c.req, c.gfid, from, min(to, inFile))
		if err != nil {
			return nil, err
		}
		return r, apply(shards, writing, c.was)
	case grows:
		err = c.trim(ctx, span.End)
	case to > inFile:
		err = syscall.EOPNOTSUPP
	}
	// The size follows each batch, so that a full volume does not end up holding space that belongs to no file.
	for ; from < to && err == nil; from += fanOut {
		next, end := c.was, min(from+fanOut, to)
		if grows {
			next.size = max(next.size, min(span.End, end*next.blockSize))
		}
		if err = apply(numbers(from, end), creating, next); fop.IsFull(err) {
			c.trim(ctx, next.size)
		}
	}
	return r, err
}

// modeOfShard returns the mode of fallocate for shard n. The shard's own size has to cover what is allocated, for
// blocksOf to count it.
func modeOfShard(mode uint32, n int64) uint32 {
	if mode&unix.FALLOC_FL_PUNCH_HOLE == 0 && n > 0 {
		return mode &^ unix.FALLOC_FL_KEEP_SIZE
	}
	return mode
}

func postOf(r *fop.InodeReply, err error) (*fop.Iatt, error) {
	if err != nil {
		return nil, err
	}
	return &r.Post, nil
}
