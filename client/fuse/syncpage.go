package fuse

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"sync"
	"syscall"
	"time"
	"unsafe"

	gofuse "github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/client/recovery"
	"github.com/gofs/gofs/internal/sleep"
)

// Before Linux 6.18 the kernel sends no SYNCFS. But sync and syncfs also write the dirty pages of a filesystem's block
// device, and wait for them. So on such a kernel the mount's loop device is backed by a file that we serve ourselves,
// from a second FUSE filesystem that is attached nowhere, and we keep one page of the device dirty: the sync page.
//
// When the kernel writes that page, we
//
//  1. dirty the device's other page,
//  2. make everything durable that the mount has acknowledged, and
//  3. answer the write.
//
// Invariant: while the mount lasts, there is a page that is dirty, or whose write has not got past step 1. A sync waits
// for that page, so it waits for a step 2 that begins after the call (TestFullSyncWaitsThroughOutage).
//
// The page is dirty even while nothing is unsynced. That costs one empty sync every 30 s, and keeps it out of the path
// of every change.
//
// Complications:
//
//   - The kernel also writes the page by itself, and such a write looks the same. So step 2 does not give up after the
//     outage timeout: the kernel would keep the error, and report a loss to the next syncfs although there was none.
//   - The process may die between steps 1 and 3, and these kernels do not resend requests. So a request is read
//     straight into the Memory, where the next process finds it.
//   - The loop device does one request at a time, and a program that reads it, such as blkid, locks each page until
//     the data comes. Step 1 would wait for that lock, and the read for step 3. So both pages stay in memory
//     (pinPages).
//   - While a sync waits, it holds a lock that closing the loop device needs. A dying process must therefore close the
//     backing filesystem's connection first, which fails the write (TestOldKernel). The kernel releases the files of a
//     dying process from the highest descriptor down, so every process keeps the connection above the loop device.
type syncPage struct {
	pin  *os.File // see pinPages
	loop *os.File
	conn *os.File // /dev/fuse of the backing filesystem
	held *heldRequests
}

// heldRequests are those that a sync or an unmount is waiting for. They are in the Memory's FrontEndArea.
type heldRequests struct {
	page    gofuse.WriteIn  // the beginning of the backing filesystem's request; its Opcode is 0 once it is answered
	dirtied uint64          // the number of the last write for which step 1 was done
	destroy gofuse.InHeader // the mount's own DESTROY, once that has come
}

func heldIn(memory *recovery.Memory) *heldRequests {
	return (*heldRequests)(unsafe.Pointer(&memory.FrontEndArea()[:unsafe.Sizeof(heldRequests{})][0]))
}

// note is called with each request of the mount itself, as the kernel sent it.
func (r *heldRequests) note(h *gofuse.InHeader) {
	if h.Opcode == opDestroy {
		r.destroy = *h
	}
}

// sectorSize is how much of a page is dirtied. The device's blocks may be this small, and each would cause a write.
const sectorSize = 512

// newSyncPage creates a loop device of two clean pages. It returns an error unless umount waits for a filesystem on
// it, and its pages can be written meanwhile. Nothing that reads or writes the device gets an answer afterwards, except
// during whileAnswering or run.
func newSyncPage(memory *recovery.Memory) (_ *syncPage, err error) {
	conn, root, err := mountNowhere("")
	if err != nil {
		return nil, err
	}
	defer unix.Close(root)
	p := &syncPage{conn: conn, held: heldIn(memory)}
	err = p.whileAnswering(func(written <-chan struct{}) error {
		backing, err := unix.Openat(root, "gofs-full-sync", unix.O_RDWR|unix.O_CLOEXEC, 0)
		if err != nil {
			return fmt.Errorf("opening the loop device's file: %w", err)
		}
		defer unix.Close(backing)
		if p.loop, err = newLoopDevice(backing); err != nil {
			return err
		}
		return probeFullSync(p.loop.Name(), func(int, *probeFS) (bool, error) { return p.tryWrite(written) })
	})
	if err == nil {
		err = p.raiseConn()
	}
	if err != nil {
		p.close()
		return nil, err
	}
	return p, nil
}

// tryWrite reports whether the write of a dirty page reaches us. It does not call syncfs, which has always waited for
// such pages: a process that is killed while it waits for its own answer can never exit, and would block every sync.
func (p *syncPage) tryWrite(written <-chan struct{}) (bool, error) {
	if err := errors.Join(p.dirty(0), p.startWrite()); err != nil {
		return false, err
	}
	select {
	case <-written:
		return true, nil
	case <-time.After(probeTimeout * time.Second):
		return false, nil
	}
}

// startWrite has the kernel write the dirty page, and does not wait for that.
func (p *syncPage) startWrite() error {
	return unix.SyncFileRange(int(p.loop.Fd()), 0, 0, unix.SYNC_FILE_RANGE_WRITE)
}

