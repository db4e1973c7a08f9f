package fuse_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/client/fuse"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// TestDirectWriteSeen: a read through the kernel's cache sees what was written past it before, also while other
// programs read the same pages all the time.
func TestDirectWriteSeen(t *testing.T) {
	const size = 4096
	ctx := newAIO(t)
	for _, w := range []struct {
		name  string
		flags int
		write func(f *os.File, b []byte, off int64) (at int64, err error)
	}{
		{"pwrite", unix.O_DIRECT,
			func(f *os.File, b []byte, off int64) (int64, error) { _, err := f.WriteAt(b, off); return off, err }},
		{"aio", unix.O_DIRECT, func(f *os.File, b []byte, off int64) (int64, error) {
			return off,
				ctx.write(f, b, off)
		}},
		{"append", unix.O_APPEND, func(f *os.File, b []byte, _ int64) (int64, error) {
			at := must(f.Stat()).Size()
			_, err := f.Write(b)
			return at, err
		}},
	} {
		t.Run(w.name, func(t *testing.T) {
			v := newVolume(t, fuse.DefaultOptions())
			name := v.dir + "/f"
			check(t, "write", os.WriteFile(name, make([]byte, size), 0o644))
			r := must(os.Open(name))
			defer r.Close()
			var end atomic.Bool
			var readers sync.WaitGroup
			defer readers.Wait()
			defer end.Store(true) // also after a failure, or they starve all later tests
			for range 2 {
				readers.Go(func() {
					for b := make([]byte, size); !end.Load(); {
						r.ReadAt(b, 0)
					}
				})
			}
			f := must(os.OpenFile(name, os.O_WRONLY|w.flags, 0))
			defer f.Close()
			for i := range uint64(300) {
				at, err := w.write(f, binary.LittleEndian.AppendUint64(nil, i), int64(i*8%size))
				check(t, "write", err)
				b := make([]byte, 8)
				if _, err := r.ReadAt(b, at); err != nil || binary.LittleEndian.Uint64(b) != i {
					t.Errorf("read %d, %v after %d was written", binary.LittleEndian.Uint64(b), err, i)
					break
				}
			}
		})
	}
}

// aio is a context of the kernel's asynchronous I/O, which databases and virtual machines use.
type aio uintptr

func newAIO(t *testing.T) aio {
	var ctx aio
	if _, _, errno := unix.Syscall(unix.SYS_IO_SETUP, 1, uintptr(unsafe.Pointer(&ctx)), 0); errno != 0 {
		t.Fatal("io_setup:", errno)
	}
	t.Cleanup(func() { unix.Syscall(unix.SYS_IO_DESTROY, uintptr(ctx), 0, 0) })
	return ctx
}

// write writes b and waits until that is done: io_submit(2) and io_getevents(2).
func (ctx aio) write(f *os.File, b []byte, off int64) error {
	// struct iocb and struct io_event of linux/aio_abi.h
	type iocb struct {
		_        [2]uint64
		op       uint16
		_        int16
		fd       uint32
		buf, len uint64
		off      int64
		_        [3]uint64
	}
	type event struct {
		data, obj uint64
		res, res2 int64
	}
	const pwrite = 1
	cb := &iocb{op: pwrite, fd: uint32(f.Fd()), buf: uint64(uintptr(unsafe.Pointer(&b[0]))), len: uint64(len(b)),
		off: off}
	// The collector does not see the address in cb, and could give b to others before the kernel has read it.
	var pinned runtime.Pinner
	pinned.Pin(&b[0])
	pinned.Pin(cb)
	defer pinned.Unpin()
	if _, _, errno := unix.Syscall(unix.SYS_IO_SUBMIT, uintptr(ctx), 1, uintptr(unsafe.Pointer(&cb))); errno != 0 {
		return errno
	}
	var e event
	errno := syscall.EINTR // any signal of the Go runtime ends the wait
	for errno == syscall.EINTR {
		_, _, errno = unix.Syscall6(unix.SYS_IO_GETEVENTS, uintptr(ctx), 1, 1, uintptr(unsafe.Pointer(&e)), 0, 0)
	}
	if errno != 0 {
		return errno
	}
	if e.res < 0 {
		return syscall.Errno(-e.res)
	}
	return nil
}

