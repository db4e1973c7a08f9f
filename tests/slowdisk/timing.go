// Package slowdisk makes block devices that are as slow as real disks, on a machine whose own disks are not. A process
// serves an image through FUSE, and a loop device is put on top of that. Such a disk can also record its writes and
// flushes, to show what a power failure at any moment would have left (Recording).
package slowdisk

import (
	"sync"
	"time"
)

// A Timing describes a kind of disk roughly. It is not the measurement of any product.
type Timing struct {
	ReadSeek  time.Duration // for a read that is not near the previous request
	WriteSeek time.Duration // the same for a write, which the disk can sort in its cache
	Flush     time.Duration // for a flush, besides the writes that it waits for
	Rate      int64         // in bytes per second
}

// HardDisk is one with 7,200 rpm.
func HardDisk() Timing {
	return Timing{ReadSeek: 8 * time.Millisecond, WriteSeek: 2 * time.Millisecond, Flush: 8 * time.Millisecond,
		Rate: 180e6}
}

// SSD is one with SATA, and without a cache that survives a power failure.
func SSD() Timing {
	return Timing{ReadSeek: 20 * time.Microsecond, WriteSeek: 20 * time.Microsecond, Flush: time.Millisecond,
		Rate: 500e6}
}

// SDCard is the system disk of a small board.
func SDCard() Timing {
	return Timing{ReadSeek: time.Millisecond, WriteSeek: 2 * time.Millisecond, Flush: 120 * time.Millisecond,
		Rate: 20e6}
}

const (
	writeCache = 250 * time.Millisecond // how much work a disk accepts before a write has to wait
	nearby     = 256 << 10              // bytes that the head passes without a seek
)

// A queue works out when a disk that does one thing at a time answers each request. Its methods return how long the
// request has to wait. It is safe for concurrent use.
type queue struct {
	Timing

	mu        sync.Mutex
	busyUntil time.Time // guarded by mu
	head      int64     // guarded by mu; the end of the last transfer
	unflushed bool      // guarded by mu
}

func (q *queue) read(off int64, n int) time.Duration {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.transfer(off, n, q.ReadSeek)
}

func (q *queue) write(off int64, n int) time.Duration {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.unflushed = true
	return max(q.transfer(off, n, q.WriteSeek)-writeCache, 0)
}

func (q *queue) flush() time.Duration {
	q.mu.Lock()
	defer q.mu.Unlock()
	if !q.unflushed {
		return q.add(0)
	}
	q.unflushed = false
	return q.add(q.Flush)
}

// transfer moves the head over n bytes at off. mu is held.
func (q *queue) transfer(off int64, n int, seek time.Duration) time.Duration {
	work := time.Duration(n) * time.Second / time.Duration(q.Rate)
	if off < q.head-nearby || off > q.head+nearby {
		work += seek
	}
	q.head = off + int64(n)
	return q.add(work)
}

// add puts work behind all that the disk has accepted. mu is held.
func (q *queue) add(work time.Duration) time.Duration {
	wait := max(time.Until(q.busyUntil), 0) + work
	q.busyUntil = time.Now().Add(wait)
	return wait
}
