package tuning

import (
	"bytes"
	"fmt"
	"os"
	"runtime"
	"strconv"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// What a Follower needs of the kernel's scheduler: sched(7).

const (
	usualPolicy = unix.SCHED_NORMAL
	// mostYields bounds how often the processor is offered to a program. The kernel may decline the first offers.
	mostYields = 16
)

// syscall.Syscall tells the runtime of one system call, and writeAsIdle has several. The runtime keeps these two
// functions for such callers (go.dev/issue/67401). Between them only nosplit functions may be called.

//go:linkname entersyscall runtime.entersyscall
func entersyscall()

//go:linkname exitsyscall runtime.exitsyscall
func exitsyscall()

// writeAsIdle is write(2) under SCHED_IDLE. Then the program that it has woken gets the processor, until its next
// request is there.
//
// A thread that stalled in Go code would hold up the garbage collector, and with it the whole process. So for the
// runtime all of this is one system call.
//
//go:nosplit
//go:norace
func writeAsIdle(fd uintptr, p *byte, n int) syscall.Errno {
	entersyscall()
	setPolicy(0, unix.SCHED_IDLE)
	_, _, errno := syscall.RawSyscall(syscall.SYS_WRITE, fd, uintptr(unsafe.Pointer(p)), uintptr(n))
	setPolicy(0, usualPolicy)
	for i := 0; i < mostYields && !readable(fd); i++ {
		syscall.RawSyscall(syscall.SYS_SCHED_YIELD, 0, 0, 0)
	}
	exitsyscall()
	return errno
}

// setPolicy is sched_setscheduler(2), which keeps the nice value. Thread 0 is the caller's.
//
//go:nosplit
//go:norace
func setPolicy(thread, policy uintptr) syscall.Errno {
	var priority int32
	_, _, errno := syscall.RawSyscall(syscall.SYS_SCHED_SETSCHEDULER, thread, policy,
		uintptr(unsafe.Pointer(&priority)))
	return errno
}

// hasUsualPolicy is false if an administrator has chosen another one for this thread. writeAsIdle would undo that.
func hasUsualPolicy() bool {
	policy, _, errno := syscall.RawSyscall(syscall.SYS_SCHED_GETSCHEDULER, 0, 0, 0)
	return errno == 0 && policy == usualPolicy
}

// mayLeaveIdle reports whether threads can come back from SCHED_IDLE. Without CAP_SYS_NICE, as in most containers, they
// would stay there for ever. Lowering the nice value needs the same right, and can be tried without harm.
func mayLeaveIdle() bool {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	now, err := unix.SchedGetAttr(0, 0)
	if err != nil {
		return false
	}
	const lowest = -20
	defer unix.Setpriority(unix.PRIO_PROCESS, 0, int(now.Nice))
	return now.Nice > lowest && unix.Setpriority(unix.PRIO_PROCESS, 0, int(now.Nice)-1) == nil
}

// moveTo moves the caller's thread to the processor on which another one ran last, if it may run there. It is not bound
// to that afterwards. The goroutine has to be locked to its thread.
//
// The kernel does not tell of a thread during its execve(2), which may wait for the mount. So the caller must not
// keep an answer back meanwhile.
func moveTo(thread uint32) {
	stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/task/%[1]d/stat", thread)) // the thread may have ended
	processor, ok := lastProcessor(stat)
	var allowed, one unix.CPUSet
	if ok && unix.SchedGetaffinity(0, &allowed) == nil && allowed.IsSet(processor) {
		one.Set(processor)
		unix.SchedSetaffinity(0, &one)
		unix.SchedSetaffinity(0, &allowed)
	}
}

// lastProcessor returns field 39 of proc_pid_stat(5). Field 2 is a name in brackets, which may have any bytes.
func lastProcessor(stat []byte) (processor int, ok bool) {
	const afterName = 39 - 3
	fields := bytes.Fields(stat[bytes.LastIndexByte(stat, ')')+1:])
	if len(fields) <= afterName {
		return 0, false
	}
	processor, err := strconv.Atoi(string(fields[afterName]))
	return processor, err == nil && processor >= 0
}
