package tuning

import (
	"fmt"
	"os"
	"runtime"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// poller lets the runtime look for the bricks' answers. It does that only when no goroutine is ready, or after 10 ms;
// runtime.Gosched is not enough. So a goroutine waits for a file that it has just made readable.
type poller struct {
	event *os.File // eventfd(2). Each write wakes the poller anew, so it is never read.
	raw   syscall.RawConn
}

func newPoller() (*poller, error) {
	fd, err := unix.Eventfd(0, unix.EFD_CLOEXEC|unix.EFD_NONBLOCK)
	if err != nil {
		return nil, fmt.Errorf("eventfd: %w", err)
	}
	p := &poller{event: os.NewFile(uintptr(fd), "eventfd")}
	p.raw, err = p.event.SyscallConn()
	return p, err
}

// run returns when the runtime has polled, and the goroutines that were woken by that have had their turn.
func (p *poller) run() {
	written := false
	p.raw.Read(func(fd uintptr) (done bool) {
		if written {
			return true
		}
		written = true
		one := uint64(1)
		_, _, errno := syscall.RawSyscall(syscall.SYS_WRITE, fd, uintptr(unsafe.Pointer(&one)), unsafe.Sizeof(one))
		return errno != 0
	})
	runtime.Gosched()
}
