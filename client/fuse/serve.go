package fuse

import (
	"cmp"
	"fmt"
	"log"
	"os"
	"runtime/debug"
	"slices"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/client/recovery"
)

// maxRequest is the largest read and write, in bytes.
const maxRequest = 1 << 20

// MountOptions say how a Bridge is attached to a directory.
type MountOptions struct {
	// Source is what the mount table shows: SERVER:/VOLUME.
	Source string
	// Flags are mount(2)'s: MS_RDONLY, MS_NOEXEC and so on. MS_NODEV and MS_NOSUID are
	// not added.
	Flags uintptr
	// Labels are SELinux's options, each behind a comma: ,context="u:r:t".
	Labels string
	// AsGlusterFS gives the mount the type fuse.glusterfs, which libvirt takes for shared storage. That rules out
	// FullSync, which needs the type fuseblk.
	AsGlusterFS bool

	// FullSync asks for a mount that sync, syncfs and umount wait for. That is not possible everywhere, so check
	// Mount.HasFullSync. The process must have called PinMountNamespace.
	FullSync bool
	// SyncPage makes such a mount work as on a kernel before 6.18, so that this can be tested on any.
	SyncPage bool

	NoReaddirplus       bool
	WritebackCache      bool // the kernel collects writes; they may be lost
	MaxBackground       int  // requests of the kernel's own at once
	CongestionThreshold int
}

// A Mount is a mounted Bridge.
type Mount struct {
	device *device
	dir    string
	dev    uint64 // the filesystem's device number; 0: not known
}

// protocol returns what go-fuse is to know of a mount, and the kernel's options for it. The caller has set
// lastPageAtRisk.
func (b *Bridge) protocol(o MountOptions) (opts *fuse.MountOptions, options string) {
	opts = &fuse.MountOptions{
		MaxWrite: maxRequest, MaxReadAhead: maxRequest,
		MaxBackground: o.MaxBackground, CongestionThreshold: o.CongestionThreshold,
		EnableLocks: true, EnableAcl: b.opts.ACL, DisableReadDirPlus: o.NoReaddirplus,
		// the second is what the first wants; attach says so to the kernel
		IDMappedMount: !b.needsUsers(), Options: []string{"default_permissions"},
		// The umask is applied on the brick, where the parent's default ACL is known. The
		// kernel asks for attributes in listings where programs want them.
		ExtraCapabilities: fuse.CAP_DONT_MASK | fuse.CAP_READDIRPLUS_AUTO | fuse.CAP_EXPORT_SUPPORT |
			fuse.CAP_ASYNC_DIO | fuse.CAP_DIRECT_IO_ALLOW_MMAP,
		Logger: log.New(logWriter{b}, "", 0),
		PanicHandler: func(p any) fuse.Status {
			b.log.Error("panic in a request", "panic", p, "stack", string(debug.Stack()))
			return fuse.EIO
		},
	}
	if !b.lastPageAtRisk {
		// The bridge clears set-user-id bits, which spares the kernel a getxattr before each write.
		opts.ExtraCapabilities |= fuse.CAP_HANDLE_KILLPRIV_V2
	}
	if !b.opts.ACL {
		options = ",default_permissions"
	}
	options += o.Labels
	if o.WritebackCache {
		opts.ExtraCapabilities |= fuse.CAP_WRITEBACK_CACHE
		b.writeback = true
	}
	if o.MaxBackground == 0 {
		opts.MaxBackground = 64
	}
	b.places = int64(opts.MaxBackground)
	return opts, options
}

// Mount attaches the bridge to dir and begins to answer the kernel. It takes root.
func (b *Bridge) Mount(dir string, o MountOptions) (*Mount, error) {
	b.lastPageAtRisk = mayLoseLastPage(o) && !b.keepsLastPage()
	opts, options := b.protocol(o)
	source, flags := cmp.Or(o.Source, "gofs"), o.Flags|b.opts.SyncFlags()
	var file *os.File
	var page *syncPage
	var err error
	fsType := "fuse.gofs"
	if o.AsGlusterFS {
		fsType = "fuse.glusterfs"
	}
	if o.FullSync {
		if file, page, err = b.attachWithFullSync(dir, source, flags, options, o.SyncPage); err != nil {
			b.log.Info("sync and umount cannot be made to wait for this mount", "reason", err)
		}
	}
	if file == nil {
		file, err = attach(dir, source, fsType, flags, options)
	}
	if err != nil {
		return nil, fmt.Errorf("mount on %s: %w", dir, err)
	}
	m := &Mount{dir: dir}
	if m.device, err = serve(file, page, b, opts); err != nil {
		kernelOf(file, page).Close()
		detach(dir, 0)
		return nil, fmt.Errorf("mount on %s: %w", dir, err)
	}
	m.dev = devOf(dir)
	b.memory.SetDev(m.dev)
	raiseReadAhead(dir)
	refusePoll(dir)
	return m, nil
}

