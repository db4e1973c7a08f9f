package fuse

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"time"
	"unsafe"

	gofuse "github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

// A kernel's release does not tell whether it still has the fault of lastpage.go: distributions add corrections to old
// releases. So the fault is provoked once, on a filesystem of one file that is attached nowhere. GOFS_PLAIN=probe turns
// that off.

const (
	// probeSize is how long that file is before probeText is written at its end.
	probeSize = 100
	probeText = "this is written at the end"
	// probeWait is how long the kernel may take to write the page back. After that the probe has shown nothing.
	probeWait = 200 * time.Millisecond
	// probeTimeout is after how many seconds the kernel gives the filesystem up. Without it, a process that is killed
	// in the middle would never end: one of its threads waits for another one's answer.
	probeTimeout = 15
)

// probeLastPage reports whether the running kernel keeps what is written at a file's end while it writes the last page
// back. An error means that this is not known. It takes the right to mount.
func probeLastPage() (kept bool, err error) {
	device, root, err := mountNowhere("")
	if err != nil {
		return false, err
	}
	p := newProbeFS()
	var serving sync.WaitGroup
	defer serving.Wait()
	defer unix.Close(root)
	defer device.Close()
	serving.Go(func() { p.serve(device) })

	fd, err := unix.Openat(root, "file", unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return false, fmt.Errorf("open: %w", err)
	}
	defer unix.Close(fd)
	page, err := unix.Mmap(fd, 0, probeSize, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		return false, fmt.Errorf("mmap: %w", err)
	}
	defer func() {
		device.Close() // else munmap may wait for an answer, while no thread of this process can get memory
		unix.Munmap(page)
	}()
	return p.provoke(fd, page)
}

// mountNowhere makes a FUSE filesystem that only the descriptor root leads to. If blockDevice is not empty, the
// filesystem is of type fuseblk.
func mountNowhere(blockDevice string) (device *os.File, root int, err error) {
	fsType := "fuse"
	if blockDevice != "" {
		fsType = "fuseblk"
	}
	fs, err := unix.Fsopen(fsType, unix.FSOPEN_CLOEXEC)
	if err != nil {
		return nil, 0, fmt.Errorf("fsopen: %w", err)
	}
	defer unix.Close(fs)
	fd, err := unix.Open("/dev/fuse", unix.O_RDWR|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, 0, fmt.Errorf("/dev/fuse: %w", err)
	}
	err = errors.Join(
		unix.FsconfigSetString(fs, "source", cmp.Or(blockDevice, "probe")),
		unix.FsconfigSetString(fs, "fd", strconv.Itoa(fd)),
		unix.FsconfigSetString(fs, "rootmode", strconv.FormatInt(unix.S_IFDIR, 8)),
		unix.FsconfigSetString(fs, "user_id", strconv.Itoa(os.Geteuid())),
		unix.FsconfigSetString(fs, "group_id", strconv.Itoa(os.Getegid())),
		unix.FsconfigCreate(fs))
	if err == nil {
		root, err = unix.Fsmount(fs, unix.FSMOUNT_CLOEXEC, unix.MOUNT_ATTR_NOATIME)
	}
	if err != nil {
		unix.Close(fd)
		return nil, 0, fmt.Errorf("mount: %w", err)
	}
	return os.NewFile(uintptr(fd), "/dev/fuse"), root, nil
}

// probeFS has one file of zeros under every name, and stores nothing.
type probeFS struct {
	gofuse.RawFileSystem
	seen        atomic.Uint64 // a bit for each opcode
	writing     chan struct{} // the write of probeText has come, and is not answered yet
	writtenBack chan struct{} // has something in it when the kernel has written the page back
	overlapped  chan bool     // has, after that write, whether the page was written back in the middle of it
}

func newProbeFS() *probeFS {
	return &probeFS{RawFileSystem: gofuse.NewDefaultRawFileSystem(), writing: make(chan struct{}),
		writtenBack: make(chan struct{}, 1), overlapped: make(chan bool, 1)}
}

// hasSeen reports whether the kernel has sent a request with this opcode.
func (p *probeFS) hasSeen(opcode int) bool { return p.seen.Load()&(1<<opcode) != 0 }

