package migrate

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/dht/migration"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

const (
	seekData, seekHole = 3, 4
	// copyPiece is the size of one read and write, and copiers is how many of them are in flight.
	copyPiece, copiers = 1 << 20, 4
	// aheadTries is how often the copy starts over if the bricks lose track of the writes.
	aheadTries = 3
	// littleLeft is the number of bytes up to which a round of catching up is the last one.
	littleLeft = 4 << 20
	// vainRounds is how many rounds may make no progress before the writers are made to wait.
	vainRounds = 3
	// littleSpace is the number of free bytes below which a subvolume is about to be full.
	littleSpace = 64 << 20
	// leastWork is the cost of copying a small piece, expressed in bytes.
	leastWork = 64 << 10
)

// errUnknown means that the bricks cannot tell what has been written since the last round.
var errUnknown = errors.New("the changed regions are unknown")

// A stream copies the data of one file.
type stream struct {
	*job
	f        *migration.File
	src, dst xlator.File
	follows  bool   // everything has been copied once, and the bricks have tracked the writes since
	note     uint64 // the token of that tracking
	reserved bool   // the file was fully allocated when its size was last read
}

func (j *job) openStream(ctx context.Context, f *migration.File) (*stream, error) {
	c := &stream{job: j, f: f}
	src, err := c.openSource(ctx)
	if err != nil {
		return nil, err
	}
	dst, err := j.Vol.Subs[j.To].Open(ctx, &fop.OpenReq{Req: j.own, GFID: f.GFID, Flags: syscall.O_RDWR})
	if err != nil {
		src.Close()
		return nil, err
	}
	c.src, c.dst = src, dst.File
	return c, nil
}

func (c *stream) openSource(ctx context.Context) (xlator.File, error) {
	r, err := c.Vol.Subs[c.From].Open(ctx, &fop.OpenReq{Req: c.own, GFID: c.f.GFID, Flags: syscall.O_RDONLY})
	if err != nil {
		return nil, err
	}
	return r.File, nil
}

func (c *stream) close() {
	c.src.Close()
	c.dst.Close()
}

// copyAhead copies a file while applications use it, and then catches up with their writes until little is left.
func (c *stream) copyAhead(ctx context.Context) error {
	for range aheadTries {
		err := c.tryAhead(ctx)
		if c.follows = err == nil; !errors.Is(err, errUnknown) {
			return err
		}
		// A brick has restarted or reconnected, and does not have the file open yet.
		src, err := c.openSource(ctx)
		if err != nil {
			return err
		}
		c.src.Close()
		c.src = src
	}
	return nil // everything is copied once the file is frozen
}

// tryAhead is one attempt of copyAhead. After errUnknown the copy has to start over.
func (c *stream) tryAhead(ctx context.Context) error {
	if err := c.follow(ctx); err != nil {
		return err
	}
	size, err := c.sizeNow(ctx) // only now, or an append in between would be missed
	if err != nil {
		return err
	}
	if err := c.copyAll(ctx, size, c.restWhileSpace(ctx)); err != nil {
		return err
	}
	return c.catchUp(ctx)
}

// restWhileSpace throttles the copy unless the source is nearly full, when a writer may be waiting for the file to
// move.
func (c *stream) restWhileSpace(ctx context.Context) Rest {
	if c.rest == nil {
		return nil
	}
	return func(took time.Duration, bytes uint64) bool {
		stats := c.Vol.Space(ctx, &c.own)
		full := c.From < len(stats) && stats[c.From] != nil && subvols.Available(stats[c.From]) < littleSpace
		return !full && c.rest(took, bytes)
	}
}

// follow asks the bricks to track writes from now on.
func (c *stream) follow(ctx context.Context) error {
	r, err := c.Vol.Subs[c.From].TrackWrites(ctx, &fop.TrackReq{Req: c.own, GFID: c.f.GFID,
		Do: fop.StartTracking})
	if err != nil {
		return cmp.Or(ctx.Err(), errUnknown)
	}
	c.note = r.Token
	return nil
}

// changed returns what has changed since follow, or since fop.TakeWrites was asked last.
func (c *stream) changed(ctx context.Context, do fop.TrackAction) ([]fop.Span, error) {
	r, err := c.Vol.Subs[c.From].TrackWrites(ctx, &fop.TrackReq{Req: c.own, GFID: c.f.GFID, Do: do,
		Token: c.note})
	if err != nil {
		return nil, cmp.Or(ctx.Err(), errUnknown)
	}
	return r.Spans.All(), nil
}

