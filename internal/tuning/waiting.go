package tuning

import (
	"sync"
	"syscall"
	_ "unsafe" // for go:linkname
)

var handsOver = sync.OnceValue(Handover.On)

// WaitingSyscall is syscall.Syscall for a call that is likely to wait for milliseconds, such as fsync(2). It returns
// nil or an errno.
//
// A goroutine keeps its processor during a system call until the runtime's monitor takes it away, which can be 20 ms
// later (see keepAwake). With as many such calls as processors, the process reads no request for that long, not even
// one that the call is waiting for. So this one hands its processor over first, which costs the waking of a thread.
//
//go:uintptrescapes
func WaitingSyscall(trap, a1, a2, a3 uintptr) error {
	var errno syscall.Errno
	if handsOver() {
		errno = withoutProcessor(trap, a1, a2, a3)
	} else {
		_, _, errno = syscall.Syscall(trap, a1, a2, a3)
	}
	if errno != 0 {
		return errno
	}
	return nil
}

// withoutProcessor must neither grow its stack nor call the race detector, since both need a processor.
//
//go:nosplit
//go:norace
func withoutProcessor(trap, a1, a2, a3 uintptr) syscall.Errno {
	entersyscallblock()
	_, _, errno := syscall.RawSyscall(trap, a1, a2, a3)
	exitsyscall()
	return errno
}

// The runtime's source promises to keep these two for other packages.

//go:linkname entersyscallblock runtime.entersyscallblock
func entersyscallblock()

//go:linkname exitsyscall runtime.exitsyscall
func exitsyscall()
