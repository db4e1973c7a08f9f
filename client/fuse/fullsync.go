package fuse

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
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
	"github.com/gofs/gofs/internal/sleep"
	"github.com/gofs/gofs/xlators/fop"
)

// sync, syncfs and umount are full syncs: they return when the bricks have everything that was acknowledged before.
//
// Linux tells a filesystem of type fuse about none of them, because it does not trust an unprivileged server with the
// power to block them. It does tell one of type fuseblk, which needs a block device. So we mount an empty loop device
// that is never read, and that the kernel frees at the unmount. Older kernels send DESTROY but not SYNCFS even then,
// and get a sync page instead (syncpage.go). A throwaway filesystem finds out which of the two works.
//
// An umount helper would cover neither sync nor umount(2). The sync page is not the only mechanism, because SYNCFS can
// be interrupted, covers mappings, and comes only when a program asks.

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

// StandIn takes the place of a bridge while a process that is to resume a mount cannot reach the volume. Otherwise
// neither an unmount nor a sync of the whole machine could end, even if they have nothing to wait for. It returns when
// ctx ends, or when the filesystem is unmounted.
func StandIn(ctx context.Context, k Kernel, memory *recovery.Memory, log *slog.Logger) {
	if page := k.syncPage(memory); page != nil {
		var running sync.WaitGroup
		mounted, stop := context.WithCancel(ctx)
		running.Go(func() {
			page.run(mounted, func(ctx context.Context) error {
				if !memory.IsSynced() {
					<-ctx.Done() // the bridge will answer
				}
				return nil
			}, log)
		})
		defer func() {
			stop()
			if running.Wait(); k.IsUnmounted() {
				page.retire()
			}
		}()
	}
	for !k.IsUnmounted() && sleep.For(ctx, time.Second) == nil {
		if !memory.HasUnsent() && hasFullSync(memory.Dev()) {
			answerFullSyncs(k.device(), heldIn(memory))
		}
	}
}

// answerFullSyncs answers the SYNCFS and DESTROY among the device's requests, and gives the others back to the kernel.
// It does nothing if the kernel cannot take them back.
func answerFullSyncs(device *os.File, held *heldRequests) {
	raw, err := device.SyscallConn()
	if err != nil {
		return
	}
	in, out := make([]byte, frame+maxRequest), make([]byte, frame)
	h := (*gofuse.InHeader)(unsafe.Pointer(&in[0]))
	raw.Control(func(fd uintptr) {
		if _, err := unix.Write(int(fd), resendMessage()); err != nil {
			return
		}
		defer unix.Write(int(fd), resendMessage())
		for {
			if _, err := unix.Read(int(fd), in); err != nil { // the device is non-blocking
				return
			}
			if held.note(h); h.Opcode == opSyncfs || h.Opcode == opDestroy {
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

// attachWithFullSync is attach for a filesystem of type fuseblk. An error says why that is not possible here. page is
// nil if the kernel sends SYNCFS, unless wantPage is set.
func (b *Bridge) attachWithFullSync(dir, source string, flags uintptr, options string,
	wantPage bool) (device *os.File, page *syncPage, err error) {
	if source = strings.TrimRight(source, "/"); !filepath.IsLocal(source) || strings.Contains(source, "..") {
		return nil, nil, fmt.Errorf("the source %s is not of the form SERVER:/VOLUME", source)
	}
	// The kernel takes the source for the path of the device, but df and "mount -a" need it to be SERVER:/VOLUME. That
	// is a valid relative path, so we make it a link to the device.
	attachOn := func(loop *os.File) error {
		return inScratchDirectory(func() (err error) {
			err = errors.Join(os.MkdirAll(filepath.Dir(source), 0o700), os.Symlink(loop.Name(), source))
			if err == nil {
				device, err = attach(dir, source, "fuseblk.gofs", flags, options)
			}
			return err
		})
	}
	if !wantPage {
		switch loop, err := newSyncfsDevice(); {
		case err == nil:
			defer loop.Close()
			err = attachOn(loop)
			return device, nil, err
		case err != errNotTold:
			return nil, nil, err
		}
	}
	if page, err = newSyncPage(b.memory); err != nil {
		return nil, nil, err
	}
	if err = page.whileAnswering(func(<-chan struct{}) error { return attachOn(page.loop) }); err != nil {
		page.close()
		return nil, nil, err
	}
	return device, page, nil
}

// newSyncfsDevice returns an empty loop device, or errNotTold if a filesystem on it would get no SYNCFS.
func newSyncfsDevice() (*os.File, error) {
	backing, err := unix.MemfdCreate("gofs-full-sync", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, err
	}
	defer unix.Close(backing)
	loop, err := newLoopDevice(backing)
	if err != nil {
		return nil, err
	}
	if err := probeFullSync(loop.Name(), func(file int, p *probeFS) (bool, error) {
		err := unix.Syncfs(file)
		return p.hasSeen(opSyncfs), err
	}); err != nil {
		loop.Close()
		return nil, err
	}
	return loop, nil
}

// newLoopDevice returns a loop device for the file backing. It disappears when it is neither open nor mounted.
func newLoopDevice(backing int) (*os.File, error) {
	control, err := os.OpenFile("/dev/loop-control", os.O_RDWR, 0)
	if err != nil {
		return nil, fmt.Errorf("no loop device: %w", err)
	}
	defer control.Close()
	config := unix.LoopConfig{Fd: uint32(backing), Info: unix.LoopInfo64{Flags: unix.LO_FLAGS_AUTOCLEAR}}
	for tries := 1; ; tries++ {
		number, err := unix.IoctlRetInt(int(control.Fd()), unix.LOOP_CTL_GET_FREE)
		if err != nil {
			return nil, fmt.Errorf("no loop device: %w", err)
		}
		loop, err := os.OpenFile(fmt.Sprint("/dev/loop", number), os.O_RDWR, 0)
		if err == nil {
			if err = unix.IoctlLoopConfigure(int(loop.Fd()), &config); err == nil {
				return loop, nil
			}
			loop.Close()
		}
		if taken := errors.Is(err, unix.EBUSY) || errors.Is(err, unix.ENXIO); !taken || tries == 100 {
			return nil, fmt.Errorf("no loop device: %w", err)
		}
		time.Sleep(10 * time.Millisecond) // another process was quicker
	}
}

var errNotTold = errors.New("this kernel does not pass sync and umount on to FUSE filesystems")

// probeFullSync mounts a filesystem on the given block device. trySync gets one of its files, and reports whether a
// syncfs would reach us. The result is errNotTold unless it would, and the unmount does.
func probeFullSync(blockDevice string, trySync func(file int, p *probeFS) (bool, error)) error {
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
	var synced bool
	if err == nil {
		synced, err = trySync(fd, p)
		unix.Close(fd)
	}
	unix.Close(root)
	if err == nil && !(synced && p.hasSeen(opDestroy)) {
		return errNotTold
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
