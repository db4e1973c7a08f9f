package fuse

import (
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	gofuse "github.com/hanwen/go-fuse/v2/fuse"
)

// slowKernel calls a function for each notice that it gets.
type slowKernel struct {
	syscall.RawConn
	notice func()
}

func (k slowKernel) Control(func(uintptr)) error { k.notice(); return nil }

// TestOpenWhileRenewed: two programs open a file that another client has changed. Neither goes on before the kernel has
// dropped what is old.
func TestOpenWhileRenewed(t *testing.T) {
	s := newSite(t)
	n := s.file(s.a, "f")
	s.another(n, "new")
	open := func(number uint64) {
		s.b.Open(nil, &gofuse.OpenIn{InHeader: gofuse.InHeader{NodeId: n.id, Unique: number}}, &gofuse.OpenOut{})
	}
	var dropped atomic.Bool
	var second sync.WaitGroup
	s.b.device.Store(&device{raw: slowKernel{notice: func() {
		second.Go(func() {
			if open(2); !dropped.Load() {
				t.Error("the file is open while the kernel has its old size and pages")
			}
		})
		time.Sleep(100 * time.Millisecond)
		dropped.Store(true)
	}}})
	open(1)
	second.Wait()
}
