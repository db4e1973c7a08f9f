package fuse

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"unsafe"

	gofuse "github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/internal/tuning"
)

const (
	// frame is room for all of a request or an answer but its data.
	frame = 8 << 10
	// smallMessage is up to which size requests and answers are in their worker's own memory.
	smallMessage = 16 << 10
	// maxIdle is how many workers wait for requests at most.
	maxIdle = 8
)

// Opcodes from linux/fuse.h.
const (
	opLookup      = 1
	opForget      = 2
	opGetattr     = 3
	opSetattr     = 4
	opOpen        = 14
	opRead        = 15
	opWrite       = 16
	opRelease     = 18
	opGetxattr    = 22
	opListxattr   = 23
	opFlush       = 25
	opInit        = 26
	opOpendir     = 27
	opReaddir     = 28
	opReleasedir  = 29
	opFsyncdir    = 30
	opSetlkw      = 33
	opInterrupt   = 36
	opDestroy     = 38
	opIoctl       = 39
	opBatchForget = 42
	opReaddirplus = 44
	opSyncfs      = 50
)

// Notices from linux/fuse.h.
const (
	notifyInvalInode = 2
	notifyInvalEntry = 3
	expireOnly       = 1 // a flag of notifyInvalEntry
)

// device is the kernel's end of a mount, /dev/fuse. go-fuse's ProtocolServer decodes requests and encodes answers. Its
// Server, which would also read and write them, cannot go on with a mount whose process has died (see resume).
//
// Small files are many small requests, and waking threads is much of their cost. go-fuse's Server has several threads
// that block in read(2). Workers here wait for requests in the Go runtime's poller, as they do for the bricks' answers.
// So one thread does everything as long as there is work for one only. For a small file a thread goes to sleep less
// often than with go-fuse's Server (BenchmarkDevice). All methods are safe for concurrent use.
type device struct {
	file   *os.File
	raw    syscall.RawConn
	in     *tuning.Reader
	eager  *tuning.EagerReader
	ps     *gofuse.ProtocolServer
	bridge *Bridge
	page   *syncPage // nil if there is none
	held   *heldRequests

	stays context.Context // ends with the mount, or with leave
	stop  context.CancelFunc

	left atomic.Bool // another process goes on

	workers sync.WaitGroup
	running workerSet
	idle    atomic.Int32 // workers that wait for a request
	large   sync.Pool    // of *[]byte, with room for any request; see newLarge
	replies sync.Pool    // of *[]byte, with room for any reply

	reading sync.Mutex // held by the idle worker that reads the next request
}

// attach mounts a new FUSE filesystem on dir: mount(2), and fuse(4) for the options.
func attach(dir, source, fsType string, flags uintptr, options string) (*os.File, error) {
	var st unix.Stat_t
	if err := unix.Stat(dir, &st); err != nil {
		return nil, err
	}
	fd, err := unix.Open("/dev/fuse", unix.O_RDWR|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, fmt.Errorf("/dev/fuse: %w", err)
	}
	options = fmt.Sprintf("fd=%d,rootmode=%o,user_id=%d,group_id=%d,max_read=%d,allow_other%s",
		fd, st.Mode&unix.S_IFMT, os.Geteuid(), os.Getegid(), maxRequest, options)
	if err := unix.Mount(source, dir, fsType, flags, options); err != nil {
		unix.Close(fd)
		return nil, err
	}
	return os.NewFile(uintptr(fd), "/dev/fuse"), nil // not earlier: the poller would see an error
}

// newDevice is for a file that attach returned. b can tell the kernel of changes from then on.
func newDevice(file *os.File, page *syncPage, b *Bridge, opts *gofuse.MountOptions) (*device, error) {
	raw, err := file.SyscallConn()
	if err != nil {
		return nil, err
	}
	in, err := tuning.NewReader(raw)
	if err != nil {
		return nil, err
	}
	d := &device{file: file, raw: raw, in: in, eager: tuning.NewEagerReader(raw),
		ps: gofuse.NewProtocolServer(b, opts), bridge: b, page: page, held: heldIn(b.memory)}
	d.stays, d.stop = context.WithCancel(b.mounted)
	d.large.New = func() any { return new(newLarge()) }
	d.replies.New = func() any { return new(make([]byte, frame+maxRequest)) }
	b.device.Store(d)
	return d, nil
}

// newLarge returns a buffer for the largest request, all of whose pages exist. The kernel cannot fault one in for a
// process that has been killed, and would fail the request that it is delivering with EIO, instead of keeping it for
// the next process.
func newLarge() []byte {
	b := make([]byte, frame+maxRequest)
	for i := 0; i < len(b); i += os.Getpagesize() {
		b[i] = 1
	}
	return b
}

