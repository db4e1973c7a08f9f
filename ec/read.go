package ec

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/ec/code"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

const (
	// MaxIO is the most that should be read or written at once, so that a fragment's share fits into one message.
	MaxIO = 8 << 20
	// patience is how much longer than the fastest brick another may take before a spare one is asked too.
	patience = 200 * time.Millisecond
)

// A Codec is a code with the buffers for using it. It is safe for concurrent use.
type Codec struct {
	*code.Code
	buffers xlator.Pool
}

// NewCodec is code.New for a Codec.
func NewCodec(bricks, redundancy int) (*Codec, error) {
	c, err := code.New(bricks, redundancy)
	if err != nil {
		return nil, err
	}
	return &Codec{Code: c}, nil
}

// Preference remembers which bricks were slow, stale or failing when a file was last read, so that they are asked last.
// The zero value is ready, and it is safe for concurrent use.
type Preference struct{ avoid atomic.Uint32 }

// A Reader reads one file.
type Reader struct {
	*Codec
	*Preference
	GFID fop.GFID // spreads files over the bricks
	From set
	// Version is the one to read. If it is nil, K bricks must agree on their newest. No later version can have been
	// acknowledged then, because any two sets of K bricks overlap.
	Version *fop.Version
	Ahead   bool // fop.ReadvReq.Ahead
	// Choose, if it is set, may replace the usual brick by another in among. end gets the result of the read there.
	Choose func(usual int, among set) (i int, end func(*fop.ReadvReply, error))
	// Readv adds a header to q and sends it to brick i.
	Readv func(ctx context.Context, i int, q *fop.ReadvReq) (*fop.ReadvReply, error)
}

// A Shortfall is the error of a read for which too few bricks had the same version.
type Shortfall struct {
	Errs []error // by brick
}

func (*Shortfall) Error() string { return "too few bricks have matching fragments" }
func (*Shortfall) Unwrap() error { return syscall.EIO }

// Read fills buf, of at most MaxIO bytes, from an offset that is not negative. Its only error is a *Shortfall.
func (r *Reader) Read(ctx context.Context, buf []byte, off int64) (*fop.ReadvReply, error) {
	off = min(off, r.MaxSize())
	start, end := r.Down(off), off+min(int64(len(buf)), r.MaxSize()-off)
	g := &gathering{Reader: r, off: r.Length(start), length: r.Length(end - start), want: r.Data}
	defer g.free()
	agreeing := g.run(ctx)
	if agreeing.Len() < r.Data {
		err := &Shortfall{g.errs[:r.Bricks]}
		if r.Version == nil || !slices.ContainsFunc(err.Errs, fop.IsRotten) {
			return nil, err
		}
		return xlator.ReadHalves(buf, off, fop.ChecksumBlock*int64(r.Data), err,
			func(buf []byte, off int64) (*fop.ReadvReply, error) { return r.Read(ctx, buf, off) })
	}
	reply := &fop.ReadvReply{Iatt: g.replies[agreeing.Lowest()].Iatt}
	end = min(end, int64(reply.Iatt.Size))
	for i := range agreeing.Each {
		reply.Waited = max(reply.Waited, g.replies[i].Waited)
		if a := &g.replies[i].Iatt; a.Ctime != reply.Iatt.Ctime || a.Nlink != reply.Iatt.Nlink {
			reply.Iatt = fop.Iatt{} // one of them has stale attributes
		}
	}
	if end <= off {
		return reply, nil
	}
	reply.N = int(end - off)
	if start == off && r.Up(end) == end {
		r.Decode(buf[:reply.N], &g.fragments, agreeing)
		return reply, nil
	}
	stripes := r.buffers.Get(int(r.Up(end) - start))
	defer stripes.Free()
	r.Decode(stripes.B, &g.fragments, agreeing)
	copy(buf[:reply.N], stripes.B[off-start:])
	return reply, nil
}

// A gathering collects the same range of some fragments. Each brick's elements belong to its goroutine until that ends.
type gathering struct {
	*Reader
	off, length int64
	want        int // how many fragments to collect: K, or one more to check them
	held        []*xlator.Buf
	fragments   code.Fragments
	replies     [quorum.MaxBricks]*fop.ReadvReply
	errs        [quorum.MaxBricks]error
}

func (g *gathering) free() {
	for _, b := range g.held {
		b.Free()
	}
}

