package posix

import (
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/xlators/fop"
)

// timespec is the kernel's, with 64 bits on every processor. unix.Timespec has 32 on some, and ends in 2038 there.
type timespec struct{ sec, nsec int64 }

// keepTime leaves a time as it is.
var keepTime = timespec{nsec: unix.UTIME_OMIT}

func timespecOf(t fop.Time) timespec { return timespec{t.Sec, int64(t.Nsec)} }

// utimensat sets the times of access and of the last change. Without a path they are those of dirfd, any open file.
func utimensat(dirfd int, path string, ts *[2]timespec, flags int) error {
	p, err := unix.BytePtrFromString(path)
	if err != nil {
		return err
	}
	if path == "" {
		p = nil
	}
	_, _, errno := unix.Syscall6(sysUtimensat, uintptr(dirfd), uintptr(unsafe.Pointer(p)), uintptr(unsafe.Pointer(ts)),
		uintptr(flags), 0, 0)
	if errno != 0 {
		return errno
	}
	return nil
}
