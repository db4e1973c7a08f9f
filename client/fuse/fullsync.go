package fuse

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"time"
	"unsafe"

	gofuse "github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/client/recovery"
	"github.com/gofs/gofs/xlators/fop"
)

// sync, syncfs and umount are full syncs: they return when the bricks have everything that was acknowledged before.
//
// Linux tells a filesystem of type fuse about none of them, because it does not trust an unprivileged server with the
// power to block them. It does tell one of type fuseblk, which needs a block device. So we mount an empty loop device
// that is never read, and that the kernel frees at the unmount. Older kernels do not send SYNCFS even then, which is
// why a throwaway filesystem tries it first.

// destroy is the last request of a mount, for which umount(2) waits. Once the bricks have everything, it does not wait
// for an outage to end merely in order to flush their disks.
func (b *Bridge) destroy() error {
	if b.unmounting.Load() {
		return nil
	}
	if err := b.client.SyncFS(); fop.IsHeldBack(err) {
		return err
	}
	return nil
}

// Drain is recovery.Client.Drain.
func (b *Bridge) Drain() { b.client.Drain() }

// AnswerFullSyncs stands in for a bridge while a process that is to resume a mount cannot reach the volume, and is to
// be called periodically. If no change is waiting in memory, it answers the full syncs among the device's requests,
// because otherwise neither an unmount nor a sync of the whole machine could ever end. Other requests go back to the
// kernel.
func AnswerFullSyncs(device *os.File, memory *recovery.Memory) {
	raw, err := device.SyscallConn()
	if err != nil || memory.HasUnsent() || !hasFullSync(memory.Dev()) {
		return
	}
	in, out := make([]byte, frame+maxRequest), make([]byte, frame)
	h := (*gofuse.InHeader)(unsafe.Pointer(&in[0]))
	raw.Control(func(fd uintptr) {
		defer unix.Write(int(fd), resendMessage())
		for {
			if _, err := unix.Read(int(fd), in); err != nil { // the device is non-blocking
				return
			}
			if h.Opcode == opSyncfs || h.Opcode == opDestroy {
				unix.Write(int(fd), out[:replyWith(h, out, unix.ENOTCONN)])
			}
		}
	})
}

// hasFullSync reports whether the filesystem with this device number is on a block device.
func hasFullSync(dev uint64) bool { return unix.Major(dev) != 0 }

// HasFullSync reports whether sync, syncfs and umount wait for this mount.
func (m *Mount) HasFullSync() bool { return hasFullSync(m.dev) }

// PinMountNamespace must be called by each process that keeps a mount's device open, and lasts until it exits.
//
// When the last process of a mount namespace is killed, as in a container, the kernel unmounts its filesystems before
// it closes its files. The process would then wait forever for its own reply to DESTROY. With a descriptor that refers
// to the namespace, the unmount comes after all files have been closed (TestKilledInOwnNamespace).
func PinMountNamespace() error {
	_, err := unix.Open("/proc/self/ns/mnt", unix.O_RDONLY|unix.O_CLOEXEC, 0)
	return err
}

// attachWithFullSync is attach for a filesystem of type fuseblk. An error says why that is not possible here.
func attachWithFullSync(dir, source string, flags uintptr, options string) (device *os.File, err error) {
	if source = strings.TrimRight(source, "/"); !filepath.IsLocal(source) || strings.Contains(source, "..") {
		return nil, fmt.Errorf("the source %s is not of the form SERVER:/VOLUME", source)
	}
	loop, err := newLoopDevice()
	if err != nil {
		return nil, fmt.Errorf("no loop device: %w", err)
	}
	defer loop.Close()
	if err := probeFullSync(loop.Name()); err != nil {
		return nil, err
	}
	// The kernel takes the source for the path of the device, but df and "mount -a" need it to be SERVER:/VOLUME. That
	// is a valid relative path, so we make it a link to the device.
	err = inScratchDirectory(func() (err error) {
		if err := errors.Join(os.MkdirAll(filepath.Dir(source), 0o700), os.Symlink(loop.Name(), source)); err != nil {
			return err
		}
		device, err = attach(dir, source, "fuseblk.gofs", flags, options)
		return err
	})
	return device, err
}

// newLoopDevice returns an empty loop device that disappears when it is neither open nor mounted.
func newLoopDevice() (*os.File, error) {
	control, err := os.OpenFile("/dev/loop-control", os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	defer control.Close()
	backing, err := unix.MemfdCreate("gofs-full-sync", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, err
	}
	defer unix.Close(backing)
	config := unix.LoopConfig{Fd: uint32(backing), Info: unix.LoopInfo64{Flags: unix.LO_FLAGS_AUTOCLEAR}}
	for tries := 1; ; tries++ {
		number, err := unix.IoctlRetInt(int(control.Fd()), unix.LOOP_CTL_GET_FREE)
		if err != nil {
			return nil, err
		}
		loop, err := os.OpenFile(fmt.Sprint("/dev/loop", number), os.O_RDWR, 0)
		if err == nil {
			if err = unix.IoctlLoopConfigure(int(loop.Fd()), &config); err == nil {
				return loop, nil
			}
			loop.Close()
		}
		if taken := errors.Is(err, unix.EBUSY) || errors.Is(err, unix.ENXIO); !taken || tries == 100 {
			return nil, err
		}
		time.Sleep(10 * time.Millisecond) // another process was quicker
	}
}

// probeFullSync returns nil if the kernel sends SYNCFS and DESTROY to a filesystem on the given block device.
func probeFullSync(blockDevice string) error {
	device, root, err := mountNowhere(blockDevice)
	if err != nil {
		return err
	}
	p := newProbeFS()
	var serving sync.WaitGroup
	defer serving.Wait()
	defer device.Close()
	serving.Go(func() { p.serve(device) })
	fd, err := unix.Openat(root, "file", unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err == nil {
		err = errors.Join(unix.Syncfs(fd), unix.Close(fd))
	}
	synced := p.hasSeen(opSyncfs)
	unix.Close(root)
	if err == nil && !(synced && p.hasSeen(opDestroy)) {
		return errors.New("this kernel does not pass sync on to FUSE filesystems; Linux 6.18 and later do")
	}
	return err
}

// inScratchDirectory calls f on a thread whose working directory is an empty tmpfs that nobody else can reach.
func inScratchDirectory(f func() error) (err error) {
	var thread sync.WaitGroup
	thread.Go(func() {
		runtime.LockOSThread()              // the thread ends with this goroutine
		if unix.Gettid() == unix.Getpid() { // except for the main thread, so we use another one
			defer runtime.UnlockOSThread()
			err = inScratchDirectory(f)
		} else if err = enterScratchDirectory(); err == nil {
			err = f()
		}
	})
	thread.Wait()
	return err
}

func enterScratchDirectory() error {
	fs, err := unix.Fsopen("tmpfs", unix.FSOPEN_CLOEXEC)
	if err != nil {
		return err
	}
	defer unix.Close(fs)
	if err := errors.Join(unix.FsconfigCreate(fs), unix.Unshare(unix.CLONE_FS)); err != nil {
		return err
	}
	root, err := unix.Fsmount(fs, unix.FSMOUNT_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(root)
	return unix.Fchdir(root)
}
