package tuning

import (
	"runtime"
	"sync"
	"syscall"
	"time"
	"unsafe"
)

const (
	// loadInterval is how often keepAwake looks whether the process is busy.
	loadInterval = 250 * time.Millisecond
	// busyShare is the part of a processor's time, one in so many, from which on a process counts as busy.
	busyShare = 50
	// holdTime is for how long a processor is held at a time: less than the 10 ms after which the runtime would
	// interrupt it.
	holdTime = 5 * time.Millisecond
)

// keepAwake keeps the Go runtime's monitor thread (sysmon) awake while the process answers many small requests. It ends
// when stop is called.
//
// The monitor sleeps when no processor of the runtime (GOMAXPROCS) is in use. Between small requests that is always so,
// and the first system call of each request wakes the monitor. So the runtime gets one processor more than the process
// works with. A goroutine holds it and does nothing, in a system call that the runtime is not told of. If the garbage
// collector wants all processors to stop, its signal ends the call.
func keepAwake() (stop func()) {
	done := make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() {
		tick := time.NewTicker(loadInterval)
		defer tick.Stop()
		for used := cpuUsed(); ; {
			select {
			case <-done:
				return
			case <-tick.C:
			}
			now := cpuUsed()
			if now-used > loadInterval/busyShare {
				now = holdProcessor(done)
			}
			used = now
		}
	})
	return func() { close(done); wg.Wait() }
}

// holdProcessor holds a processor for as long as the process is busy, and returns cpuUsed.
func holdProcessor(done chan struct{}) time.Duration {
	runtime.GOMAXPROCS(runtime.GOMAXPROCS(0) + 1)
	defer func() { runtime.GOMAXPROCS(runtime.GOMAXPROCS(0) - 1) }()
	used, since := cpuUsed(), time.Now()
	for {
		hold := syscall.NsecToTimespec(int64(holdTime))
		syscall.RawSyscall6(syscall.SYS_PPOLL, 0, 0, uintptr(unsafe.Pointer(&hold)), 0, 0, 0)
		// Here the collector gets hold of this goroutine, if it interrupted the nap. Gosched would forget that, and
		// collecting take seconds; after it, it keeps the monitor from interrupting each nap.
		select {
		case <-done:
			return 0
		default:
		}
		runtime.Gosched()
		if time.Since(since) < loadInterval {
			continue
		}
		now := cpuUsed()
		if now-used <= time.Since(since)/busyShare {
			return now
		}
		used, since = now, time.Now()
	}
}

// cpuUsed is the processor time that this process has used.
func cpuUsed() time.Duration {
	var r syscall.Rusage
	if syscall.Getrusage(syscall.RUSAGE_SELF, &r) != nil {
		return 0
	}
	return time.Duration(r.Utime.Nano() + r.Stime.Nano())
}
