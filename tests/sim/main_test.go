package sim

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync"
	"syscall"
	"testing"
)

// TestMain makes goroutines run in a repeatable order: on one thread, and without a garbage collector that interrupts
// them. Tests, workers and replays all start here, so they have the same settings.
func TestMain(m *testing.M) {
	runtime.GOMAXPROCS(1)
	debug.SetGCPercent(-1)
	debug.SetMemoryLimit(1 << 30) // a runaway test is still collected
	useHugePages()
	holdDeepStacks()
	m.Run()
}

// collectGarbage is called between runs, where a collection cannot reorder anything.
func collectGarbage() {
	heap := []metrics.Sample{{Name: "/memory/classes/heap/objects:bytes"}, {Name: "/gc/heap/live:bytes"}}
	if metrics.Read(heap); heap[0].Value.Uint64() > heap[1].Value.Uint64()+32<<20 {
		runtime.GC()
	}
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
