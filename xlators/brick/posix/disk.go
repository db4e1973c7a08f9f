package posix

import (
	"fmt"
	"hash/fnv"
	"os"
	"unsafe"

	"golang.org/x/sys/unix"
)

// diskOf returns fop.StatfsReply.Disk for a brick in dir: a hash of the running kernel's number, and the device's. A
// project with a quota has space of its own, so its number is hashed, too. 0: it cannot be told.
func diskOf(dir string) uint64 {
	boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return 0
	}
	f, err := os.Open(dir)
	if err != nil {
		return 0
	}
	defer f.Close()
	var st unix.Stat_t
	if unix.Fstat(int(f.Fd()), &st) != nil {
		return 0
	}
	h := fnv.New64a()
	fmt.Fprintln(h, boot, st.Dev, projectOf(f))
	return h.Sum64()
}

// projectOf returns the number of a directory's project; 0: it has none, or its filesystem has no projects.
func projectOf(dir *os.File) uint32 {
	const getFsxattr = 0x801c581f // linux/fs.h
	var fsxattr [7]uint32
	unix.Syscall(unix.SYS_IOCTL, dir.Fd(), getFsxattr, uintptr(unsafe.Pointer(&fsxattr)))
	return fsxattr[3]
}
