package posix

import (
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/xlators/fop"
)

// A client that reads ahead has many reads of a file in flight (fop.ReadvReq.Ahead). If they all went to the disk at
// once, it would seek between them, and other requests would wait behind them all. So those that miss the page cache
// take turns, in the order of their offsets.
//
// The kernel's own read-ahead would run on into the piece that the client reads from another copy. It stays out if it
// finds the pages requested already, so the brick requests them itself, a batch at a time.

const (
	// readBatch is how many bytes are requested from the disk at once. Other files' reads come between batches.
	readBatch = 4 << 20
	// diskRequest is the size of the requests that the disk gets, if it takes such large ones.
	diskRequest = 1 << 20
	// leastAdvice is how much one call of fadvise(2) is sure to request. It ignores what exceeds the disk's limit.
	leastAdvice = 128 << 10
)

// A readQueue orders the reads of one open file. The zero value is ready for use.
type readQueue struct {
	mu      sync.Mutex
	busy    bool          // guarded by mu; a read has the turn
	waiting []*queuedRead // guarded by mu; oldest first
}

type queuedRead struct {
	fop.Span
	turn      chan struct{}
	requested bool // guarded by readQueue.mu; its pages have been requested
}

// enter waits for the turn of a read, and returns the range to request from the disk, which may be empty. The caller
// must call leave.
func (q *readQueue) enter(read fop.Span) (batch fop.Span) {
	r := &queuedRead{Span: read, turn: make(chan struct{})}
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.busy {
		q.waiting = append(q.waiting, r)
		q.mu.Unlock()
		<-r.turn
		q.mu.Lock()
	}
	q.busy = true
	if batch = read; r.requested { // the last read of a batch requests the next, so that the disk is never idle
		batch.Off = batch.End
	} else if into := read.Off % fop.ReadPiece; into < readBatch { // it may have overtaken the first reads of its piece
		batch.Off -= into
	}
	for batch.End-batch.Off < readBatch && batch.End%fop.ReadPiece != 0 {
		k := q.startingAt(batch.End)
		if k < 0 || q.waiting[k].requested {
			break
		}
		q.waiting[k].requested, batch.End = true, q.waiting[k].End
	}
	return batch
}

// leave passes the turn to the first waiting read in the same piece, which the client needs soonest. If there is none,
// it goes to the piece that has waited longest.
func (q *readQueue) leave(read fop.Span) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.busy = len(q.waiting) > 0; !q.busy {
		return
	}
	next := q.firstInPiece(read.Off)
	if next < 0 {
		next = q.firstInPiece(q.waiting[0].Off)
	}
	close(q.waiting[next].turn)
	q.waiting = slices.Delete(q.waiting, next, next+1)
}

// firstInPiece returns the index of the waiting read with the lowest offset in the piece around off, or -1. mu is held.
func (q *readQueue) firstInPiece(off int64) int {
	first := -1
	for k, r := range q.waiting {
		if r.Off/fop.ReadPiece == off/fop.ReadPiece && (first < 0 || r.Off < q.waiting[first].Off) {
			first = k
		}
	}
	return first
}

// startingAt returns the index of a waiting read that begins at off, or -1. mu is held.
func (q *readQueue) startingAt(off int64) int {
	return slices.IndexFunc(q.waiting, func(r *queuedRead) bool { return r.Off == off })
}

// readInTurn is pread for a request. It also returns fop.ReadvReply.Waited.
func (f *file) readInTurn(q *fop.ReadvReq) (n int, waited time.Duration, err error) {
	began, read := time.Now(), fop.Span{Off: q.Off, End: q.Off + int64(len(q.Buf))}
	if q.Ahead && !f.direct && read.End > read.Off && !f.isCached(read) {
		f.request(f.reads.enter(read))
		defer f.reads.leave(read)
	}
	n, err = f.pread(q.Buf, q.Off)
	if waited = time.Since(began); waited < fromMemory(n) {
		waited = 0
	}
	return n, waited, err
}

// request has the kernel start to read a range. If that fails, pread does it.
func (f *file) request(s fop.Span) {
	for done := int64(0); done < s.End-s.Off; done += leastAdvice {
		unix.Fadvise(f.fd, s.Off+done, min(diskRequest-done%diskRequest, s.End-s.Off-done), unix.FADV_WILLNEED)
	}
}

// fromMemory returns how long it can take to read and verify n bytes in the page cache.
func fromMemory(n int) time.Duration { return 200*time.Microsecond + time.Duration(n)*time.Nanosecond }

// isCached reports whether a range is in the page cache, or on its way there. Kernels before 6.5 cannot tell.
func (f *file) isCached(s fop.Span) bool {
	var stat unix.Cachestat_t
	err := unix.Cachestat(uint(f.fd), &unix.CachestatRange{Off: uint64(s.Off), Len: uint64(s.End - s.Off)}, &stat, 0)
	return err == nil && int64(stat.Cache)*int64(unix.Getpagesize()) >= s.End-s.Off
}
