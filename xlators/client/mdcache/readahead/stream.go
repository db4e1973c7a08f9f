package readahead

import (
	"math/bits"
	"slices"
	"time"

	"github.com/gofs/gofs/xlators/fop"
)

const (
	smallestChunk = 128 << 10
	largestChunk  = 1 << 20
	// leastWindow is the size below which a window does not shrink.
	leastWindow = 2 * largestChunk
	// mostStreams is how many streams of one file are followed.
	mostStreams = 16
	// byChance is how many reads in a row do not count as sequential. The kernel reads around a page fault in two.
	byChance = 2
	// mostEarly is how many bytes may overtake a read. A longer stream is left from an earlier pass over the file.
	mostEarly = 16 << 20
	// jitter is how much longer than expected a chunk may take without that being put down to a queue.
	jitter = time.Millisecond
)

// A stream is a range that has been read without a gap. It is guarded by File.mu.
//
// Every read extends a stream or begins one. A read that has overtaken another begins one too, which the late read then
// joins to its own. The streams of scattered and strided reads never grow, and so get no window.
type stream struct {
	fop.Span
	reads int
	run   int64 // bytes that were read after the first byChance reads, and since the last restart
	used  bool  // it was read since the last sweep

	window  int64         // how far beyond End to fetch; 0 if it is shut
	ahead   int64         // the end of what has been fetched for it
	fastest time.Duration // how long one of the largest chunks takes on an idle link; 0 if unknown
}

// streams are those of one file, from the least recently read on.
type streams []*stream

// add returns the stream of a read.
func (all *streams) add(read fop.Span, b *Budget) *stream {
	s := all.take(func(s *stream) bool { return s.End == read.Off })
	if s == nil {
		s = &stream{Span: fop.Span{Off: read.Off}}
	}
	s.End, s.used = read.End, true
	if s.reads++; s.reads > byChance {
		s.run += read.End - read.Off
	}
	if early := all.take(func(e *stream) bool { return e.Off == s.End && e.End-e.Off <= mostEarly }); early != nil {
		s.End, s.run = early.End, s.run+min(early.End-early.Off, s.run)
		early.shut(b)
	}
	if len(*all) == mostStreams { // scattered reads must not displace a stream
		k := max(slices.IndexFunc(*all, func(s *stream) bool { return s.window == 0 }), 0)
		(*all)[k].shut(b)
		*all = slices.Delete(*all, k, k+1)
	}
	*all = append(*all, s)
	return s
}

// take removes the most recent stream that matches, and returns it or nil.
func (all *streams) take(matches func(*stream) bool) *stream {
	for k, s := range slices.Backward(*all) {
		if matches(s) {
			*all = slices.Delete(*all, k, k+1)
			return s
		}
	}
	return nil
}

// open returns how many bytes to fetch ahead now for reads of this size, which may be none.
func (s *stream) open(read int64, b *Budget) int64 {
	earned := s.run / 2
	if earned < max(read, smallestChunk) {
		return 0
	}
	if s.window == 0 {
		b.windows.Add(1)
	}
	s.window = min(max(s.window, 2*read, 2*smallestChunk), earned, b.share())
	return s.window
}

// chunkSize returns the size of the chunks in a window. It is a power of two, and chunks end at its multiples, so that
// none spans two shards or two copies.
func chunkSize(window int64) int64 {
	return 1 << (bits.Len64(uint64(min(max(window/2, smallestChunk), largestChunk))) - 1)
}

// noteLink records that a read of n bytes has spent that time on the link.
func (s *stream) noteLink(n int64, link time.Duration) {
	link = max(min(link, time.Minute)*largestChunk/time.Duration(min(max(n, 1), largestChunk)), 1)
	if s.fastest == 0 || link < s.fastest {
		s.fastest = link
	}
}

// arrived adjusts the window to a chunk that has spent these times on the link and waiting for a disk.
//
// A larger window gains nothing once chunks queue on the link, and the client's other requests would wait behind them.
// So it aims at the size at which they take twice as long there as they have to. A queue at a disk is different: a
// window that reaches beyond it puts the next copy to work.
func (s *stream) arrived(c *chunk, link, disk time.Duration) {
	n := c.End - c.Off
	if s.noteLink(n, link); c.depth <= leastWindow { // it had one chunk before it at most; faster ones were holes
		s.fastest = max(s.fastest, link/2)
	}
	aim := max(int64(float64(c.depth)*min(float64(2*s.fastest+jitter)/float64(max(link, 1)), 2)), leastWindow)
	switch {
	case s.window == 0:
	case disk > link || n < largestChunk:
		if c.awaited {
			s.window += 2 * n
		}
	case aim < s.window:
		s.window = max(s.window-n, aim)
	case c.awaited:
		s.window = aim
	}
}

// shut closes the window.
func (s *stream) shut(b *Budget) {
	if s.window > 0 {
		b.windows.Add(-1)
	}
	s.window, s.ahead = 0, 0
}

// restart closes the window, and forgets how much the stream has read.
func (s *stream) restart(b *Budget) {
	s.shut(b)
	s.run = 0
}