// sizeNow returns the current size of a file that is not frozen.
func (c *stream) sizeNow(ctx context.Context) (int64, error) {
	r, err := c.Vol.Subs[c.From].Stat(ctx, &fop.StatReq{Req: c.own, GFID: c.f.GFID})
	if err != nil {
		return 0, err
	}
	return c.sizeOf(&r.Iatt), nil
}

// sizeOf returns the size in a, and remembers whether the file is fully allocated.
func (c *stream) sizeOf(a *fop.Iatt) int64 {
	c.reserved = a.Blocks*512 >= a.Size
	return int64(a.Size)
}

// catchUp copies, in rounds, what applications have written since the previous round.
func (c *stream) catchUp(ctx context.Context) error {
	least := int64(math.MaxInt64)
	for vain := 0; vain < vainRounds; {
		if err := c.sync(ctx); err != nil { // so that the last sync, for which applications wait, is short
			return err
		}
		spans, err := c.changed(ctx, fop.TakeWrites)
		if err != nil {
			return err
		}
		size, err := c.sizeNow(ctx)
		if err != nil {
			return err
		}
		work, err := c.copyChanged(ctx, spans, size)
		if err != nil || work <= littleLeft {
			return err
		}
		if work <= least/4*3 {
			least, vain = work, 0
		} else {
			vain++
		}
	}
	return nil
}

// copyAll copies all data, skipping holes. rest may be nil.
func (c *stream) copyAll(ctx context.Context, size int64, rest Rest) error {
	if err := c.resize(ctx, 0); err != nil { // an earlier try may have left data
		return err
	}
	data, err := c.dataIn(ctx, fop.Span{End: size})
	if err != nil {
		return err
	}
	if size > 0 && !slices.Equal(data, []fop.Span{{End: size}}) {
		if err := c.reserve(ctx, fop.Span{End: size}); err != nil {
			return err
		}
	}
	if err := c.copy(ctx, data, rest); err != nil {
		return err
	}
	return c.resize(ctx, size)
}

// reserve allocates s on the target if the source is fully allocated. Space reserved with fallocate looks like a hole,
// but the application relies on writing there without ENOSPC.
func (c *stream) reserve(ctx context.Context, s fop.Span) error {
	if !c.reserved {
		return nil
	}
	_, err := c.dst.Fallocate(ctx, &fop.FallocateReq{Req: c.f.On(c.To), Off: s.Off, Len: s.End - s.Off})
	if fop.Errno(err) == syscall.EOPNOTSUPP {
		return nil
	}
	return err
}

// copyRest finishes the copy of a frozen file.
func (c *stream) copyRest(ctx context.Context) error {
	size := c.sizeOf(&c.f.Iatt)
	if c.follows {
		if spans, err := c.changed(ctx, fop.PeekWrites); err == nil {
			_, err := c.copyChanged(ctx, spans, size)
			return err
		}
	}
	return c.copyAll(ctx, size, nil)
}

// copyChanged copies the given spans again, and returns the cost in bytes.
func (c *stream) copyChanged(ctx context.Context, spans []fop.Span, size int64) (work int64, err error) {
	// The file may have been truncated or extended.
	if err := c.resize(ctx, size); err != nil {
		return 0, err
	}
	var todo []fop.Span
	for _, s := range spans {
		s.End = min(s.End, size)
		if s.End-s.Off <= copyPiece { // holes in it are copied as zeros
			todo = append(todo, s)
			continue
		}
		data, err := c.dataIn(ctx, s)
		if err != nil {
			return 0, err
		}
		holes, err := c.punch(ctx, s, data)
		if err != nil {
			return 0, err
		}
		todo = append(todo, append(data, holes...)...)
	}
	for _, s := range todo {
		if s.Off < s.End {
			work += max(s.End-s.Off, leastWork)
		}
	}
	return work, c.copy(ctx, todo, nil)
}

func (c *stream) resize(ctx context.Context, size int64) error {
	_, err := c.Vol.Subs[c.To].Truncate(ctx, &fop.TruncateReq{Req: c.f.On(c.To), GFID: c.f.GFID,
		Size: uint64(size)})
	return err
}