// refusePoll has the kernel ask once whether files can be polled. The answer is no, and the kernel does not ask again.
// Without it, this process would hang when it opens a file of its own mount, as tests do. The Go runtime's poller would
// wait for an answer that only the poller can deliver. go-fuse answers for a file of this name itself.
func refusePoll(dir string) {
	fd, err := unix.Open(dir+"/.go-fuse-epoll-hack", unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return
	}
	defer unix.Close(fd)
	unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, 0)
}

// Dev returns the device number of the mounted filesystem, or 0 if it is not known.
func (m *Mount) Dev() uint64 { return m.dev }

// Kernel returns the kernel's end of the mount. The files stay the Mount's.
func (m *Mount) Kernel() Kernel { return kernelOf(m.device.file, m.device.page) }

// A Kernel is the kernel's end of a mount, as one to MaxKernelFiles open files. As long as a process has them open,
// another one can take the mount up with Bridge.Resume. Their descriptors must rise in this order in every process
// (see syncPage), as they do when they are inherited or come through a socket.
type Kernel []*os.File

// MaxKernelFiles counts /dev/fuse and the three files of a sync page.
const MaxKernelFiles = 4

func kernelOf(device *os.File, page *syncPage) Kernel {
	if page == nil {
		return Kernel{device}
	}
	return Kernel{device, page.pin, page.loop, page.conn}
}

func (k Kernel) device() *os.File { return k[0] }

// syncPage returns nil if the mount has none.
func (k Kernel) syncPage(memory *recovery.Memory) *syncPage {
	if len(k) < MaxKernelFiles {
		return nil
	}
	return &syncPage{pin: k[1], loop: k[2], conn: k[3], held: heldIn(memory)}
}

// Close closes the files.
func (k Kernel) Close() {
	for _, f := range slices.Backward(k) {
		f.Close()
	}
}

// IsUnmounted reports whether the filesystem is unmounted, or its connection aborted.
func (k Kernel) IsUnmounted() (unmounted bool) {
	raw, err := k.device().SyscallConn()
	if err != nil {
		return true
	}
	raw.Control(func(fd uintptr) {
		p := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}
		_, err := unix.Poll(p, 0)
		unmounted = err == nil && p[0].Revents&unix.POLLERR != 0
	})
	return unmounted
}

// Wait returns when the filesystem is unmounted and the last request answered; or, after Leave, with true.
func (m *Mount) Wait() (left bool) {
	m.device.wait()
	return m.device.left.Load()
}

// Leave ends this process's part in the mount, when it has answered what it has read. Another process that has its
// Kernel may go on.
func (m *Mount) Leave() { m.device.leave() }

// Abandon is Leave for a process that exits without waiting. It leaves the requests in progress to the next one.
func (m *Mount) Abandon() { m.device.abandon() }

// Unmount detaches the filesystem: programs that have files open may go on with them; Wait returns when they are done.
// It is not a full sync, because a process that is killed while it waits for its own reply can never exit: use
// Bridge.Drain.
func (m *Mount) Unmount() error {
	m.device.bridge.unmounting.Store(true)
	return detach(m.dir, m.dev)
}

// Unmount is Mount.Unmount for a mount whose device no process has open any more. memory is the file of its Memory.
func Unmount(dir string, memory *os.File) error {
	return detach(dir, recovery.DevOf(memory))
}

// devOf returns the device number of the filesystem at dir, without a request to it; 0: not known.
func devOf(dir string) uint64 {
	var st unix.Statx_t
	if unix.Statx(unix.AT_FDCWD, dir, unix.AT_STATX_DONT_SYNC, 0, &st) != nil {
		return 0
	}
	return unix.Mkdev(st.Dev_major, st.Dev_minor)
}

// detach unmounts the filesystem dev from dir. After umount -l another one may be there, which has to stay.
func detach(dir string, dev uint64) error {
	if now := devOf(dir); dev != 0 && now != 0 && now != dev {
		return nil
	}
	err := unix.Unmount(dir, unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW)
	if err == unix.EINVAL {
		return nil // not mounted any more
	}
	return err
}

// raiseReadAhead lets the kernel read as far ahead as it may ask for at once; FUSE
// cannot say so itself. It only costs speed if it fails.
func raiseReadAhead(dir string) {
	var st unix.Stat_t
	if unix.Stat(dir, &st) != nil {
		return
	}
	name := fmt.Sprintf("/sys/class/bdi/%d:%d", unix.Major(st.Dev), unix.Minor(st.Dev))
	if hasFullSync(st.Dev) {
		name += "-fuseblk"
	}
	os.WriteFile(name+"/read_ahead_kb", []byte("2048"), 0)
}

// logWriter gives go-fuse's lines to the bridge's logger.
type logWriter struct{ b *Bridge }

func (w logWriter) Write(p []byte) (int, error) {
	w.b.log.Warn("fuse", "message", string(p))
	return len(p), nil
}

// SyncFlags are the flags of mount(2) for Sync and DirSync.
func (o *Options) SyncFlags() (flags uintptr) {
	if o.Sync {
		flags |= syscall.MS_SYNCHRONOUS
	}
	if o.DirSync {
		flags |= syscall.MS_DIRSYNC
	}
	return flags
}
