package tuning

import (
	"cmp"
	"syscall"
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

	buf []byte
	n   int
	err error
}

// NewReader reads from the file behind raw.
func NewReader(raw syscall.RawConn) *Reader {
	r := &Reader{raw: raw, plain: !Device.On()}
	r.ask = r.read
	return r
}

// Read is read(2), and waits until there is something to read.
func (r *Reader) Read(p []byte) (n int, err error) {
	r.buf = p
	err = r.raw.Read(r.ask)
	r.buf = nil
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
