// Package readahead fetches a file's data before a sequential reader asks for it.
//
// Reads that follow one another form a stream (stream.go). Ahead of a stream lies its window, which is fetched in
// chunks. A read is served from the chunks, and waits for those that are still on their way. The window grows while
// the reader has to wait, until it fills the link and keeps the disks of all copies busy.
//
// For example, a program reads 1 MiB at a time. After its fourth read, the fifth MiB is fetched. The program waits for
// that chunk, so the window grows by one, and so on: it doubles with each round trip.
//
// Invariants:
//
//  1. A chunk is requested under a read delegation, and served only if the file still has the state that it had then
//     (fop.Cached). Every change, by any client, ends that state before it is acknowledged.
//  2. No error of a chunk is reported. The read that needs it goes to the bricks itself.
//  3. All chunks count against one Budget. A file that is not being read holds none after two sweeps.
//  4. A window is at most half of what its stream has read since the file last changed. That bounds the waste.
package readahead

import (
	"context"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

const (
	// sweepEvery is how often chunks that no stream is heading for are dropped.
	sweepEvery = 2 * time.Second
	// askEvery is how often a stream without a delegation asks for one.
	askEvery = 250 * time.Millisecond
)

// A Source is an open file on the bricks.
type Source interface {
	// Cached returns the file's state, or zero if there is no read delegation for it. It sends no message.
	Cached(*fop.Req) fop.Cached
	// KeepsLocks reports whether the locks that were taken through the file are still valid. If not, reads must fail.
	KeepsLocks(context.Context) bool
	// Delegate asks the bricks for a read delegation.
	Delegate(context.Context, *fop.Req)
	// Fetch reads from the bricks.
	Fetch(context.Context, *fop.ReadvReq) (*fop.ReadvReply, error)
}

// A File reads ahead in one open file. It is safe for concurrent use.
type File struct {
	source  Source
	budget  *Budget
	fetches sync.WaitGroup
	closing context.Context // of the fetches; Close cancels it
	cancel  context.CancelFunc

	mu      sync.Mutex
	state   fop.Cached  // guarded by mu; of all chunks
	streams streams     // guarded by mu
	chunks  []*chunk    // guarded by mu; they do not overlap
	local   bool        // guarded by mu; the latest reply came from this machine's page cache
	asked   time.Time   // guarded by mu; when a delegation was last asked for
	sweeper *time.Timer // guarded by mu; nil unless a sweep is due
}

// A chunk is a range of the file that has been requested.
type chunk struct {
	fop.Span
	stream *stream
	depth  int64 // how far ahead of the stream it ended when it was requested
	buf    *xlator.Buf
	done   chan struct{}
	ok     bool // set before done is closed: buf has all of the range

	// The fields below are guarded by File.mu.
	unread  int64 // bytes that no read has claimed
	refs    int   // one for being in File.chunks, one for the fetch, and one for each read
	awaited bool  // a read has claimed some of it
}

// New returns a File that takes its memory from budget. The caller must call Close before it closes source.
func New(source Source, budget *Budget) *File {
	f := &File{source: source, budget: budget}
	f.closing, f.cancel = context.WithCancel(context.Background())
	return f
}

// Readv is xlator.File.Readv.
func (f *File) Readv(ctx context.Context, q *fop.ReadvReq) (*fop.ReadvReply, error) {
	state := f.source.Cached(&q.Req)
	s, chunks, ask := f.begin(q, state)
	if ask {
		f.source.Delegate(ctx, &q.Req)
	}
	if len(chunks) == 0 {
		return f.fetchNow(ctx, s, q)
	}
	n := copyFrom(ctx, chunks, q)
	f.end(q, s, chunks)
	if ctx.Err() != nil && n == 0 {
		return nil, syscall.EINTR
	}
	if n > 0 && n < len(q.Buf) && q.Off+int64(n) < int64(state.Iatt.Size) {
		rest := *q
		rest.Off, rest.Buf = q.Off+int64(n), q.Buf[n:]
		r, err := f.fetchNow(ctx, s, &rest)
		if err != nil {
			return nil, err
		}
		n += r.N
	}
	if n == 0 || !f.source.KeepsLocks(ctx) || f.source.Cached(&q.Req) != state {
		return f.fetchNow(ctx, s, q)
	}
	return &fop.ReadvReply{N: n, Iatt: state.Iatt}, nil
}

// begin notes the read q of a file in that state, and moves its stream's window. It returns the chunks that have the
// read's first bytes, in order and with a reference each, and whether to ask for a delegation.
func (f *File) begin(q *fop.ReadvReq, state fop.Cached) (s *stream, chunks []*chunk, ask bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if state != f.state {
		if f.state.Iatt.Known() {
			f.discard()
		}
		f.state = state
	}
	read := fop.Span{Off: q.Off, End: q.Off + int64(len(q.Buf))}
	s, chunks = f.streams.add(read, f.budget), f.claim(read)
	if state.Iatt.Known() {
		f.fill(q, s)
	} else if ask = s.run >= 2*largestChunk && time.Since(f.asked) >= askEvery; ask {
		f.asked = time.Now()
	}
	return s, chunks, ask
}

// end releases the chunks of the read q, and uses their memory for the window of s.
func (f *File) end(q *fop.ReadvReq, s *stream, chunks []*chunk) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, c := range chunks {
		f.release(c)
	}
	if f.state.Iatt.Known() && slices.Contains(f.streams, s) {
		f.fill(q, s)
	}
}

