package dht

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

	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

const (
	seekData, seekHole = 3, 4
	// copyPiece is how much is read and written at once.
	copyPiece = 1 << 20
	// copiers is how many pieces of a file are copied at the same time. Programs may be waiting for that.
	copiers = 4
	// aheadTries is how often a file is copied ahead, if bricks lose count of what changes meanwhile.
	aheadTries = 3
	// littleLeft is how much a round of copying may have to do for it to be the last.
	littleLeft = 4 << 20
	// vainRounds is how many rounds may have as much to do as one before. Then programs change the file faster than it
	// can be copied, and have to wait.
	vainRounds = 3
	// littleRoom is below how many free bytes a subvolume is about to be full.
	littleRoom = 64 << 20
	// leastWork is what the copying of a small piece counts as: its messages take as long as so many bytes.
	leastWork = 64 << 10
)

// errUnknown: the bricks cannot tell what has changed in a file since it was copied.
var errUnknown = errors.New("the changed regions are unknown")

// fileCopy copies a migrating file's data.
type fileCopy struct {
	m        *migration
	src, dst xlator.File
	follows  bool   // all was copied, and the bricks note what changes since
	note     uint64 // what they answered to fop.StartTracking
	reserved bool   // the file had room for all of its size, when that was asked last
}

func (m *migration) openCopy(ctx context.Context) (*fileCopy, error) {
	c := &fileCopy{m: m}
	src, err := c.openSource(ctx)
	if err != nil {
		return nil, err
	}
	dst, err := m.d.vol.Subs[m.to].Open(ctx, &fop.OpenReq{Req: m.own, GFID: m.gfid, Flags: syscall.O_RDWR})
	if err != nil {
		src.Close()
		return nil, err
	}
	c.src, c.dst = src, dst.File
	return c, nil
}

func (c *fileCopy) openSource(ctx context.Context) (xlator.File, error) {
	r, err := c.m.d.vol.Subs[c.m.from].Open(ctx, &fop.OpenReq{Req: c.m.own, GFID: c.m.gfid, Flags: syscall.O_RDONLY})
	if err != nil {
		return nil, err
	}
	return r.File, nil
}

func (c *fileCopy) close() {
	c.src.Close()
	c.dst.Close()
}

// discard empties the new inode when the migration is called off because of why. Else a disk that the copy has filled
// would stay full. After other errors the inode may be the file, or out of reach; the next try empties it.
func (c *fileCopy) discard(ctx context.Context, why error) {
	if fop.IsFull(why) || errors.Is(why, errLocked) || ctx.Err() != nil {
		c.m.emptyNewInode(context.WithoutCancel(ctx))
	}
}

// copyAhead copies a file while programs go on. Then it copies what they have changed meanwhile, and so on, until
// little is left. For that little they will have to wait.
func (c *fileCopy) copyAhead(ctx context.Context) error {
	for range aheadTries {
		err := c.tryAhead(ctx)
		if c.follows = err == nil; !errors.Is(err, errUnknown) {
			return err
		}
		// A brick has begun anew, or has come, and does not have the file open yet.
		src, err := c.openSource(ctx)
		if err != nil {
			return err
		}
		c.src.Close()
		c.src = src
	}
	return nil // all is copied when programs wait
}

// tryAhead is one try of copyAhead. errUnknown: it was in vain.
func (c *fileCopy) tryAhead(ctx context.Context) error {
	if err := c.follow(ctx); err != nil {
		return err
	}
	size, err := c.sizeNow(ctx) // not before: what a program has appended since would be missed
	if err != nil {
		return err
	}
	if err := c.copyAll(ctx, size, c.restWhileRoom(ctx)); err != nil {
		return err
	}
	return c.catchUp(ctx)
}

// restWhileRoom is the mover's Rest, but for when the old subvolume is about to be full. Then a program that makes the
// file larger waits for this copy (outgrow.go).
func (c *fileCopy) restWhileRoom(ctx context.Context) Rest {
	m := c.m
	if m.rest == nil {
		return nil
	}
	return func(took time.Duration, bytes uint64) {
		stats := m.d.vol.Room(ctx, &m.own)
		if m.from >= len(stats) || stats[m.from] == nil || subvols.Available(stats[m.from]) >= littleRoom {
			m.rest(took, bytes)
		}
	}
}

// follow has the bricks note what changes from now on.
func (c *fileCopy) follow(ctx context.Context) error {
	r, err := c.m.d.vol.Subs[c.m.from].TrackWrites(ctx, &fop.TrackReq{Req: c.m.own, GFID: c.m.gfid,
		Do: fop.StartTracking})
	if err != nil {
		return cmp.Or(ctx.Err(), errUnknown)
	}
	c.note = r.Token
	return nil
}

// changed returns what has changed since follow, or since fop.TakeWrites was asked last.
func (c *fileCopy) changed(ctx context.Context, do fop.TrackAction) ([]fop.Span, error) {
	r, err := c.m.d.vol.Subs[c.m.from].TrackWrites(ctx, &fop.TrackReq{Req: c.m.own, GFID: c.m.gfid, Do: do,
		Token: c.note})
	if err != nil {
		return nil, cmp.Or(ctx.Err(), errUnknown)
	}
	return r.Spans.All(), nil
}

// sizeNow is the size of a file that programs change.
func (c *fileCopy) sizeNow(ctx context.Context) (int64, error) {
	r, err := c.m.d.vol.Subs[c.m.from].Stat(ctx, &fop.StatReq{Req: c.m.own, GFID: c.m.gfid})
	if err != nil {
		return 0, err
	}
	return c.sizeOf(&r.Iatt), nil
}

