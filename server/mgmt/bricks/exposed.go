package bricks

import (
	"path/filepath"

	"golang.org/x/sys/unix"
)

// IsPrivate reports whether only root can enter dir.
func IsPrivate(dir string) bool {
	var st unix.Stat_t
	return unix.Stat(dir, &st) == nil && st.Uid == 0 && st.Mode&0o011 == 0
}

// isExposed reports whether local users could use setuid files or device nodes on a brick. The mode of the brick's own
// directory is no protection, because clients can change it.
func isExposed(brick string) bool {
	const harmless = unix.ST_NOSUID | unix.ST_NODEV
	var fs unix.Statfs_t
	dir, err := filepath.EvalSymlinks(brick)
	if err != nil || unix.Statfs(dir, &fs) != nil || fs.Flags&harmless == harmless {
		return false
	}
	for dir != filepath.Dir(dir) {
		if dir = filepath.Dir(dir); IsPrivate(dir) {
			return false
		}
	}
	return true
}