// serve begins to answer the kernel's requests with b.
func serve(file *os.File, page *syncPage, b *Bridge, opts *gofuse.MountOptions) (*device, error) {
	d, err := newDevice(file, page, b, opts)
	if err != nil {
		return nil, err
	}
	// The first request says what the kernel can do, and it sends no other before the answer.
	w := d.newWorker()
	err = w.await()
	if err == nil {
		b.memory.SetHandshake(w.request)
	}
	if err == nil {
		err = w.answer()
	}
	if err == nil && page != nil {
		err = page.arm()
	}
	if err != nil {
		d.in.Close()
		return nil, fmt.Errorf("the kernel's first request: %w", err)
	}
	d.start()
	return d, nil
}

// start begins to read requests.
func (d *device) start() {
	d.idle.Store(1)
	d.workers.Go(d.work)
	if d.page != nil {
		d.workers.Go(func() { d.bridge.keepSyncPage(d.stays, d.page) })
	}
}

// notifyResend is FUSE_NOTIFY_RESEND, of Linux 6.9.
const notifyResend = 7

// resendMessage asks the kernel to queue again the requests that have been read and not answered.
func resendMessage() []byte {
	m := gofuse.OutHeader{Status: notifyResend}
	m.Length = uint32(unsafe.Sizeof(m))
	return bytesOf(&m)
}

// resume goes on where the process ended that file had been served by. The kernel resends the requests that were not
// answered. If it cannot, we know only of an unmount and of those that were saved in a live upgrade.
func resume(file *os.File, page *syncPage, b *Bridge, opts *gofuse.MountOptions) (*device, error) {
	first := b.memory.Handshake()
	if first == nil {
		return nil, errors.New("the previous mount process did not save the kernel's INIT request")
	}
	d, err := newDevice(file, page, b, opts)
	if err != nil {
		return nil, err
	}
	// go-fuse has to know what the kernel can do; the kernel has the answer already.
	if _, st := d.ps.HandleRequest([][]byte{bytes.Clone(first)}, [][]byte{make([]byte, smallMessage)}); !st.Ok() {
		d.in.Close()
		return nil, fmt.Errorf("the kernel's first request: %w", syscall.Errno(st))
	}
	err = d.write(resendMessage())
	if err != nil && err != syscall.EINVAL {
		d.in.Close()
		return nil, fmt.Errorf("asking the kernel to resend requests: %w", err)
	}
	if saved := b.memory.TakeRequests(); err != nil {
		if destroy := d.held.destroy; destroy.Opcode == opDestroy {
			saved = append(saved, bytesOf(&destroy))
		}
		for _, q := range saved {
			d.inherit(q)
		}
	}
	d.start()
	return d, nil
}

// wait returns when the filesystem is unmounted and the last request answered.
func (d *device) wait() {
	d.workers.Wait()
	d.in.Close()
	d.file.Close()
	if d.stop(); d.page != nil {
		d.page.close()
	}
}

// work reads and answers requests, while another worker waits for the next. Waking that one would cost more than most
// requests do. So a worker that has answered takes the next request itself, if that comes soon (tuning.EagerReader).
func (d *device) work() {
	w := d.newWorker()
	defer d.running.add(w)()
	for {
		if w.await() != nil { // unmounted: the other workers get the same error
			if !d.left.Load() {
				d.bridge.unmounted()
			}
			return
		}
		if d.idle.Add(-1) == 0 {
			d.idle.Add(1)
			d.workers.Go(d.work)
		}
		w.answer() // fails if the program that asked was killed
		for w.read(d.eager) == nil {
			w.answer()
		}
		if d.idle.Add(1) > maxIdle {
			d.idle.Add(-1)
			return
		}
	}
}

// A worker has the memory for one request at a time, and for its answer.
type worker struct {
	d       *device
	in, out []byte  // for small requests and answers
	request []byte  // the one that was read last
	large   *[]byte // of device.large, if request is in it; else nil

	mu   sync.Mutex      // is held while a request is read, and while it is answered or saved
	owed gofuse.InHeader // the request's header as the kernel sent it; its Opcode is 0 once that has happened
}

func (d *device) newWorker() *worker {
	return &worker{d: d, in: make([]byte, smallMessage), out: make([]byte, smallMessage)}
}

// await waits for a request, and fails when the filesystem is unmounted.
func (w *worker) await() error {
	w.d.reading.Lock()
	defer w.d.reading.Unlock()
	for {
		switch err := w.read(w.d.in); err {
		case syscall.EINTR, syscall.ENOENT, io.ErrUnexpectedEOF: // ENOENT: its program was killed before
		default:
			return err
		}
	}
}

// read reads a request. The kernel wants room for the largest one, and a request that waits for a brick would keep all
// of that buffer. So a small one is copied out.
func (w *worker) read(from io.Reader) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.d.left.Load() {
		return os.ErrDeadlineExceeded
	}
	large := w.d.large.Get().(*[]byte)
	n, err := from.Read(*large)
	if n > len(w.in) {
		w.request, w.large = (*large)[:n], large
	} else {
		w.request = append(w.in[:0], (*large)[:n]...)
		w.d.large.Put(large)
	}
	if n < int(unsafe.Sizeof(w.owed)) {
		return cmp.Or(err, io.ErrUnexpectedEOF)
	}
	w.owed = *headerOf(w.request)
	w.d.held.note(&w.owed)
	return nil
}

