package tuning

import (
	"runtime"
	"sync"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	// eagerFor is how long a request is waited for: a program has to wake up, and make its next call.
	eagerFor = 50 * time.Microsecond
	// mostSkipped bounds how many waits are skipped after one that got no request.
	mostSkipped = 64
)

// EagerReader waits for the next request on /dev/fuse without sleeping. A program mostly makes that right after the
// answer to its last one, and waking a thread would take longer than most requests do.
//
// Such a wait would take the processor from other work. Three rules bound that:
//
//   - Goroutines that are ready run first.
//   - While waits get no request, more and more are skipped. Example: the program has to wait for a processor.
//   - The runtime looks for the bricks' answers only when no goroutine runs. One busy program would hold up the others
//     for milliseconds. So now and then a request is left to a Reader, which gets it through the poller. It is
//     waited for all the same, so that the poller need not sleep.
//
// It is safe for concurrent use, also beside a Reader of the same file.
type EagerReader struct {
	raw syscall.RawConn
	on  bool

	mu      sync.Mutex // held by the one goroutine that waits; guards what follows
	backoff backoff
	since   time.Time // when the present run of successful Reads began; zero: the last one failed
}

// NewEagerReader reads from the file behind raw, which has O_NONBLOCK.
func NewEagerReader(raw syscall.RawConn) *EagerReader { return &EagerReader{raw: raw, on: Eager.On()} }

// Read is read(2), for a goroutine that has just answered a request. After an error, mostly EAGAIN, a Reader has to
// wait for the next one.
func (r *EagerReader) Read(p []byte) (n int, err error) {
	err = syscall.EAGAIN
	if !r.on || !r.mu.TryLock() {
		return 0, err
	}
	defer r.mu.Unlock()
	if r.since.IsZero() {
		r.since = time.Now()
	}
	r.raw.Control(func(fd uintptr) { // the Reader tells if the file is closed
		if r.await(fd) && time.Since(r.since) < pollerEvery {
			n, err = syscall.Read(int(fd), p)
		}
	})
	if err != nil {
		r.since = time.Time{}
		return 0, err
	}
	return n, nil
}

// await reports whether there is something to read, now or within eagerFor. mu is held.
func (r *EagerReader) await(fd uintptr) bool {
	if readable(fd) {
		return true
	}
	if r.backoff.skips() {
		return false
	}
	runtime.Gosched()
	came := false
	for began := time.Now(); !came && time.Since(began) < eagerFor; {
		came = readable(fd)
	}
	r.backoff.note(came)
	return came
}

// readable is poll(2) without a wait. The runtime is not told of it, which would wake its monitor thread.
func readable(fd uintptr) bool {
	asked, now := unix.PollFd{Fd: int32(fd), Events: unix.POLLIN}, syscall.Timespec{}
	syscall.RawSyscall6(syscall.SYS_PPOLL, uintptr(unsafe.Pointer(&asked)), 1, uintptr(unsafe.Pointer(&now)), 0, 0, 0)
	return asked.Revents != 0
}

// backoff says which waits are skipped. The zero value skips none.
type backoff struct {
	left int // how many of the next ones
	next int // how many after the next wait that gets no request
}

// skips reports whether this wait is skipped, and counts it.
func (b *backoff) skips() bool {
	if b.left == 0 {
		return false
	}
	b.left--
	return true
}

// note is called after a wait. came: it got a request.
func (b *backoff) note(came bool) {
	if came {
		b.next /= 2
	} else {
		b.left, b.next = b.next, min(2*b.next+1, mostSkipped)
	}
}