// sizeOf returns the size in the file's newest attributes, and notes whether the file has room for all of it.
func (c *fileCopy) sizeOf(a *fop.Iatt) int64 {
	c.reserved = a.Blocks*512 >= a.Size
	return int64(a.Size)
}

// catchUp copies in rounds what programs have changed since all was copied.
func (c *fileCopy) catchUp(ctx context.Context) error {
	least := int64(math.MaxInt64)
	for vain := 0; vain < vainRounds; {
		if err := c.sync(ctx); err != nil { // else programs would wait for the disk at the end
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

// copyAll copies all data, and leaves holes out. rest may be nil.
func (c *fileCopy) copyAll(ctx context.Context, size int64, rest Rest) error {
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

// reserve gives the new inode room for s, if the file has all its room. What a program has reserved by fallocate looks
// like a hole, and the program relies on writing there without ENOSPC.
func (c *fileCopy) reserve(ctx context.Context, s fop.Span) error {
	if !c.reserved {
		return nil
	}
	_, err := c.dst.Fallocate(ctx, &fop.FallocateReq{Req: c.m.on(c.m.to), Off: s.Off, Len: s.End - s.Off})
	if fop.Errno(err) == syscall.EOPNOTSUPP {
		return nil
	}
	return err
}

// copyRest copies what has changed since copyAhead, or everything. Nothing changes any more.
func (c *fileCopy) copyRest(ctx context.Context) error {
	size := c.sizeOf(&c.m.file)
	if c.follows {
		if spans, err := c.changed(ctx, fop.PeekWrites); err == nil {
			_, err := c.copyChanged(ctx, spans, size)
			return err
		}
	}
	return c.copyAll(ctx, size, nil)
}

// copyChanged copies what is within some spans of the file, which was copied before. It tells how much work that was,
// in bytes.
func (c *fileCopy) copyChanged(ctx context.Context, spans []fop.Span, size int64) (work int64, err error) {
	// First: where the file was cut off and has grown again, the copy must not keep what it had there.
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

func (c *fileCopy) resize(ctx context.Context, size int64) error {
	_, err := c.m.d.vol.Subs[c.m.to].Truncate(ctx, &fop.TruncateReq{Req: c.m.on(c.m.to), GFID: c.m.gfid,
		Size: uint64(size)})
	return err
}

// dataIn lists where the file has data within s.
func (c *fileCopy) dataIn(ctx context.Context, s fop.Span) (data []fop.Span, err error) {
	for s.Off < s.End {
		from, err := c.src.Seek(ctx, &fop.SeekReq{Req: c.m.own, Off: s.Off, Whence: seekData})
		if fop.Errno(err) == syscall.ENXIO || err == nil && from.Off >= s.End {
			break // only a hole is left
		} else if err != nil {
			return nil, err
		}
		hole, err := c.src.Seek(ctx, &fop.SeekReq{Req: c.m.own, Off: from.Off, Whence: seekHole})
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

// punch makes holes in the copy where s has no data. It returns those that have to be written as zeros, since the disk
// cannot make them. Room that the file has reserved there is reserved again.
func (c *fileCopy) punch(ctx context.Context, s fop.Span, data []fop.Span) (zeros []fop.Span, err error) {
	for _, d := range append(slices.Clone(data), fop.Span{Off: s.End}) {
		hole := fop.Span{Off: s.Off, End: d.Off}
		s.Off = d.End
		if hole.Off >= hole.End {
			continue
		}
		_, err := c.dst.Fallocate(ctx, &fop.FallocateReq{Req: c.m.on(c.m.to), Off: hole.Off,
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
func (c *fileCopy) copy(ctx context.Context, spans []fop.Span, rest Rest) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	longest := int64(0)
	for _, s := range spans {
		longest = max(longest, s.End-s.Off)
	}
	todo := &pieces{spans: slices.Clone(spans)}
	for _, a := range xlator.Each(copiers, func(int) (struct{}, error) {
		var buf []byte
		for s, ok := todo.next(); ok && ctx.Err() == nil; s, ok = todo.next() {
			if buf == nil {
				buf = make([]byte, min(copyPiece, longest))
			}
			begin := time.Now()
			if err := c.copyOne(ctx, s, buf); err != nil {
				stop()
				return struct{}{}, err
			}
			if rest != nil {
				rest(time.Since(begin), uint64(s.End-s.Off))
			}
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
func (c *fileCopy) copyOne(ctx context.Context, s fop.Span, buf []byte) error {
	if err := c.m.held.Check(ctx); err != nil { // the rest would be copied in vain
		return err
	}
	for off := s.Off; off < s.End; {
		r, err := c.src.Readv(ctx, &fop.ReadvReq{Req: c.m.own, Off: off, Buf: buf[:s.End-off]})
		if err != nil {
			return err
		}
		if r.N == 0 {
			return nil
		}
		for data := buf[:r.N]; len(data) > 0; {
			w, err := c.dst.Writev(ctx, &fop.WritevReq{Req: c.m.on(c.m.to), Off: off, Data: data})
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

// sync makes the new inode durable.
func (c *fileCopy) sync(ctx context.Context) error {
	_, err := c.dst.Fsync(ctx, &fop.FsyncReq{Req: c.m.on(c.m.to)})
	return err
}
