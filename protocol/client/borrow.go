package client

import (
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/internal/disk/blocksum"
	"github.com/gofs/gofs/xlators/fop"
)

// A read from a brick on this machine would wake two threads and copy the data three times. So a file that is read much
// borrows the brick's descriptor (pidfd_getfd(2), which takes root), and reads from the page cache itself.
//
// The brick's process does not see such reads. Five rules stand in for it:
//
//   - Only reads with fop.ReadvReq.Cached go past it: no other client changes or moves the file meanwhile.
//   - The brick may have made the file anew, or narrowed the client's rights. So it answers the first read after
//     anything has happened to the file, and one in each second (approval).
//   - A disk that hangs would hold the mount for ever. So what is not in the page cache is asked of the brick.
//   - A descriptor keeps the disk from being unmounted. So it is closed when the connection ends.
//   - A brick that keeps checksums lends their table too, and whatever that does not confirm is asked of the brick.

const (
	// borrowAfter is from which read of an open file on its descriptor is asked for.
	borrowAfter = 8
	// mostBorrowed bounds the descriptors of one connection.
	mostBorrowed = 256
)

// An approval is the last read of an open file that the brick has answered.
type approval struct {
	kept  fop.Cached
	asked time.Time
}

// covers reports whether q may go past the brick. a may be nil.
func (a *approval) covers(q *fop.ReadvReq) bool {
	return a != nil && a.kept == *q.Cached && time.Since(a.asked) < time.Second
}

// borrowed has the descriptors that a session has borrowed.
type borrowed struct {
	lender int // the brick's process; 0: it cannot be reached

	mu  sync.RWMutex    // held for reading while a descriptor is used
	fds map[uint64]loan // guarded by mu; by handle; nil: the session is over
}

// A loan is what was borrowed for one open file.
type loan struct {
	offer      [2]fop.Descriptor // as the brick described data and sums
	data, sums cachedFile
}

// A cachedFile is a descriptor that reads only from the page cache, or -1.
type cachedFile int

func (fd cachedFile) ReadAt(buf []byte, off int64) (int, error) {
	return unix.Preadv2(int(fd), [][]byte{buf}, off, unix.RWF_NOWAIT)
}

func (l loan) close() {
	for _, fd := range []cachedFile{l.data, l.sums} {
		if fd >= 0 {
			unix.Close(int(fd))
		}
	}
}

// update borrows what a reply offers for a handle, unless that is the same as before. The offer changes when checksums
// are turned on. If borrowing fails, the brick goes on reading.
func (b *borrowed) update(handle uint64, r *fop.ReadvReply) {
	offer := [2]fop.Descriptor{r.Lent, r.LentSums}
	b.mu.RLock()
	same := b.fds[handle].offer == offer
	b.mu.RUnlock()
	if same {
		return
	}
	b.drop(handle)
	b.mu.Lock()
	defer b.mu.Unlock()
	if _, has := b.fds[handle]; !has && b.fds != nil && len(b.fds) < mostBorrowed {
		b.fds[handle] = loan{offer, b.borrow(r.Lent), b.borrow(r.LentSums)}
	}
}

func (b *borrowed) borrow(d fop.Descriptor) cachedFile {
	if d.Ino == 0 {
		return -1
	}
	process, err := unix.PidfdOpen(b.lender, 0)
	if err != nil {
		return -1
	}
	defer unix.Close(process)
	fd, err := unix.PidfdGetfd(process, d.Number, 0)
	if err != nil {
		return -1
	}
	var st unix.Stat_t
	if unix.Fstat(fd, &st) != nil || st.Dev != d.Dev || st.Ino != d.Ino { // both numbers may be in use again
		unix.Close(fd)
		return -1
	}
	return cachedFile(fd)
}

// read serves q, which has Cached set, or returns nil if the brick has to.
func (b *borrowed) read(handle uint64, q *fop.ReadvReq) *fop.ReadvReply {
	b.mu.RLock()
	defer b.mu.RUnlock()
	l, has := b.fds[handle]
	want := min(int64(len(q.Buf)), int64(q.Cached.Iatt.Size)-q.Off)
	if !has || l.data < 0 || q.Off < 0 || want <= 0 {
		return nil
	}
	n, err := l.data.ReadAt(q.Buf, q.Off)
	if err != nil || int64(n) != want || l.offer[1].Ino != 0 && !blocksum.Proves(l.sums, q.Off, q.Buf[:n]) {
		return nil
	}
	return &fop.ReadvReply{N: n, Iatt: q.Cached.Iatt, Past: true, Local: true}
}

// drop closes the descriptor of a handle, if it has one.
func (b *borrowed) drop(handle uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if l, has := b.fds[handle]; has {
		l.close()
		delete(b.fds, handle)
	}
}

// close closes all, for good.
func (b *borrowed) close() {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, l := range b.fds {
		l.close()
	}
	b.fds = nil
}