// heldWrites is a brick whose writes wait until open is closed.
type heldWrites struct {
	xlator.Xlator
	waiting atomic.Int32
	open    chan struct{}
}

func (b *heldWrites) Open(ctx context.Context, q *fop.OpenReq) (*xlator.OpenReply, error) {
	r, err := b.Xlator.Open(ctx, q)
	if err == nil {
		r.File = heldFile{r.File, b}
	}
	return r, err
}

type heldFile struct {
	xlator.File
	b *heldWrites
}

func (f heldFile) Writev(ctx context.Context, q *fop.WritevReq) (*fop.WritevReply, error) {
	f.b.waiting.Add(1)
	<-f.b.open
	return f.File.Writev(ctx, q)
}

// TestReadBehindDirectWrites: asynchronous writes have all places that the kernel has for such requests. A reader locks
// their pages, and waits for a place. If the writes all waited for the pages, the mount would hang for ever.
func TestReadBehindDirectWrites(t *testing.T) {
	const places, page = 64, 4096
	brick := &heldWrites{open: make(chan struct{})}
	v := newVolumeOn(t, fuse.DefaultOptions(), func(t testing.TB, env xlator.Env) xlator.Xlator {
		brick.Xlator = memBrick(t, env)
		return brick
	})
	name := v.dir + "/f"
	check(t, "write", os.WriteFile(name, make([]byte, 16*places*page), 0o644))
	r, w := must(os.Open(name)), must(os.OpenFile(name, os.O_WRONLY|unix.O_DIRECT, 0))
	defer r.Close()
	defer w.Close()
	must(r.ReadAt(make([]byte, 1), 0))
	check(t, "fadvise", unix.Fadvise(int(r.Fd()), 0, 0, unix.FADV_DONTNEED))
	var programs sync.WaitGroup
	for i := range int64(places) {
		ctx := newAIO(t)
		programs.Go(func() {
			if err := ctx.write(w, bytes.Repeat([]byte{1}, page), i*page); err != nil {
				t.Error(err)
			}
		})
	}
	for end := time.Now().Add(10 * time.Second); brick.waiting.Load() < places && time.Now().Before(end); {
		time.Sleep(time.Millisecond)
	}
	got := make([]byte, places*page)
	programs.Go(func() { r.ReadAt(got, 0) })
	time.Sleep(200 * time.Millisecond) // nothing tells that the reader waits
	close(brick.open)
	abort := time.AfterFunc(20*time.Second, func() { unix.Unmount(v.dir, unix.MNT_FORCE) })
	programs.Wait()
	if !abort.Stop() {
		t.Fatal("the mount hung")
	}
	if _, err := r.ReadAt(got, 0); err != nil || bytes.IndexByte(got, 0) >= 0 {
		t.Errorf("old data at %d, or %v", bytes.IndexByte(got, 0), err)
	}
}

// TestMappingAfterClosedLock: a lock of an open file description has ended with its file. It does not count as another
// program's when the next lock is given up, and what was written in a mapping is on the brick then.
func TestMappingAfterClosedLock(t *testing.T) {
	v := newVolume(t, fuse.DefaultOptions())
	name := v.dir + "/f"
	check(t, "write", os.WriteFile(name, []byte("old"), 0o644))
	f, closed := must(os.OpenFile(name, os.O_RDWR, 0)), must(os.OpenFile(name, os.O_RDWR, 0))
	defer f.Close()
	check(t, "lock", unix.FcntlFlock(closed.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_WRLCK}))
	closed.Close()
	check(t, "lock", unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLKW, &unix.Flock_t{Type: unix.F_WRLCK}))
	newMapping(t, f, 3).store(0, "new")
	check(t, "unlock", unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_UNLCK}))
	q := fop.Req{Caller: &fop.Caller{}}
	g := must(v.brick.Lookup(t.Context(), &fop.LookupReq{Req: q, Parent: fop.RootGFID, Name: "f"})).Iatt.GFID
	other := must(v.brick.Open(t.Context(), &fop.OpenReq{Req: q, GFID: g})).File
	defer other.Close()
	got := make([]byte, 3)
	if must(other.Readv(t.Context(), &fop.ReadvReq{Req: q, Buf: got})); string(got) != "new" {
		t.Errorf("the next holder of the lock reads %q", got)
	}
}
