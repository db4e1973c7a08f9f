package shard

import (
	"bytes"
	"context"
	"sync/atomic"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A copy between two sharded files is a copy between each pair of their shards. A new shard is created beside its
// original, so that the bricks can do that. For the destination it is a write like any other, and ends with a commit.

// relayPiece is how many bytes pass through the client at a time, for a shard that the bricks cannot copy.
const relayPiece = 1 << 20

// A copying is one CopyFileRange.
type copying struct {
	*change
	from, to *file
	source   record
	span     fop.Span // of the destination
	ahead    int64    // by how many shards the source is ahead of the destination

	shared atomic.Int64 // bytes
	copied atomic.Bool  // some bytes take space of their own
	holes  atomic.Bool  // a shard of the source was missing or short
}

// CopyFileRange copies up to fanOut shards. The error is EXDEV unless the shards of the two ranges line up.
func (f *file) CopyFileRange(ctx context.Context, q *fop.CopyRangeReq, dst xlator.File) (*fop.CopyRangeReply, error) {
	to, ok := dst.(*file)
	switch {
	case !ok || to.in == f.in || !f.in.s.copies || q.Len <= 0:
		return nil, syscall.EXDEV
	case f.flags&syscall.O_ACCMODE == syscall.O_WRONLY || to.flags&syscall.O_ACCMODE == syscall.O_RDONLY:
		return nil, syscall.EBADF
	case q.Off < 0:
		return nil, syscall.EINVAL
	}
	if err := f.checkLocks(ctx); err != nil {
		return nil, err
	}
	source, _, err := f.current(ctx, &q.Req)
	if err != nil {
		return nil, err
	}
	length := min(q.Len, source.size-q.Off)
	if length <= 0 {
		return &fop.CopyRangeReply{}, nil
	} else if err := checkRange(q.DstOff, length); err != nil {
		return nil, err
	}
	f.in.observe(source.stamp)
	c := &copying{from: f, to: to, source: source, span: fop.Span{Off: q.DstOff, End: q.DstOff + length},
		ahead: (q.Off - q.DstOff) / source.blockSize}
	if c.change, err = to.begin(ctx, &q.Req, c.span.End); err != nil {
		return nil, err
	}
	if c.was.blockSize != source.blockSize || (q.Off-q.DstOff)%source.blockSize != 0 {
		c.finish()
		return nil, syscall.EXDEV
	}
	post, err := c.run(ctx)
	if c.finish(); err == nil && to.flags&syscall.O_DSYNC != 0 {
		_, err = to.Fsync(ctx, &fop.FsyncReq{Req: q.Req, Datasync: to.flags&syscall.O_SYNC != syscall.O_SYNC})
	}
	if err != nil {
		return nil, err
	}
	r := &fop.CopyRangeReply{N: c.span.End - c.span.Off, Pre: c.pre, Post: post}
	if !c.copied.Load() { // or the caller would go on with large steps, in which such a set writes the holes out
		r.Shared = c.shared.Load()
	}
	return r, nil
}

// run copies the shards, and commits. It shortens c.span to what it copies.
func (c *copying) run(ctx context.Context) (fop.Iatt, error) {
	next, most := c.was, int64(fanOut)
	if next.size < next.blockSize { // nobody would purge what a crash leaves beyond the end of such a file
		most = 1
	}
	first := c.span.Off / next.blockSize
	end := min(first+most, next.shardsUpTo(c.span.End))
	c.span.End = min(c.span.End, end*next.blockSize)
	next.size = max(next.size, c.span.End)
	if err := c.trim(ctx, c.span.End); err != nil {
		return fop.Iatt{}, err
	}
	err := each(numbers(first, end), func(n int64) error { return c.copyShard(ctx, n) })
	if err == nil && c.holes.Load() {
		err = c.checkHoles(ctx)
	}
	if err != nil {
		return fop.Iatt{}, c.abort(ctx, err)
	}
	return c.commit(ctx, next)
}

// checkHoles returns EXDEV if the source may have been truncated meanwhile. The zeros were then never part of it.
func (c *copying) checkHoles(ctx context.Context) error {
	now, _, err := c.from.current(ctx, new(internal(&c.req)))
	if err == nil && now.stamp != c.source.stamp {
		return syscall.EXDEV
	}
	return err
}

// copyShard fills the part of c.span that is in shard n of the destination.
func (c *copying) copyShard(ctx context.Context, n int64) (err error) {
	rest := c.was.within(n, c.span)
	fill := func(original xlator.File, g fop.GFID) error {
		if err := c.place(ctx, n, g); err != nil {
			return err
		}
		return c.edit(ctx, c.to.Child, n, creating, func(shard xlator.File, _ fop.GFID, h fop.Req) (*fop.Iatt, error) {
			return c.onBricks(ctx, original, shard, h, &rest)
		})
	}
	if k := n + c.ahead; k == 0 {
		err = fill(c.from.Child, c.from.in.gfid)
	} else {
		err = c.from.in.onShardOf(ctx, new(internal(&c.req)), c.source, k, reading,
			func(h *handle) error { return fill(h.File, h.gfid) })
	}
	switch {
	case fop.Errno(err) == syscall.EXDEV:
		return c.relay(ctx, n, rest)
	case err != nil || rest.Off == rest.End:
		return err
	}
	c.holes.Store(true)
	return c.punch(ctx, n, rest)
}

// place creates shard n beside its original, unless it exists or may have been lost.
func (c *copying) place(ctx context.Context, n int64, original fop.GFID) error {
	if n == 0 {
		return nil
	}
	c.mu.Lock()
	drops := c.handles.drops
	c.mu.Unlock()
	if n < c.was.shardsUpTo(c.was.size) { // trim has removed the others
		if a, err := c.s.lookupShard(ctx, &c.req, c.gfid, n); err != nil || a != nil || c.s.isSuspect(c.was) {
			return err
		}
	}
	h, err := c.createShard(ctx, &c.req, n, original)
	if err == nil {
		c.release(c.adopt(n, h, drops))
	} else if fop.Errno(err) != syscall.EEXIST {
		return err
	}
	return nil
}

// onBricks copies from one shard to another until the original ends, and takes what it has copied off rest. It returns
// the shard's new attributes.
func (c *copying) onBricks(ctx context.Context, original, shard xlator.File, h fop.Req, rest *fop.Span) (*fop.Iatt,
	error) {
	post := &fop.Iatt{}
	for h.Delegate = false; rest.Off < rest.End; { // it would apply to both files
		r, err := original.CopyFileRange(ctx,
			&fop.CopyRangeReq{Req: h, Off: rest.Off, DstOff: rest.Off, Len: rest.End - rest.Off}, shard)
		if fop.IsGone(err) || fop.Errno(err) == syscall.EBADFD { // reads and writes find out which of the two it is
			return nil, syscall.EXDEV
		} else if err != nil || r.N == 0 {
			return post, err
		}
		rest.Off, post = rest.Off+r.N, &r.Post
		c.shared.Add(r.Shared)
		c.copied.CompareAndSwap(false, r.Shared == 0)
	}
	return post, nil
}

// relay copies a part of shard n by reading and writing. Zeros beyond the end of the file stay holes.
func (c *copying) relay(ctx context.Context, n int64, s fop.Span) error {
	buf, start := make([]byte, min(relayPiece, s.End-s.Off)), n*c.was.blockSize
	for ; s.Off < s.End; s.Off += relayPiece {
		data := buf[:min(relayPiece, s.End-s.Off)]
		_, holes, err := c.from.read(ctx,
			&fop.ReadvReq{Req: fop.Req{Caller: c.req.Caller}, Off: start + c.ahead*c.was.blockSize + s.Off, Buf: data},
			c.source, nil)
		if c.holes.CompareAndSwap(false, holes); err != nil {
			return err
		} else if start+s.Off >= c.was.size && bytes.Count(data, []byte{0}) == len(data) {
			continue
		}
		if err := c.writeShard(ctx, c.to.Child, shardWrite{n, []fop.Piece{{Off: s.Off, Data: data}}}); err != nil {
			return err
		}
	}
	return nil
}

// punch makes a part of shard n a hole.
func (c *copying) punch(ctx context.Context, n int64, s fop.Span) error {
	if n*c.was.blockSize+s.Off >= c.was.size {
		return nil
	}
	err := c.edit(ctx, c.to.Child, n, writing, func(shard xlator.File, _ fop.GFID, h fop.Req) (*fop.Iatt, error) {
		return postOf(shard.Fallocate(ctx, &fop.FallocateReq{Req: h, Off: s.Off, Len: s.End - s.Off,
			Mode: unix.FALLOC_FL_PUNCH_HOLE | unix.FALLOC_FL_KEEP_SIZE}))
	})
	if fop.Errno(err) == syscall.EOPNOTSUPP {
		return c.relay(ctx, n, s)
	}
	return err
}
