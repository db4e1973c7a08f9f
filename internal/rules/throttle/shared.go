package throttle

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/internal/disk/brickfs"
)

// SharedAccount returns the account of the brick in the directory brick. It shares a file in runDir with the other
// bricks on that filesystem, so that a job also yields to the applications of other volumes.
//
// runDir must be a tmpfs. Every call of an application writes to the mapped file, so elsewhere it would wait for the
// system disk, and a failure of that disk would kill the brick.
func SharedAccount(runDir, brick string) (*Account, error) {
	var st unix.Stat_t
	var uptime unix.Timespec
	if !brickfs.InMemory(runDir) {
		return nil, fmt.Errorf("%s is not a tmpfs", runDir)
	} else if err := unix.Stat(brick, &st); err != nil {
		return nil, err
	} else if err := unix.ClockGettime(unix.CLOCK_MONOTONIC, &uptime); err != nil {
		return nil, err
	}
	a := &Account{epoch: time.Now().Add(-time.Duration(uptime.Nano()))}
	page, err := mapFile(filepath.Join(runDir, fmt.Sprintf("disk-%x.throttle", st.Dev)), int(unsafe.Sizeof(disk{})))
	if err != nil {
		return nil, err
	}
	// An Account's methods hold its mutex while they use the page, which keeps the Account alive.
	a.disk = (*disk)(unsafe.Pointer(&page[0]))
	runtime.AddCleanup(a, func(page []byte) { _ = unix.Munmap(page) }, page)
	return a, nil
}

// mapFile maps the first size bytes of a file, which are zeros if it is new.
func mapFile(name string, size int) ([]byte, error) {
	f, err := os.OpenFile(name, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	if err := unix.Fallocate(int(f.Fd()), 0, 0, int64(size)); err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return unix.Mmap(int(f.Fd()), 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
}
