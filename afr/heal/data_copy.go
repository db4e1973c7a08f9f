package heal

import (
	"bytes"
	"context"
	"crypto/sha256"
	"iter"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

const (
	// atOnce is how many windows are healed in parallel, and piecesAtOnce how many dirty regions.
	atOnce       = 4
	piecesAtOnce = 16
	// coarse blocks are compared first, and those that differ again in blocks of size grain.
	coarse = 64 << 10
	grain  = 4 << 10

	seekData  = 3
	seekHole  = 4
	punchHole = 2 | 1 // keep the size
)

// buffers hold a window each.
var buffers = sync.Pool{New: func() any { return new([window]byte) }}

// A part is a range in which some sinks differ from the source.
type part struct {
	off, n int64
	differ set
}

// copyRange heals a range, several windows in parallel, and drops the sinks that fail. It returns false, with all sinks
// dropped, if the source fails.
func (t *transfer) copyRange(ctx context.Context, l *lock, off, n int64) bool {
	var wg sync.WaitGroup
	room := make(chan struct{}, atOnce)
	if t.regions != nil {
		room = make(chan struct{}, piecesAtOnce)
	}
	var failed [quorum.MaxBricks]atomic.Pointer[error]
	var compared, written atomic.Int64
	to := t.to
	for w := range t.windows(off, n) {
		room <- struct{}{}
		wg.Go(func() {
			defer func() { <-room }()
			c := &copier{t: t, l: l, to: to, failed: &failed}
			c.window(ctx, w.Off, w.End-w.Off)
			compared.Add(c.compared)
			written.Add(c.written)
		})
	}
	wg.Wait()
	t.j.out.BytesCompared += compared.Load()
	t.j.out.BytesWritten += written.Load()
	for i := range failed {
		if e := failed[i].Load(); e != nil {
			t.lose(i, "copying data", *e)
		}
	}
	return failed[t.from].Load() == nil
}

// windows yields what is to be healed in a range, by windows.
func (t *transfer) windows(off, n int64) iter.Seq[fop.Span] {
	return func(yield func(fop.Span) bool) {
		for w := off; w < off+n; w += window {
			one := fop.Span{Off: w, End: min(w+window, off+n)}
			if t.regions == nil {
				if !yield(one) {
					return
				}
				continue
			}
			for s := range t.regions.Within(one) {
				if !yield(s) {
					return
				}
			}
		}
	}
}

// A copier heals windows of a range.
type copier struct {
	t                 *transfer
	l                 *lock
	to                set
	failed            *[quorum.MaxBricks]atomic.Pointer[error]
	compared, written int64
}

// fail notes that child i cannot go on; nothing more is asked of it.
func (c *copier) fail(i int, err error) {
	c.failed[i].CompareAndSwap(nil, &err)
	if i == c.t.from {
		c.to = 0
	}
	c.to &^= quorum.Of(i)
}

// window heals one window. Beyond its original size a sink has only zeros, so no checksum is needed.
func (c *copier) window(ctx context.Context, off, n int64) {
	var fresh set
	for i := range c.to.Each {
		if c.t.old[i] <= off {
			fresh |= quorum.Of(i)
		}
	}
	c.compared += n
	parts := c.divide(ctx, c.to&^fresh, part{off: off, n: n}, coarse)
	if fresh != 0 {
		parts = []part{{off, n, fresh | union(parts)}}
	}
	for i := range (c.t.keeping & union(parts)).Each {
		if off > c.t.old[i] {
			continue
		}
		if err := c.t.j.keepEvidence(ctx, c.l, i, fop.Span{Off: off, End: off + n}); err != nil {
			c.fail(i, err)
		}
	}
	for _, p := range parts {
		c.copy(ctx, p)
	}
}

func union(ps []part) (s set) {
	for _, p := range ps {
		s |= p.differ
	}
	return s
}

// divide finds the parts of p that differ on sinks in to, down to the grain: first coarse
// blocks, then the fine ones in those that differ.
func (c *copier) divide(ctx context.Context, to set, p part, block int64) (out []part) {
	if to &= c.to; to == 0 {
		return nil
	}
	zero, coarse := c.t.blocks(ctx, c.l, to, p, block)
	if zero || block <= grain {
		return coarse
	}
	fine := xlator.Each(len(coarse), func(k int) ([]part, error) {
		one := *c
		return one.divide(ctx, coarse[k].differ, coarse[k], grain), nil
	})
	for _, r := range fine {
		for _, q := range r.Reply {
			out = join(out, q)
		}
	}
	return out
}

// join appends p, merging it with the last part if possible.
func join(ps []part, p part) []part {
	if k := len(ps) - 1; k >= 0 && ps[k].off+ps[k].n == p.off && ps[k].differ == p.differ {
		ps[k].n += p.n
		return ps
	}
	return append(ps, p)
}

// blocks returns the blocks of p whose checksums differ, and whether the source is all zeros in p.
func (t *transfer) blocks(ctx context.Context, l *lock, to set, p part, block int64) (zero bool, out []part) {
	got := on(to|quorum.Of(t.from), func(i int) (*fop.RchecksumReply, error) {
		return t.files[i].Rchecksum(ctx, &fop.RchecksumReq{Req: l.Req(i), Off: p.off, Len: p.n, Block: block})
	})
	src := got[t.from]
	for off := int64(0); off < p.n; off += block {
		q := part{off: p.off + off, n: min(block, p.n-off)}
		at := int(off / block * sha256.Size)
		for i := range to.Each {
			// Where reading fails, copying will say why.
			if src.Err != nil || got[i].Err != nil || got[i].Reply.N != src.Reply.N ||
				!sameSum(src.Reply.Blocks, got[i].Reply.Blocks, at) {
				q.differ |= quorum.Of(i)
			}
		}
		if q.differ != 0 {
			out = join(out, q)
		}
	}
	return src.Err == nil && src.Reply.Zero, out
}

// sameSum compares one checksum of two lists. It counts as equal if both lack it.
func sameSum(a, b []byte, at int) bool {
	end := at + sha256.Size
	if len(a) < end || len(b) < end {
		return len(a) < end && len(b) < end
	}
	return bytes.Equal(a[at:end], b[at:end])
}

// differing returns the sinks whose checksum of a range differs from the source's, and whether the source is all zeros
// there.
func (t *transfer) differing(ctx context.Context, l *lock, to set, off, n int64) (zero bool, differ set) {
	got := on(to|quorum.Of(t.from), func(i int) (*fop.RchecksumReply, error) {
		return t.files[i].Rchecksum(ctx, &fop.RchecksumReq{Req: l.Req(i), Off: off, Len: n})
	})
	src := got[t.from]
	if src.Err != nil {
		return false, to // reading will say why
	}
	for i := range to.Each {
		if got[i].Err != nil || got[i].Reply.N != src.Reply.N || got[i].Reply.SHA256 != src.Reply.SHA256 {
			differ |= quorum.Of(i)
		}
	}
	return src.Reply.Zero, differ
}

// copy writes a part to the sinks that differ, preserving holes. A part without a zero block has none.
func (c *copier) copy(ctx context.Context, p part) {
	if c.write(ctx, p.differ, p.off, p.n, true) {
		return
	}
	for off, end := p.off, p.off+p.n; off < end && c.to&p.differ != 0; {
		data, hole := c.extent(ctx, off, end)
		if data > off {
			c.punch(ctx, p.differ, off, data-off)
		}
		if hole > data {
			c.write(ctx, p.differ, data, hole-data, false)
		}
		off = hole
	}
}

// extent returns the source's first data extent between off and end. If seeking fails, everything counts as data.
func (c *copier) extent(ctx context.Context, off, end int64) (data, hole int64) {
	f := c.t.files[c.t.from]
	r, err := f.Seek(ctx, &fop.SeekReq{Req: c.l.Req(c.t.from), Off: off, Whence: seekData})
	switch {
	case fop.Errno(err) == syscall.ENXIO:
		return end, end
	case err != nil:
		return off, end
	case r.Off >= end:
		return end, end
	}
	data = max(r.Off, off)
	if r, err = f.Seek(ctx, &fop.SeekReq{Req: c.l.Req(c.t.from), Off: data, Whence: seekHole}); err != nil ||
		r.Off <= data {
		return data, end
	}
	return data, min(r.Off, end)
}

// punch makes a range a hole where a sink had something.
func (c *copier) punch(ctx context.Context, to set, off, n int64) {
	for i := range (to & c.to).Each {
		if c.t.old[i] <= off {
			continue
		}
		q := &fop.FallocateReq{Req: c.l.Req(i), Mode: punchHole, Off: off, Len: n}
		if _, err := c.t.files[i].Fallocate(ctx, q); fop.Errno(err) == syscall.EOPNOTSUPP {
			c.zero(ctx, i, off, n)
		} else if err != nil {
			c.fail(i, err)
		}
	}
}

// zero writes zeros where holes are not supported.
func (c *copier) zero(ctx context.Context, i int, off, n int64) {
	buf := make([]byte, min(n, window))
	for end := off + n; off < end; off += int64(len(buf)) {
		q := &fop.WritevReq{Req: c.l.Req(i), Off: off, Data: buf[:min(int64(len(buf)), end-off)]}
		if r, err := c.t.files[i].Writev(ctx, q); err != nil || r.N != len(q.Data) {
			c.fail(i, short(err))
			return
		}
	}
}

// write copies at most one window. If dense is set and a block is all zeros, it writes nothing and returns false.
func (c *copier) write(ctx context.Context, to set, off, n int64, dense bool) bool {
	if to&c.to == 0 {
		return true
	}
	done, err := c.relay(ctx, to, off, n, dense)
	if fop.IsRotten(err) {
		c.salvage(ctx, to, off, n)
	} else if err != nil {
		c.fail(c.t.from, err)
	}
	return done
}

// relay is write, but returns the source's error.
func (c *copier) relay(ctx context.Context, to set, off, n int64, dense bool) (bool, error) {
	buf := buffers.Get().(*[window]byte)
	defer buffers.Put(buf)
	r, err := c.t.files[c.t.from].Readv(ctx, &fop.ReadvReq{Req: c.l.Req(c.t.from), Off: off, Buf: buf[:n]})
	if err != nil {
		return true, err
	}
	data := buf[:r.N]
	switch {
	case len(data) == 0:
		return true, nil // the file has shrunk, and the sinks will follow
	case dense && sparse(data):
		return false, nil
	}
	to &= c.to
	got := on(to, func(i int) (*fop.WritevReply, error) {
		return c.t.files[i].Writev(ctx, &fop.WritevReq{Req: c.l.Req(i), Off: off, Data: data})
	})
	for i := range to.Each {
		if got[i].Err != nil || got[i].Reply.N != len(data) {
			c.fail(i, short(got[i].Err))
			continue
		}
		c.written += int64(len(data))
	}
	return true, nil
}

// sparse reports whether some block is all zeros.
func sparse(data []byte) bool {
	var zeros [grain]byte
	for b := range slices.Chunk(data, grain) {
		if bytes.Equal(b, zeros[:len(b)]) {
			return true
		}
	}
	return false
}

// short returns err, or ENOSPC for a short write without an error.
func short(err error) error {
	if err == nil {
		return syscall.ENOSPC
	}
	return err
}
