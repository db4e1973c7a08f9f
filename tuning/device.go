package tuning

import (
	"syscall"
	"time"
	"unsafe"
)

// Reader reads from a file that has O_NONBLOCK, such as /dev/fuse. The Go runtime is not told of the system call, which
// would wake its monitor thread after each rest. The call never blocks, so the runtime need not know.
//
// One goroutine reads at a time.
type Reader struct {
	raw   syscall.RawConn
	plain bool
	ask   func(fd uintptr) bool // r.read, made once: else each Read would allocate

	// What the present Read is about:

	buf   []byte
	asked bool // it has asked for as long as eager says
	n     int
	errno syscall.Errno
}

// eager is for how long Read asks again before it lets the runtime wait. A program mostly makes its next request a few
// microseconds after the answer to the last one, and a thread that has gone to sleep takes longer to wake.
const eager = 10 * time.Microsecond

// NewReader reads from the file behind raw.
func NewReader(raw syscall.RawConn) *Reader {
	r := &Reader{raw: raw, plain: !Device.On()}
	r.ask = r.read
	return r
}

// Read is read(2), and waits until there is something to read.
func (r *Reader) Read(p []byte) (n int, err error) {
	r.buf, r.asked, r.n, r.errno = p, r.plain, 0, 0
	err = r.raw.Read(r.ask)
	r.buf = nil
	switch {
	case err != nil:
		return 0, err
	case r.errno != 0:
		return 0, r.errno
	}
	return r.n, nil
}

// read fills buf. false: there is nothing yet, and the runtime is to wait.
func (r *Reader) read(fd uintptr) bool {
	r.try(fd)
	if r.errno == syscall.EAGAIN && !r.asked {
		r.asked = true
		for began := time.Now(); r.errno == syscall.EAGAIN && time.Since(began) < eager; {
			r.try(fd)
		}
	}
	return r.errno != syscall.EAGAIN
}

// try is read(2).
func (r *Reader) try(fd uintptr) {
	buf, size := unsafe.Pointer(&r.buf[0]), uintptr(len(r.buf))
	var got uintptr
	if r.plain {
		got, _, r.errno = syscall.Syscall(syscall.SYS_READ, fd, uintptr(buf), size)
	} else {
		got, _, r.errno = syscall.RawSyscall(syscall.SYS_READ, fd, uintptr(buf), size)
	}
	r.n = int(got)
}
