package tuning

import (
	"cmp"
	"syscall"
	"time"
	"unsafe"
)

// Reader reads from a file that has O_NONBLOCK, such as /dev/fuse. The Go runtime is not told of the system call, which
// would wake its monitor thread after each rest. The call never blocks, so the runtime need not know.
//
// A Reader that always found a request would never wait, and the bricks' answers to other programs would lie unread.
// So it runs the poller if it has not waited for pollerEvery.
//
// One goroutine reads at a time.
type Reader struct {
	raw   syscall.RawConn
	plain bool
	ask   func(fd uintptr) bool // r.read, made once: else each Read would allocate

	poller *poller
	polled time.Time // when a wait in the poller ended last

	// What the present Read is about:

	buf    []byte
	n      int
	err    error
	waited bool
}

// NewReader reads from the file behind raw, until Close.
func NewReader(raw syscall.RawConn) (*Reader, error) {
	p, err := newPoller()
	if err != nil {
		return nil, err
	}
	r := &Reader{raw: raw, plain: !Device.On(), poller: p}
	r.ask = r.read
	return r, nil
}

// Close frees what the Reader has of its own. The file stays open.
func (r *Reader) Close() error { return r.poller.event.Close() }

// Read is read(2), and waits until there is something to read.
func (r *Reader) Read(p []byte) (n int, err error) {
	if !r.plain && time.Since(r.polled) >= pollerEvery {
		r.poller.run()
		r.polled = time.Now()
	}
	r.buf, r.waited = p, false
	err = r.raw.Read(r.ask)
	r.buf = nil
	if r.waited {
		r.polled = time.Now()
	}
	if err = cmp.Or(err, r.err); err != nil {
		return 0, err
	}
	return r.n, nil
}

// read fills buf. false: there is nothing yet, and the runtime is to wait.
func (r *Reader) read(fd uintptr) bool {
	if r.plain {
		r.n, r.err = syscall.Read(int(fd), r.buf)
	} else {
		r.n, r.err = readUntold(fd, r.buf)
	}
	r.waited = r.waited || r.err == syscall.EAGAIN
	return r.err != syscall.EAGAIN
}

// readUntold is a read(2) of which the runtime is not told: that would wake its monitor thread. fd has O_NONBLOCK.
func readUntold(fd uintptr, p []byte) (int, error) {
	n, _, errno := syscall.RawSyscall(syscall.SYS_READ, fd, uintptr(unsafe.Pointer(&p[0])), uintptr(len(p)))
	if errno != 0 {
		return 0, errno
	}
	return int(n), nil
}
