package bricks

import (
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/server/mgmt/pool"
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

// holdsOnlyBricks reports whether dir belongs to root, and has nothing in it but bricks and empty directories that may
// become bricks. A directory of the system, or one in which others may create files, is not meant for bricks alone even
// if it happens to be empty.
func holdsOnlyBricks(dir string) bool {
	var st unix.Stat_t
	if unix.Stat(dir, &st) != nil || st.Uid != 0 || st.Mode&0o002 != 0 ||
		isStandardDirectory(dir) && FilesystemOf(dir).MountPoint != dir {
		return false
	}
	entries, err := os.ReadDir(dir)
	return err == nil && !slices.ContainsFunc(entries, func(e os.DirEntry) bool {
		path := filepath.Join(dir, e.Name())
		if volumeID(path) != "" || e.Name() == "lost+found" {
			return false
		}
		found, err := content(path)
		return err != nil || found != "" || !e.IsDir()
	})
}

// isStandardDirectory reports whether a system comes with dir, and programs expect to be able to enter it.
func isStandardDirectory(dir string) bool {
	return slices.Contains([]string{"/", "/home", "/media", "/mnt", "/opt", "/srv", "/var"}, dir) ||
		pool.IsSystemPath(dir)
}

// protect closes the parent of a new brick to local users, if that is dedicated to bricks.
func (p *prepared) protect() {
	parent := filepath.Dir(p.path)
	info, err := os.Stat(parent)
	if err == nil && isExposed(p.path) && holdsOnlyBricks(parent) && os.Chmod(parent, 0o700) == nil {
		p.parentMode = info.Mode()
	}
}
