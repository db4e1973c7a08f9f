package fuse

import (
	"maps"
	"slices"
	"sync"
	"time"
	"unsafe"

	gofuse "github.com/hanwen/go-fuse/v2/fuse"
)

// In a live upgrade, a process leaves its mount to the next one. That is like a crash (resume.go), with
// one difference. Before Linux 6.9 the kernel cannot resend the requests that the process has read, and their programs
// would wait for ever. So the process saves the requests that it will not answer in the Memory, and the next one takes
// them from there.
//
// Invariant: a request is answered or saved, but never both. Once a program has its answer it goes on, and a repeated
// write could then overwrite its next one (TestOldKernel).

// A workerSet has the workers that may have a request, so that abandon can save those that are stuck.
type workerSet struct {
	mu      sync.Mutex
	workers map[*worker]struct{}
}

// add keeps w in the set until the result is called.
func (s *workerSet) add(w *worker) (remove func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.workers == nil {
		s.workers = map[*worker]struct{}{}
	}
	s.workers[w] = struct{}{}
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.workers, w)
	}
}

func (s *workerSet) all() []*worker {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Keys(s.workers))
}

// leave stops the reading of requests. Workers then answer or save those that they have, and end.
func (d *device) leave() {
	d.left.Store(true)
	d.stop()
	d.file.SetReadDeadline(time.Unix(1, 0))
}

// abandon is leave for a process that cannot wait for its workers.
func (d *device) abandon() {
	d.leave()
	for _, w := range d.running.all() {
		w.save()
	}
}

// save leaves the worker's request to the next process, unless it has been answered.
func (w *worker) save() {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch w.owed.Opcode {
	case 0, opForget, opBatchForget, opInterrupt: // nobody waits for an answer
	case opDestroy: // it is among the heldRequests
	default:
		header := bytesOf(&w.owed) // the request's own may have the resentBit by now
		if b := w.d.bridge; !b.memory.SaveRequest(slices.Concat(header, w.request[len(header):])) {
			b.log.Error("too many calls are in progress to hand them all over; before Linux 6.9, one never returns",
				"pid", w.owed.Pid)
		}
	}
	w.owed.Opcode = 0
}

// inherit answers a request that the previous process has saved.
func (d *device) inherit(q []byte) {
	if len(q) < int(unsafe.Sizeof(gofuse.InHeader{})) {
		return
	}
	w := d.newWorker()
	w.request, w.owed = q, *headerOf(q)
	markResent(headerOf(q))
	remove := d.running.add(w)
	d.workers.Go(func() {
		defer remove()
		w.answer()
	})
}

// headerOf returns the header at the beginning of a request, in place.
func headerOf(q []byte) *gofuse.InHeader { return (*gofuse.InHeader)(unsafe.Pointer(&q[0])) }
