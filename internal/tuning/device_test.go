package tuning

import (
	"os"
	"runtime"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
)

func newPipe(t *testing.T) (from, to *os.File) {
	from, to, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { from.Close(); to.Close() })
	return from, to
}

func rawOf(t *testing.T, f *os.File) syscall.RawConn {
	raw, err := f.SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	return raw
}

func readerOf(t *testing.T, f *os.File) *Reader {
	r, err := NewReader(rawOf(t, f))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { r.Close() })
	return r
}

// Requests that queue up do not keep a brick's answers from being read.
func TestReaderRunsPoller(t *testing.T) {
	t.Setenv("GOFS_PLAIN", "")
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	const rounds = 200
	requests, kernel := newPipe(t)
	answers, brick := newPipe(t)
	kernel.Write(make([]byte, rounds))
	var reads atomic.Int32
	done := make(chan struct{})
	go func() {
		defer close(done)
		for err := error(nil); err == nil; reads.Add(1) {
			_, err = answers.Read(make([]byte, rounds))
		}
	}()
	r := readerOf(t, requests)
	for range rounds {
		brick.WriteString("a")
		r.polled = time.Now().Add(-pollerEvery)
		r.Read(make([]byte, 1))
	}
	if n := reads.Load(); n < rounds/4 {
		t.Errorf("answers were read %d times during %d requests", n, rounds)
	}
	brick.Close()
	<-done
}