// dataIn lists where the file has data within s.
func (c *stream) dataIn(ctx context.Context, s fop.Span) (data []fop.Span, err error) {
	for s.Off < s.End {
		from, err := c.src.Seek(ctx, &fop.SeekReq{Req: c.own, Off: s.Off, Whence: seekData})
		if fop.Errno(err) == syscall.ENXIO || err == nil && from.Off >= s.End {
			break // only a hole is left
		} else if err != nil {
			return nil, err
		}
		hole, err := c.src.Seek(ctx, &fop.SeekReq{Req: c.own, Off: from.Off, Whence: seekHole})
		if fop.Errno(err) == syscall.ENXIO {
			break // it has become shorter
		} else if err != nil {
			return nil, err
		}
		data = append(data, fop.Span{Off: from.Off, End: min(hole.Off, s.End)})
		s.Off = hole.Off
	}
	return data, nil
}

// punch punches holes into the copy where s has no data, keeping reserved space allocated. It returns the holes that
// have to be written as zeros because the filesystem cannot punch them.
func (c *stream) punch(ctx context.Context, s fop.Span, data []fop.Span) (zeros []fop.Span, err error) {
	for _, d := range append(slices.Clone(data), fop.Span{Off: s.End}) {
		hole := fop.Span{Off: s.Off, End: d.Off}
		s.Off = d.End
		if hole.Off >= hole.End {
			continue
		}
		_, err := c.dst.Fallocate(ctx, &fop.FallocateReq{Req: c.f.On(c.To), Off: hole.Off,
			Len: hole.End - hole.Off, Mode: unix.FALLOC_FL_PUNCH_HOLE | unix.FALLOC_FL_KEEP_SIZE})
		if fop.Errno(err) == syscall.EOPNOTSUPP {
			zeros = append(zeros, hole)
			continue
		}
		if err == nil {
			err = c.reserve(ctx, hole)
		}
		if err != nil {
			return nil, err
		}
	}
	return zeros, nil
}

// copy copies some spans, as far as the file goes. rest may be nil.
func (c *stream) copy(ctx context.Context, spans []fop.Span, rest Rest) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	longest := int64(0)
	for _, s := range spans {
		longest = max(longest, s.End-s.Off)
	}
	todo := &pieces{spans: slices.Clone(spans)}
	for _, a := range xlator.Each(copiers, func(int) (struct{}, error) {
		var buf []byte
		beside := false
		for s, ok := todo.next(); ok && ctx.Err() == nil; s, ok = todo.next() {
			if buf == nil {
				buf = make([]byte, min(copyPiece, longest))
			}
			begin := time.Now()
			err := c.copyOne(ctx, s, buf)
			if err == nil && beside { // or the target would write the piece during the rest
				err = c.sync(ctx)
			}
			if err != nil {
				stop()
				return struct{}{}, err
			}
			beside = rest != nil && rest(time.Since(begin), uint64(s.End-s.Off))
		}
		return struct{}{}, ctx.Err()
	}) {
		if a.Err != nil && !errors.Is(a.Err, context.Canceled) {
			return a.Err
		}
	}
	return ctx.Err()
}

// pieces divides what is to be copied among copiers.
type pieces struct {
	mu    sync.Mutex
	spans []fop.Span // guarded by mu; what no worker has taken yet
}

// next returns the next piece, false if there is none.
func (p *pieces) next() (fop.Span, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for len(p.spans) > 0 {
		s := &p.spans[0]
		piece := fop.Span{Off: s.Off, End: min(s.End, s.Off+copyPiece)}
		if piece.Off < piece.End {
			s.Off = piece.End
			return piece, true
		}
		p.spans = p.spans[1:]
	}
	return fop.Span{}, false
}

// copyOne copies one piece. buf has room for it.
func (c *stream) copyOne(ctx context.Context, s fop.Span, buf []byte) error {
	if err := c.f.CheckLocks(); err != nil { // the rest would be copied in vain
		return err
	}
	for off := s.Off; off < s.End; {
		r, err := c.src.Readv(ctx, &fop.ReadvReq{Req: c.own, Off: off, Buf: buf[:s.End-off]})
		if err != nil {
			return err
		}
		if r.N == 0 {
			return nil
		}
		for data := buf[:r.N]; len(data) > 0; {
			w, err := c.dst.Writev(ctx, &fop.WritevReq{Req: c.f.On(c.To), Off: off, Data: data})
			if err != nil {
				return err
			}
			if w.N == 0 {
				return syscall.EIO
			}
			data, off = data[w.N:], off+int64(w.N)
		}
	}
	return nil
}

// sync makes the copy durable.
func (c *stream) sync(ctx context.Context) error {
	_, err := c.dst.Fsync(ctx, &fop.FsyncReq{Req: c.f.AllQuorums(c.To)})
	return err
}