// raiseConn gives the connection a higher descriptor than the loop device has.
func (p *syncPage) raiseConn() error {
	fd, err := unix.FcntlInt(p.conn.Fd(), unix.F_DUPFD_CLOEXEC, int(p.loop.Fd())+1)
	if err != nil {
		return err
	}
	p.conn.Close()
	p.conn = os.NewFile(uintptr(fd), "/dev/fuse")
	return nil
}

func (p *syncPage) close() {
	p.conn.Close()
	p.loop.Close()
	p.pin.Close()
}

// pinPages reads both pages into a pipe that nobody empties. The kernel cannot evict them as long as any process has
// that pipe. It must follow the mount, which drops the device's pages.
func (p *syncPage) pinPages() error {
	r, w, err := os.Pipe()
	if err != nil {
		return err
	}
	defer w.Close()
	p.pin = r
	for off, size := int64(0), os.Getpagesize(); off < 2*int64(size); {
		if n, err := unix.Splice(int(p.loop.Fd()), &off, int(w.Fd()), nil, size, 0); err != nil || n == 0 {
			return fmt.Errorf("reading the loop device: %w", cmp.Or(err, io.ErrUnexpectedEOF))
		}
	}
	return nil
}

// whileAnswering calls f, and meanwhile answers each write at once. written has a token after the first.
func (p *syncPage) whileAnswering(f func(written <-chan struct{}) error) error {
	written := make(chan struct{}, 1)
	var answering sync.WaitGroup
	defer answering.Wait()
	ctx, stop := context.WithCancel(background)
	defer stop()
	answering.Go(func() {
		for p.awaitWrite(ctx) == nil {
			p.answerWrite(nil)
			select {
			case written <- struct{}{}:
			default:
			}
		}
	})
	return f(written)
}

// dirty dirties the page at an offset.
func (p *syncPage) dirty(off int) error {
	_, err := p.loop.WriteAt(make([]byte, sectorSize), int64(off))
	return err
}

// arm establishes the invariant, once the filesystem is mounted.
func (p *syncPage) arm() error {
	if err := p.whileAnswering(func(<-chan struct{}) error { return p.pinPages() }); err != nil {
		return err
	}
	p.reserveDirtyShare(true)
	return p.dirty(0)
}

// reserveDirtyShare gives the loop device a share of the machine's dirty memory, or takes it back. An idle device has
// none, so the kernel would write the page every 5 s instead of every 30 s. It only costs speed if it fails.
func (p *syncPage) reserveDirtyShare(reserve bool) {
	var st unix.Stat_t
	if unix.Fstat(int(p.loop.Fd()), &st) != nil {
		return
	}
	major, minor := unix.Major(uint64(st.Rdev)), unix.Minor(uint64(st.Rdev))
	set := func(name, value string) error {
		return os.WriteFile(fmt.Sprintf("/sys/class/bdi/%d:%d/%s", major, minor, name), []byte(value), 0)
	}
	// Before Linux 6.2 the least share is 1 %, which real disks lose. So only the first few devices get one.
	if !reserve {
		set("min_ratio", "0")
	} else if set("min_ratio_fine", "1000") != nil && minor < 16 { // parts per million
		set("min_ratio", "1")
	}
}

// run takes the three steps for each write, until ctx ends. syncAll is step 2. A write that is waiting then stays
// unanswered, for the next run or for retire.
func (p *syncPage) run(ctx context.Context, syncAll func(context.Context) error, log *slog.Logger) {
	for {
		if err := p.awaitWrite(ctx); err != nil {
			if ctx.Err() == nil {
				log.Error("sync no longer waits for this mount; unmount it and mount it again", "reason", err)
			}
			return
		}
		if p.dirtyOther(ctx, log) != nil {
			return
		}
		if err := syncAll(ctx); ctx.Err() == nil {
			p.answerWrite(err)
		}
	}
}

// dirtyOther is step 1. It fails only if ctx ends, because without a dirty page the next sync would not wait.
//
// It must not be repeated for a write. A second sync locks a page that is dirty again, until its earlier write is done.
func (p *syncPage) dirtyOther(ctx context.Context, log *slog.Logger) error {
	q, other := &p.held.page, 0
	if q.Offset < uint64(os.Getpagesize()) {
		other = os.Getpagesize()
	}
	for backoff := sleep.Doubling(time.Second, time.Minute); p.held.dirtied != q.Unique; {
		err := p.dirty(other)
		if err == nil {
			p.held.dirtied = q.Unique
			break
		}
		log.Error("sync has to wait until the mount's loop device can be written again", "reason", err)
		if err := sleep.For(ctx, backoff.NextBackOff()); err != nil {
			return err
		}
	}
	return nil
}