// provoke does the two steps that lastpage.go describes. page is a mapping of the file fd.
func (p *probeFS) provoke(fd int, page []byte) (kept bool, err error) {
	got := make([]byte, len(probeText))
	if _, err := unix.Pread(fd, got, 0); err != nil { // so the mapping needs no request
		return false, fmt.Errorf("read: %w", err)
	}
	if err := unix.Madvise(page, unix.MADV_POPULATE_WRITE); err != nil {
		return false, fmt.Errorf("changing the mapping: %w", err)
	}

	var other sync.WaitGroup
	written := make(chan struct{})
	other.Go(func() {
		select {
		case <-p.writing:
			unix.SyncFileRange(fd, 0, probeSize, unix.SYNC_FILE_RANGE_WRITE)
		case <-written:
		}
	})
	_, err = unix.Pwrite(fd, []byte(probeText), probeSize)
	close(written)
	other.Wait()
	if err != nil {
		return false, fmt.Errorf("write: %w", err)
	}
	if !<-p.overlapped {
		return false, errors.New("the page was not written back during the write")
	}

	if _, err := unix.Pread(fd, got, probeSize); err != nil {
		return false, fmt.Errorf("read: %w", err)
	}
	return string(got) == probeText, nil
}

// serve answers the kernel until device is closed.
func (p *probeFS) serve(device *os.File) {
	var answering sync.WaitGroup
	defer answering.Wait()
	defer device.Close() // after an error no request is left waiting
	page := os.Getpagesize()
	server := gofuse.NewProtocolServer(p, &gofuse.MountOptions{MaxWrite: page, MaxReadAhead: page,
		ExtraCapabilities: gofuse.CAP_REQUEST_TIMEOUT, DisabledCapabilities: gofuse.CAP_AUTO_INVAL_DATA,
		Logger: log.New(io.Discard, "", 0)})
	for {
		in, out := make([]byte, frame+page), make([]byte, frame+page)
		n, err := device.Read(in)
		if err != nil {
			return
		}
		p.seen.Or(1 << (*gofuse.InHeader)(unsafe.Pointer(&in[0])).Opcode)
		answering.Go(func() {
			size, _ := server.HandleRequest([][]byte{in[:n]}, [][]byte{out})
			if (*gofuse.InHeader)(unsafe.Pointer(&in[0])).Opcode == opInit { // go-fuse has no option for it
				(*gofuse.InitOut)(unsafe.Pointer(&out[unsafe.Sizeof(gofuse.OutHeader{})])).RequestTimeout = probeTimeout
			}
			if size > 0 {
				device.Write(out[:size])
			}
		})
	}
}

// Lookup finds the file.
func (p *probeFS) Lookup(_ <-chan struct{}, _ *gofuse.InHeader, _ string, out *gofuse.EntryOut) gofuse.Status {
	out.NodeId, out.Attr = 2, gofuse.Attr{Ino: 2, Mode: unix.S_IFREG | 0o600, Nlink: 1, Size: probeSize}
	out.SetAttrTimeout(time.Hour)
	return gofuse.OK
}

// Open lets the file be closed without a request. A child that this process starts closes it before it runs.
func (p *probeFS) Open(_ <-chan struct{}, _ *gofuse.OpenIn, out *gofuse.OpenOut) gofuse.Status {
	out.OpenFlags = gofuse.FOPEN_NOFLUSH
	return gofuse.OK
}

// Read never gives probeText: a program that reads that has it from the kernel's cache.
func (p *probeFS) Read(<-chan struct{}, *gofuse.ReadIn, []byte) (gofuse.ReadResult, gofuse.Status) {
	return gofuse.ReadResultData(make([]byte, probeSize)), gofuse.OK
}

// Write answers the write of probeText when the page has been written back.
func (p *probeFS) Write(_ <-chan struct{}, in *gofuse.WriteIn, data []byte) (uint32, gofuse.Status) {
	if in.WriteFlags&gofuse.WRITE_CACHE != 0 {
		select {
		case p.writtenBack <- struct{}{}:
		default:
		}
		return uint32(len(data)), gofuse.OK
	}
	select {
	case <-p.writtenBack: // too early: the page is clean now
		p.overlapped <- false
		return uint32(len(data)), gofuse.OK
	default:
	}
	close(p.writing)
	select {
	case <-p.writtenBack:
		p.overlapped <- true
	case <-time.After(probeWait):
		p.overlapped <- false
	}
	return uint32(len(data)), gofuse.OK
}