// answer has the request done that was read last.
func (w *worker) answer() error {
	d, h, out := w.d, headerOf(w.request), w.out
	if need := frame + answerSize(h, len(w.request)); need > len(out) {
		large := d.replies.Get().(*[]byte)
		defer d.replies.Put(large)
		out = *large
	}
	n, err := d.execute(w.request, out, w.owed.Unique)
	if err == errLeft {
		w.save()
	} else if n > 0 && h.Opcode == opWrite && (*gofuse.OutHeader)(unsafe.Pointer(&out[0])).Status != 0 {
		d.bridge.dropRefused((*gofuse.WriteIn)(unsafe.Pointer(h)))
	}
	return cmp.Or(w.finish(out[:n]), err)
}

// finish sends a reply, unless that is empty or the request has been saved, and frees the request's memory.
func (w *worker) finish(reply []byte) (err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(reply) > 0 && w.owed.Opcode != 0 {
		(*gofuse.OutHeader)(unsafe.Pointer(&reply[0])).Unique = w.owed.Unique
		err = w.d.write(reply)
	}
	if w.large != nil {
		w.d.large.Put(w.large)
	}
	w.request, w.large, w.owed.Opcode = nil, nil, 0
	return err
}

// answerSize is how much data the kernel wants at most in the answer to a request of n bytes.
func answerSize(h *gofuse.InHeader, n int) int {
	size := uint32(0)
	switch p := unsafe.Pointer(h); h.Opcode {
	case opRead, opReaddir, opReaddirplus:
		if n >= int(unsafe.Sizeof(gofuse.ReadIn{})) {
			size = (*gofuse.ReadIn)(p).Size
		}
	case opGetxattr, opListxattr:
		if n >= int(unsafe.Sizeof(gofuse.GetXAttrIn{})) {
			size = (*gofuse.GetXAttrIn)(p).Size
		}
	case opIoctl:
		size = smallMessage
	}
	return int(size)
}

// write gives the kernel a message. That may make it wait, even for this process's answer to something else.
func (d *device) write(p []byte) error {
	var errno syscall.Errno
	err := d.raw.Control(func(fd uintptr) {
		_, _, errno = syscall.Syscall(syscall.SYS_WRITE, fd, uintptr(unsafe.Pointer(&p[0])), uintptr(len(p)))
	})
	if err == nil && errno != 0 {
		return errno
	}
	return err
}

// invalidate has the kernel forget the attributes of a node and the pages in a range; off below 0: none; length 0: all
// from off on. ENOENT: the kernel does not know the node.
func (d *device) invalidate(node uint64, off, length int64) error {
	m := struct {
		gofuse.OutHeader
		gofuse.NotifyInvalInodeOut
	}{gofuse.OutHeader{Status: notifyInvalInode}, gofuse.NotifyInvalInodeOut{Ino: node, Off: off, Length: length}}
	m.OutHeader.Length = uint32(unsafe.Sizeof(m))
	if off == 0 && length == 0 { // the kernel may have pages to write
		return d.writeAndWait(bytesOf(&m))
	}
	return d.write(bytesOf(&m))
}

// writeAndWait is write for a message that is likely to wait for this process's answers.
func (d *device) writeAndWait(p []byte) (err error) {
	closed := d.raw.Control(func(fd uintptr) {
		err = tuning.WaitingSyscall(syscall.SYS_WRITE, fd, uintptr(unsafe.Pointer(&p[0])), uintptr(len(p)))
	})
	return cmp.Or(closed, err)
}

// expiresNames reports whether the kernel has expire. An older one would drop the name, and with it whatever is mounted
// below.
func (d *device) expiresNames() bool {
	var first gofuse.InitIn
	copy(bytesOf(&first), d.bridge.memory.Handshake())
	return first.Flags64()&gofuse.CAP_HAS_EXPIRE_ONLY != 0
}

// expire has the kernel look a name up before it next follows it. It waits for the lock of the directory.
func (d *device) expire(dir uint64, name string) error {
	m := struct {
		gofuse.OutHeader
		dir           uint64
		length, flags uint32
	}{gofuse.OutHeader{Status: notifyInvalEntry}, dir, uint32(len(name)), expireOnly}
	m.OutHeader.Length = uint32(int(unsafe.Sizeof(m)) + len(name) + 1)
	return d.write(slices.Concat(bytesOf(&m), []byte(name), []byte{0}))
}

// inPlace is what was read into the memory that the answer is in.
type inPlace []byte

func (r inPlace) Size() int                            { return len(r) }
func (r inPlace) Done()                                {}
func (r inPlace) Bytes([]byte) ([]byte, gofuse.Status) { return r, gofuse.OK }
func (r inPlace) Readv(dst [][]byte) (int, gofuse.Status) {
	if len(r) > 0 && len(dst) == 1 && &dst[0][0] != &r[0] {
		copy(dst[0], r) // go-fuse gave other memory to read into
	}
	return len(r), gofuse.OK
}