// retire cleans the device once the mount has ended. The unmount waits for that, and the kernel would log an I/O error
// if the connection closed first. Like tryWrite, it does not wait in the kernel.
func (p *syncPage) retire() {
	p.reserveDirtyShare(false)
	var result error
	if p.held.destroy.Opcode != opDestroy { // it was aborted, so a program may still be calling syncfs
		result = syscall.ENOTCONN
	}
	if q := &p.held.page; q.Opcode == opWrite && p.held.dirtied == q.Unique {
		p.answerWrite(result)
	}
	p.startWrite()
	ctx, cancel := context.WithTimeout(background, 2*time.Second) // an earlier process may have cleaned it
	defer cancel()
	if p.awaitWrite(ctx) == nil {
		p.answerWrite(result)
	}
}

// awaitWrite answers the backing filesystem's requests until a write is held.
func (p *syncPage) awaitWrite(ctx context.Context) error {
	defer context.AfterFunc(ctx, func() { p.conn.SetReadDeadline(time.Unix(1, 0)) })()
	for q := &p.held.page; ; {
		p.conn.SetReadDeadline(time.Time{})
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case q.Opcode == opWrite:
			return nil
		case q.Opcode != 0:
			p.answer(backingReply(q))
		default:
			if err := p.read(); err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
				return err
			}
		}
	}
}

// read waits for a request. It may return nil without one.
func (p *syncPage) read() (err error) {
	raw, err := p.conn.SyscallConn()
	if err != nil {
		return err
	}
	into := [][]byte{bytesOf(&p.held.page), make([]byte, frame+os.Getpagesize())}
	waited := raw.Read(func(fd uintptr) bool {
		_, err = unix.Readv(int(fd), into)
		return err != unix.EAGAIN
	})
	if waited != nil || err == unix.EINTR || err == unix.ENOENT { // ENOENT: its program was killed before
		return waited
	}
	return err
}

// answerWrite is step 3. The loop device turns any error into EIO.
func (p *syncPage) answerWrite(err error) {
	if err != nil {
		p.answer(nil, syscall.EIO)
	} else {
		p.answer(bytesOf(&gofuse.WriteOut{Size: p.held.page.Size}), nil)
	}
}

// answer replies to the held request. The kernel ignores that if it has had a reply, or expects none.
func (p *syncPage) answer(body []byte, err error) {
	var h gofuse.OutHeader
	replyWith(&p.held.page.InHeader, bytesOf(&h), err)
	h.Length += uint32(len(body))
	p.conn.Write(append(bytesOf(&h), body...))
	p.held.page.Opcode = 0
}

// backingReply returns the reply to anything but a write, from a filesystem with one file of zeros under every name.
func backingReply(q *gofuse.WriteIn) ([]byte, error) {
	const forever = 1 << 30 // seconds
	file := gofuse.Attr{Ino: 2, Mode: unix.S_IFREG | 0o600, Nlink: 1, Size: 2 * uint64(os.Getpagesize())}
	switch q.Opcode {
	case opInit:
		return bytesOf(&gofuse.InitOut{Major: 7, Minor: 26, MaxWrite: uint32(os.Getpagesize())}), nil
	case opLookup:
		return bytesOf(&gofuse.EntryOut{NodeId: file.Ino, EntryValid: forever, AttrValid: forever, Attr: file}), nil
	case opGetattr:
		if q.NodeId == gofuse.FUSE_ROOT_ID {
			file = gofuse.Attr{Ino: q.NodeId, Mode: unix.S_IFDIR | 0o700, Nlink: 2}
		}
		return bytesOf(&gofuse.AttrOut{AttrValid: forever, Attr: file}), nil
	case opOpen:
		return bytesOf(&gofuse.OpenOut{OpenFlags: gofuse.FOPEN_DIRECT_IO | gofuse.FOPEN_NOFLUSH}), nil
	case opRead: // it has the layout of a write
		return make([]byte, min(uint64(q.Size), file.Size)), nil
	}
	return nil, syscall.ENOSYS
}

// bytesOf returns the memory of one of the kernel's structures.
func bytesOf[T any](v *T) []byte { return unsafe.Slice((*byte)(unsafe.Pointer(v)), unsafe.Sizeof(*v)) }

// keepSyncPage runs the sync page for this bridge, until the mount ends or stays ends.
func (b *Bridge) keepSyncPage(stays context.Context, p *syncPage) {
	var syncs sync.WaitGroup
	defer syncs.Wait()
	p.run(stays, func(ctx context.Context) error {
		// SyncFS may be waiting for silent bricks, and umount -f must not.
		result := make(chan error, 1)
		syncs.Go(func() { result <- b.syncThroughOutage(ctx) })
		select {
		case err := <-result:
			return err
		case <-ctx.Done():
			return ctx.Err()
		}
	}, b.log)
	if b.mounted.Err() != nil {
		p.retire()
	}
}

// syncThroughOutage calls SyncFS until that has an answer, or ctx ends.
func (b *Bridge) syncThroughOutage(ctx context.Context) error {
	for pacer := b.client.NewPacer(); ; {
		err := b.client.SyncFS()
		if !recovery.IsTransient(err) {
			return err
		}
		if err := pacer.Pause(ctx, recovery.UnattendedSync, err); err != nil {
			return err
		}
	}
}
