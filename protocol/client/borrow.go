package client

import (
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/xlators/fop"
)

// A read from a brick on this machine would wake two threads and copy the data three times. So a file that is read much
// borrows the brick's descriptor (pidfd_getfd(2), which takes root), and reads from the page cache itself.
//
// The brick's process does not see such reads. Four rules stand in for it:
//
//   - Only reads with fop.ReadvReq.Kept go past it: no other client changes or moves the file meanwhile.
//   - The brick may have made the file anew, or narrowed the client's rights. So it answers the first read after
//     anything has happened to the file, and one in each second (approval).
//   - A disk that hangs would hold the mount for ever. So what is not in the page cache is asked of the brick.
//   - A descriptor keeps the disk from being unmounted. So it is closed when the connection ends.

const (
	// borrowAfter is with which read of an open file its descriptor is asked for.
	borrowAfter = 8
	// mostBorrowed bounds the descriptors of one connection.
	mostBorrowed = 256
)

// An approval is the last read of an open file that the brick has answered.
type approval struct {
	kept  fop.Kept
	asked time.Time
}

// covers reports whether q may go past the brick. a may be nil.
func (a *approval) covers(q *fop.ReadvReq) bool {
	return a != nil && a.kept == *q.Kept && time.Since(a.asked) < time.Second
}

// borrowed has the descriptors that a session has borrowed.
type borrowed struct {
	lender int // the brick's process; 0: it cannot be reached

	mu  sync.RWMutex   // held for reading while a descriptor is used
	fds map[uint64]int // guarded by mu; by handle; nil: the session is over
}

// add borrows d for a handle. If that fails, the brick goes on reading.
func (b *borrowed) add(handle uint64, d fop.Descriptor) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if _, has := b.fds[handle]; has || b.fds == nil || len(b.fds) >= mostBorrowed || d.Ino == 0 {
		return
	}
	process, err := unix.PidfdOpen(b.lender, 0)
	if err != nil {
		return
	}
	defer unix.Close(process)
	fd, err := unix.PidfdGetfd(process, d.Number, 0)
	if err != nil {
		return
	}
	var st unix.Stat_t
	if unix.Fstat(fd, &st) != nil || st.Dev != d.Dev || st.Ino != d.Ino { // both numbers may be in use again
		unix.Close(fd)
		return
	}
	b.fds[handle] = fd
}

// read answers q, which has Kept; nil: the brick has to.
func (b *borrowed) read(handle uint64, q *fop.ReadvReq) *fop.ReadvReply {
	b.mu.RLock()
	defer b.mu.RUnlock()
	fd, has := b.fds[handle]
	want := min(int64(len(q.Buf)), int64(q.Kept.Iatt.Size)-q.Off)
	if !has || q.Off < 0 || want <= 0 {
		return nil
	}
	n, err := unix.Preadv2(fd, [][]byte{q.Buf}, q.Off, unix.RWF_NOWAIT)
	if err != nil || int64(n) != want {
		return nil
	}
	return &fop.ReadvReply{N: n, Iatt: q.Kept.Iatt, Past: true}
}

// drop closes the descriptor of a handle, if it has one.
func (b *borrowed) drop(handle uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if fd, has := b.fds[handle]; has {
		unix.Close(fd)
		delete(b.fds, handle)
	}
}

// close closes all, for good.
func (b *borrowed) close() {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, fd := range b.fds {
		unix.Close(fd)
	}
	b.fds = nil
}