// claim returns the chunks that cover the beginning of a read. mu is held.
func (f *File) claim(read fop.Span) (chunks []*chunk) {
	for off := read.Off; off < read.End; {
		c := f.firstAfter(off)
		if c == nil || c.Off > off {
			break
		}
		c.refs++
		c.awaited = true
		if c.unread -= min(c.End, read.End) - off; c.unread <= 0 {
			f.dropIf(func(other *chunk) bool { return other == c })
		}
		chunks, off = append(chunks, c), c.End
	}
	return chunks
}

// firstAfter returns the first chunk that ends after off, or nil. mu is held.
func (f *File) firstAfter(off int64) (first *chunk) {
	for _, c := range f.chunks {
		if c.End > off && (first == nil || c.Off < first.Off) {
			first = c
		}
	}
	return first
}

// copyFrom fills q.Buf from chunks, up to the first that has failed, and returns the number of bytes.
func copyFrom(ctx context.Context, chunks []*chunk, q *fop.ReadvReq) (n int) {
	for _, c := range chunks {
		select {
		case <-c.done:
		case <-ctx.Done():
			return 0
		}
		if !c.ok {
			break
		}
		n += copy(q.Buf[n:], c.buf.B[q.Off+int64(n)-c.Off:])
	}
	return n
}

// fetchNow sends a read of the stream s to the bricks.
func (f *File) fetchNow(ctx context.Context, s *stream, q *fop.ReadvReq) (*fop.ReadvReply, error) {
	began := time.Now()
	r, err := f.source.Fetch(ctx, q)
	if err == nil {
		f.mu.Lock()
		f.local = r.Local
		s.noteLink(int64(r.N), time.Since(began)-r.Waited)
		f.mu.Unlock()
	}
	return r, err
}

// fill requests what is missing from the window of s, whose latest read is q. It does not while the data is in this
// machine's page cache, where a chunk would only add a copy. mu is held.
func (f *File) fill(q *fop.ReadvReq, s *stream) {
	if f.local || f.closing.Err() != nil {
		return
	}
	window := s.open(int64(len(q.Buf)), f.budget)
	if window == 0 {
		return
	}
	if f.sweeper == nil {
		f.sweeper = time.AfterFunc(sweepEvery, f.sweep)
	}
	var added []*chunk
	size, step := int64(f.state.Iatt.Size), chunkSize(window)
	for s.ahead = max(s.ahead, s.End); s.ahead < size; {
		span := fop.Span{Off: s.ahead, End: s.ahead + min(step-s.ahead%step, size-s.ahead)}
		if next := f.firstAfter(span.Off); next != nil && next.Off <= span.Off {
			s.ahead = next.End
			continue
		} else if next != nil {
			span.End = min(span.End, next.Off)
		}
		if span.End-s.End > window {
			break
		}
		buf := f.budget.take(span.End - span.Off)
		if buf == nil {
			break
		}
		c := &chunk{Span: span, stream: s, depth: span.End - s.End, buf: buf, done: make(chan struct{}),
			unread: span.End - span.Off, refs: 2}
		f.chunks, added, s.ahead = append(f.chunks, c), append(added, c), span.End
	}
	f.start(fop.Req{Caller: q.Caller, Breaker: q.Breaker}, added)
}

// start fetches chunks in the background. Each starts the next, so that they tend to reach the disk in order.
func (f *File) start(header fop.Req, chunks []*chunk) {
	if len(chunks) > 0 {
		f.fetches.Go(func() {
			f.start(header, chunks[1:])
			f.fetch(header, chunks[0])
		})
	}
}

// fetch reads a chunk, and adjusts its stream's window.
func (f *File) fetch(header fop.Req, c *chunk) {
	began := time.Now()
	r, err := f.source.Fetch(f.closing, &fop.ReadvReq{Req: header, Off: c.Off, Buf: c.buf.B, Ahead: true})
	took := time.Since(began)
	f.mu.Lock()
	defer f.mu.Unlock()
	if c.ok = err == nil && r.N == len(c.buf.B); c.ok {
		f.local = r.Local
		c.stream.arrived(c, took-r.Waited, r.Waited)
	} else {
		c.stream.restart(f.budget)
		f.dropIf(func(other *chunk) bool { return other == c })
	}
	close(c.done)
	f.release(c)
}

// sweep closes the windows of idle streams, and drops the chunks that lie in no window.
func (f *File) sweep() {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, s := range f.streams {
		if !s.used {
			s.shut(f.budget)
		}
		s.used = false
	}
	f.dropIf(func(c *chunk) bool {
		return !slices.ContainsFunc(f.streams, func(s *stream) bool {
			return s.window > 0 && c.End > s.End && c.Off < s.ahead
		})
	})
	if f.sweeper = nil; slices.ContainsFunc(f.streams, func(s *stream) bool { return s.window > 0 }) {
		f.sweeper = time.AfterFunc(sweepEvery, f.sweep)
	}
}

// discard drops all chunks, and makes every stream earn its window again. mu is held.
func (f *File) discard() {
	f.dropIf(func(*chunk) bool { return true })
	for _, s := range f.streams {
		s.restart(f.budget)
	}
}

// dropIf removes chunks from f.chunks. mu is held.
func (f *File) dropIf(drop func(*chunk) bool) {
	f.chunks = slices.DeleteFunc(f.chunks, func(c *chunk) bool {
		if !drop(c) {
			return false
		}
		f.release(c)
		return true
	})
}

// release gives back a reference to c. mu is held.
func (f *File) release(c *chunk) {
	if c.refs--; c.refs == 0 {
		f.budget.give(c.buf)
	}
}

// Close cancels the fetches, waits for them, and frees the memory.
func (f *File) Close() {
	f.cancel()
	f.mu.Lock()
	if f.discard(); f.sweeper != nil {
		f.sweeper.Stop()
	}
	f.mu.Unlock()
	f.fetches.Wait()
}
