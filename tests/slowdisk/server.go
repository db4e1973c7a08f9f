package slowdisk

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
)

// orderVariable has the order of a process that is to serve a disk, as JSON.
const orderVariable = "GOFS_SLOW_DISK"

const servedName = "disk"

// An order says what to serve: the file Image, under the name servedName in the mount point At.
type order struct {
	Timing    Timing
	Image, At string
	Log       string // the file in which writes and flushes are recorded, "" for none
}

// ServeIfOrdered must come first in the TestMain of a package that calls New or Record. In a process that these have
// started, it does not return. The test's own process could not serve the disk: it would never end while it waited for
// that.
func ServeIfOrdered() {
	text := os.Getenv(orderVariable)
	if text == "" {
		return
	}
	if err := serve(text); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(0)
}

// serve closes standard output when the disk is ready, and returns when standard input has been closed.
func serve(text string) error {
	var o order
	if err := json.Unmarshal([]byte(text), &o); err != nil {
		return err
	}
	image, err := os.OpenFile(o.Image, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	// The last process to leave a mount namespace unmounts everything, and does so before it closes /dev/fuse. If that
	// were this one, it would wait for its own answers for ever. A descriptor keeps the namespace until all are closed.
	if _, err := syscall.Open("/proc/self/ns/mnt", syscall.O_RDONLY|syscall.O_CLOEXEC, 0); err != nil {
		return err
	}
	root, served := new(fs.Inode), &file{image: image, queue: queue{Timing: o.Timing}}
	if o.Log != "" {
		if served.log.to, err = os.Create(o.Log); err != nil {
			return err
		}
	}
	options := &fs.Options{OnAdd: func(ctx context.Context) {
		root.AddChild(servedName, root.NewPersistentInode(ctx, served, fs.StableAttr{}), false)
	}}
	options.DirectMountStrict, options.DisableXAttrs, options.DisableSplice = true, true, true
	options.MaxWrite = 1 << 20
	if _, err := fs.Mount(o.At, root, options); err != nil {
		return err
	}
	os.Stdout.Close()
	_, err = io.Copy(io.Discard, os.Stdin)
	return err
}

// A file is an image behind a queue.
type file struct {
	fs.Inode
	image *os.File
	queue queue
	log   recorder
}

func (f *file) Getattr(_ context.Context, _ fs.FileHandle, out *fuse.AttrOut) syscall.Errno {
	var st syscall.Stat_t
	err := syscall.Fstat(int(f.image.Fd()), &st)
	out.FromStat(&st)
	out.SetTimeout(time.Hour)
	return fs.ToErrno(err)
}

func (*file) Open(context.Context, uint32) (fs.FileHandle, uint32, syscall.Errno) {
	return nil, fuse.FOPEN_DIRECT_IO, 0
}

func (f *file) Read(_ context.Context, _ fs.FileHandle, p []byte, off int64) (fuse.ReadResult, syscall.Errno) {
	time.Sleep(f.queue.read(off, len(p)))
	return fuse.ReadResultFd(f.image.Fd(), off, len(p)), 0
}

func (f *file) Write(_ context.Context, _ fs.FileHandle, p []byte, off int64) (uint32, syscall.Errno) {
	time.Sleep(f.queue.write(off, len(p)))
	n, err := f.image.WriteAt(p, off)
	if err == nil {
		err = f.log.add(off, p)
	}
	return uint32(n), fs.ToErrno(err)
}

func (f *file) Fsync(context.Context, fs.FileHandle, uint32) syscall.Errno {
	time.Sleep(f.queue.flush())
	return fs.ToErrno(f.log.add(0, nil))
}
