package tuning

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"os"
	"runtime"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// pollerEvery is for how long a Reader may keep the runtime's poller from running.
const pollerEvery = 200 * time.Microsecond

// Reader reads from a file that has O_NONBLOCK, such as /dev/fuse, without starving the process's connections.
//
// The Go runtime polls the network only when no goroutine is ready, or after 10 ms; runtime.Gosched is not enough. A
// mount that always found a request would never wait, and the bricks' answers to other programs would lie unread. So a
// Reader runs the poller if it has not waited for pollerEvery.
//
// One goroutine reads at a time.
type Reader struct {
	raw   syscall.RawConn
	plain bool
	ask   func(fd uintptr) bool // r.read, made once: else each Read would allocate

	event    *os.File // eventfd(2). Each write wakes the poller anew, so it is never read.
	rawEvent syscall.RawConn
	polled   time.Time // when a wait in the poller ended last

	// What the present Read is about:

	buf    []byte
	n      int
	err    error
	waited bool
}

// NewReader reads from the file behind raw, until Close.
func NewReader(raw syscall.RawConn) (*Reader, error) {
	fd, err := unix.Eventfd(0, unix.EFD_CLOEXEC|unix.EFD_NONBLOCK)
	if err != nil {
		return nil, fmt.Errorf("eventfd: %w", err)
	}
	r := &Reader{raw: raw, plain: !Poller.On(), event: os.NewFile(uintptr(fd), "eventfd")}
	r.ask = r.read
	r.rawEvent, err = r.event.SyscallConn()
	return r, err
}

// Close frees what the Reader has of its own. The file stays open.
func (r *Reader) Close() error { return r.event.Close() }

// Read is read(2), and waits until there is something to read.
func (r *Reader) Read(p []byte) (n int, err error) {
	if !r.plain && time.Since(r.polled) >= pollerEvery {
		r.runPoller()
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
	r.n, r.err = syscall.Read(int(fd), r.buf)
	r.waited = r.waited || r.err == syscall.EAGAIN
	return r.err != syscall.EAGAIN
}

// runPoller waits for a file that it has just made readable. It returns when the runtime has polled, and the goroutines
// that were woken by that have had their turn.
func (r *Reader) runPoller() {
	written := false
	r.rawEvent.Read(func(fd uintptr) (done bool) {
		if written {
			return true
		}
		written = true
		_, err := syscall.Write(int(fd), binary.NativeEndian.AppendUint64(nil, 1))
		return err != nil
	})
	runtime.Gosched()
	r.polled = time.Now()
}