// run asks want bricks, and one more for each that fails, disagrees or lags. It returns the largest group that agrees.
func (g *gathering) run(ctx context.Context) (agreeing set) {
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var asked, waiting, late, answered set
	var lag <-chan time.Time
	done, began := make(chan int, g.Bricks), time.Now()
	for agreeing.Len() < g.want {
		for agreeing.Len()+(waiting&^late).Len() < g.want && asked != g.From && ctx.Err() == nil {
			i, end := g.pick(g.From &^ asked)
			buf := g.buffers.Get(int(g.length))
			asked, waiting = asked|quorum.Of(i), waiting|quorum.Of(i)
			g.held, g.fragments[i] = append(g.held, buf), buf.B
			wg.Go(func() {
				g.replies[i], g.errs[i] = g.ask(ctx, i)
				end(g.replies[i], g.errs[i])
				done <- i
			})
		}
		if waiting == 0 {
			return agreeing
		}
		select {
		case <-lag:
			late, lag = waiting, time.After(patience+time.Since(began))
		case i := <-done:
			if waiting &^= quorum.Of(i); g.errs[i] == nil {
				answered |= quorum.Of(i)
			}
			agreeing = answered.LargestSide(func(i, k int) bool { return g.versionOf(i) == g.versionOf(k) })
			if lag == nil {
				lag = time.After(patience + 2*time.Since(began))
			}
		}
	}
	g.avoid.Store(uint32((set(g.avoid.Load()) | asked) &^ agreeing))
	return agreeing
}

func (g *gathering) versionOf(i int) fop.Version {
	return fop.Version{Number: g.replies[i].Version, Size: int64(g.replies[i].Iatt.Size)}
}

// pick returns the next brick to ask. All clients usually read a file from the same ones, which spares the others' page
// caches.
func (r *Reader) pick(among set) (i int, end func(*fop.ReadvReply, error)) {
	if better := among &^ set(r.avoid.Load()); better != 0 {
		among = better
	}
	if r.Choose != nil {
		return r.Choose(r.first(r.GFID, among), among)
	}
	return r.first(r.GFID, among), func(*fop.ReadvReply, error) {}
}

func (c *Codec) first(g fop.GFID, among set) int {
	return cmp.Or(among&^quorum.All(int(g[15])%c.Bricks), among).Lowest()
}

// Enough returns the K bricks from which a file is normally read, or all of among if they are fewer.
func (c *Codec) Enough(g fop.GFID, among set) (chosen set) {
	for chosen != among && chosen.Len() < c.Data {
		chosen |= quorum.Of(c.first(g, among&^chosen))
	}
	return chosen
}

func (g *gathering) ask(ctx context.Context, i int) (*fop.ReadvReply, error) {
	a, err := g.Readv(ctx, i, &fop.ReadvReq{Off: g.off, Buf: g.fragments[i], Version: g.Version, Ahead: g.Ahead})
	if err != nil {
		return nil, err
	}
	if a.Iatt.Size > uint64(g.MaxSize()) || int64(a.N) < min(g.length, g.Length(int64(a.Iatt.Size))-g.off) {
		return nil, syscall.EIO
	}
	return a, nil
}

// Whole decodes a small file from the fragments that came with lookups or opens. replies is indexed by brick, may
// contain nils, and must include fop.FragmentVersionXattr. The content is nil unless K bricks have sent one version,
// and any further fragments of it fit.
func (c *Codec) Whole(replies []*fop.LookupReply) (content []byte, agreeing set) {
	var fragments code.Fragments
	var versions [quorum.MaxBricks]fop.Version
	var complete set
	for i, a := range replies {
		if a != nil && a.HasContent && a.Iatt.Size <= MaxIO && int64(len(a.Content)) == c.Length(int64(a.Iatt.Size)) {
			fragments[i], complete = a.Content, complete|quorum.Of(i)
			versions[i] = fop.Version{Number: fop.PairOf(a.Xattrs, fop.FragmentVersionXattr).Data,
				Size: int64(a.Iatt.Size)}
		}
	}
	agreeing = complete.LargestSide(func(i, k int) bool { return versions[i] == versions[k] })
	if agreeing.Len() < c.Data || !c.Consistent(&fragments, agreeing) {
		return nil, 0
	}
	v := versions[agreeing.Lowest()]
	content = make([]byte, c.Up(v.Size))
	c.Decode(content, &fragments, agreeing)
	return content[:v.Size], agreeing
}

// Seek finds the next data or hole in a file of the given size. seek asks K or more bricks that have its current
// version, and reports the size for a brick that finds nothing. One brick is not enough: data can encode to a fragment
// of zeros, which some filesystems store as a hole.
func Seek(off, size int64, whence int, seek func(off int64) (first, last int64, err error)) (int64, error) {
	for {
		first, last, err := seek(off)
		switch {
		case err != nil:
			return 0, err
		case off >= size, whence == unix.SEEK_DATA && first >= size:
			return 0, syscall.ENXIO
		case whence == unix.SEEK_DATA:
			return first, nil
		case first == last || last >= size || last <= off:
			return min(last, size), nil
		}
		off = last
	}
}
