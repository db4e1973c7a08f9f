package posix

import (
	"fmt"
	"hash/fnv"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// diskOf returns fop.StatfsReply.Disk for a brick in dir: a hash of the running kernel's number, and the device's. A
// directory with a project quota has room of its own, and so another hash. 0: it cannot be told.
func diskOf(dir string) uint64 {
	boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	var st unix.Stat_t
	if err != nil || unix.Stat(dir, &st) != nil {
		return 0
	}
	h := fnv.New64a()
	fmt.Fprintln(h, boot, st.Dev, projectOf(dir, unix.Statfs))
	return h.Sum64()
}

// projectOf returns the directory, dir or one above it, whose project quota the kernel tells as the size of dir's disk.
// "": it tells the size of the whole filesystem.
func projectOf(dir string, statfs func(string, *unix.Statfs_t) error) string {
	dir, err := filepath.EvalSymlinks(dir)
	var here, above unix.Statfs_t
	if err != nil || statfs(dir, &here) != nil {
		return ""
	}
	for parent := filepath.Dir(dir); parent != dir; dir, parent = parent, filepath.Dir(parent) {
		if statfs(parent, &above) != nil || above.Fsid != here.Fsid {
			break
		}
		if above.Blocks != here.Blocks {
			return dir
		}
	}
	return ""
}
