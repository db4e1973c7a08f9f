package sim

import (
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/internal/assert"
)

// TestMain makes goroutines run in a repeatable order: on one thread, and with neither the garbage collector nor
// preemption interrupting them. Tests, workers and replays all start here, so they have the same settings.
func TestMain(m *testing.M) {
	delayPreemption()
	assert.Enable()
	runtime.GOMAXPROCS(1)
	debug.SetGCPercent(-1)
	debug.SetMemoryLimit(1 << 30) // a runaway test is still collected
	runtime.MemProfileRate = 0    // each collection would walk the profile; -memprofilerate turns it on again
	useHugePages()
	holdDeepStacks()
	m.Run()
}

// delayPreemption restarts the process with a large timer slack, unless it has one already.
//
// The runtime's monitor thread preempts a goroutine that it sees running twice, at least 10 ms apart. On a busy machine
// that happens whenever the kernel runs another process for so long, and it reorders goroutines. Go has no switch for
// this, but timer slack makes the monitor oversleep. Threads inherit the slack when they are created, hence the exec.
// The virtual clock is not affected. If any of this fails, runs are merely less repeatable.
func delayPreemption() {
	const slack = 300 * time.Millisecond
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	hasSlack := func() bool {
		n, err := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0)
		return err == nil && n == int(slack)
	}
	if !hasSlack() && unix.Prctl(unix.PR_SET_TIMERSLACK, uintptr(slack), 0, 0, 0) == nil && hasSlack() {
		os.Setenv("GOMAXPROCS", "1")
		syscall.Exec(os.Args[0], os.Args, os.Environ())
	}
}

// skipIfRace skips a test that needs repeatable runs: the race detector shuffles goroutines on purpose.
func skipIfRace(t *testing.T) {
	info, ok := debug.ReadBuildInfo()
	if ok && slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"}) {
		t.Skip("runs are not repeatable with -race")
	}
}

// collectGarbage is called between runs, where a collection cannot reorder anything.
func collectGarbage() {
	heap := []metrics.Sample{{Name: "/memory/classes/heap/objects:bytes"}, {Name: "/gc/heap/live:bytes"}}
	if metrics.Read(heap); heap[0].Value.Uint64() > heap[1].Value.Uint64()+32<<20 {
		runtime.GC()
	}
}

// alignScheduler is called at the start of a run. A goroutine that yields waits in the runtime's global queue, which
// has its turn after every 61 others, counted since the process began. So alignScheduler yields while other goroutines
// keep coming, and returns at such a turn.
func alignScheduler() {
	var aligned atomic.Bool
	var next func()
	next = func() {
		if !aligned.Load() {
			go next()
			go func() {}() // the newest goroutine runs at once, and is not counted
		}
	}
	next()
	runtime.Gosched()
	aligned.Store(true)
}

// holdDeepStacks keeps goroutines whose stacks are 10 KiB deep. The runtime begins each new goroutine with the average
// of the stacks that it finds at a garbage collection. Requests run in
// short goroutines with deep calls: growing their stacks from 2 KiB took a third of the simulation's time.
func holdDeepStacks() {
	var ready sync.WaitGroup
	for range 256 {
		ready.Add(1)
		go deepen(10, &ready)
	}
	ready.Wait()
	runtime.GC()
}

//go:noinline
func deepen(calls int, ready *sync.WaitGroup) byte {
	var frame [1024]byte
	if calls == 0 {
		ready.Done()
		select {}
	}
	return frame[calls] + deepen(calls-1, ready)
}

// useHugePages asks for huge pages for the heap. A run writes to up to 300 MB, once, and would wait for page tables
// much of its time. The advice stays with the addresses when the slice is collected.
func useHugePages() {
	syscall.Madvise(make([]byte, 512<<20), syscall.MADV_HUGEPAGE) // a kernel without them refuses: it is slower then
	runtime.GC()
}
