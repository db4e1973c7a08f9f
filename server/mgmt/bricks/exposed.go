package bricks

import (
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/xlators/fop"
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

// holdsOnlyBricks reports whether dir is the mount point of a filesystem with nothing but bricks on it.
func holdsOnlyBricks(dir string) bool {
	entries, err := os.ReadDir(dir)
	if err != nil || FilesystemOf(dir).MountPoint != dir {
		return false
	}
	return !slices.ContainsFunc(entries, func(e os.DirEntry) bool {
		_, err := unix.Lgetxattr(filepath.Join(dir, e.Name()), fop.VolumeIDXattr, nil)
		return err != nil && e.Name() != "lost+found"
	})
}

// protect closes the disk of a new brick to local users, if it is dedicated to bricks. Doctor reports other cases.
// A directory in which others may create files, such as a /var/tmp that happens to be empty, is not dedicated.
func (p *prepared) protect() {
	parent := filepath.Dir(p.path)
	info, err := os.Stat(parent)
	if err != nil || !p.made || info.Mode()&0o002 != 0 {
		return
	}
	if isExposed(p.path) && holdsOnlyBricks(parent) && os.Chmod(parent, 0o700) == nil {
		p.parentMode = info.Mode()
	}
}
