package tuning

import (
	"runtime"
	"syscall"
	"testing"
	"unsafe"
)

// The only processor serves others, and the collector, while a call waits.
func TestWaitingSyscall(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	var pipe [2]int
	if err := syscall.Pipe(pipe[:]); err != nil {
		t.Fatal(err)
	}
	defer syscall.Close(pipe[0])
	defer syscall.Close(pipe[1])
	go func() {
		runtime.GC()
		syscall.Write(pipe[1], []byte{7})
	}()
	var got byte
	err := WaitingSyscall(syscall.SYS_READ, uintptr(pipe[0]), uintptr(unsafe.Pointer(&got)), 1)
	if err != nil || got != 7 {
		t.Errorf("read %d, %v", got, err)
	}
	if err := WaitingSyscall(syscall.SYS_FSYNC, uintptr(pipe[0]), 0, 0); err != syscall.EINVAL {
		t.Errorf("fsync of a pipe: %v", err)
	}
}
