package fuse

import (
	"os"
	"syscall"
	"testing"
	"time"

	gofuse "github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/xlators/testing/mem"
	"github.com/gofs/gofs/xlators/xlator"
)

// playKernel returns a device that has not started to read, and the other end of its connection.
func playKernel(t *testing.T) (*device, *os.File) {
	t.Helper()
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		t.Fatal(err)
	}
	brick, err := mem.New(xlator.Env{Name: "m"}, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	kernel, b := os.NewFile(uintptr(fds[1]), "kernel"), New(brick, DefaultOptions())
	kernel.SetDeadline(time.Now().Add(20 * time.Second))
	d, err := newDevice(os.NewFile(uintptr(fds[0]), "device"), nil, b, &gofuse.MountOptions{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		d.leave()
		d.wait()
		b.Close()
		kernel.Close()
	})
	return d, kernel
}

// wantReply reads a reply without a body.
func wantReply(t *testing.T, kernel *os.File, unique uint64, errno syscall.Errno) {
	t.Helper()
	var h gofuse.OutHeader
	if _, err := kernel.Read(bytesOf(&h)); err != nil || h.Unique != unique || h.Status != -int32(errno) {
		t.Fatalf("got %+v, %v; want a reply to request %d with errno %d", h, err, unique, errno)
	}
}

// An unmount can outlast several processes. Each has to answer it by the kernel's number, or umount never returns.
func TestUnmountInheritedTwice(t *testing.T) {
	d, kernel := playKernel(t)
	d.held.destroy = gofuse.InHeader{Opcode: opDestroy, Unique: 2}
	for range 2 {
		destroy := d.held.destroy
		d.inherit(bytesOf(&destroy))
		wantReply(t, kernel, 2, 0)
		d.workers.Wait()
	}
}

// The next process learns of an unmount even if this one has only just read it.
func TestUnmountAbandoned(t *testing.T) {
	d, kernel := playKernel(t)
	destroy := gofuse.InHeader{Opcode: opDestroy, Unique: 2}
	kernel.Write(bytesOf(&destroy))
	w := d.newWorker()
	defer d.running.add(w)()
	if err := w.await(); err != nil {
		t.Fatal(err)
	}
	if d.abandon(); d.held.destroy != destroy {
		t.Errorf("the next process finds %+v", d.held.destroy)
	}
}

// An old kernel reports a signal only once. The next process would go on waiting for the lock, and the program could
// not even be killed.
func TestInterruptedLockWaitIsNotHandedOver(t *testing.T) {
	d, kernel := playKernel(t)
	q := gofuse.LkIn{InHeader: gofuse.InHeader{Opcode: opSetlkw, Unique: 2, NodeId: gofuse.FUSE_ROOT_ID}, Fh: 1}
	q.Lk.Typ = syscall.F_WRLCK
	b := d.bridge
	b.files.put(q.Fh, newHandle(b.nodes.ensure(b.opts.Root), lostFile{syscall.ENOTCONN}, 0))
	b.pauses.interrupt(q.Unique)
	d.leave()
	w := d.newWorker()
	w.request, w.owed = bytesOf(&q), q.InHeader
	if err := w.answer(); err != nil {
		t.Fatal(err)
	}
	wantReply(t, kernel, q.Unique, syscall.EINTR)
}
