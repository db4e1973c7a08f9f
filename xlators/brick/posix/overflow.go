package posix

import (
	"os"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/xlators/fop"
)

// An inode has room for only so many gfid2path records. A file with none left would count towards no quota, so the
// brick keeps the directories of its other names in overflowDir, as empty files called GFID/PARENT/KEY. KEY is the
// name of the missing xattr. Only quotas read them, and a stale one makes a file count in one place too many.

const overflowDir = "gofs-names"

func (b *brick) overflowOf(g fop.GFID) string {
	return filepath.Join(b.dotPath, overflowDir, g.String())
}

// addOverflow records that g has a name in parent, whose xattr would be called key.
func (b *brick) addOverflow(g, parent fop.GFID, key string) error {
	b.overflows.Store(true)
	dir := filepath.Join(b.overflowOf(g), parent.String())
	err := os.MkdirAll(dir, 0o700)
	if err == nil {
		err = unix.Mknod(filepath.Join(dir, key), unix.S_IFREG|0o600, 0)
	}
	if err == syscall.EEXIST {
		return nil
	}
	return err
}

// delOverflow undoes addOverflow. Its directories go with their last entry.
func (b *brick) delOverflow(g, parent fop.GFID, key string) {
	if !b.overflows.Load() {
		return
	}
	dir := filepath.Join(b.overflowOf(g), parent.String())
	if unix.Unlink(filepath.Join(dir, key)) == nil && unix.Rmdir(dir) == nil {
		_ = unix.Rmdir(b.overflowOf(g))
	}
}

// dropOverflow follows the removal of g's last name.
func (b *brick) dropOverflow(g fop.GFID) {
	if b.overflows.Load() {
		_ = os.RemoveAll(b.overflowOf(g)) // most often it does not exist
	}
}

// overflowParents returns the directories in which g has names without an xattr.
func (b *brick) overflowParents(g fop.GFID) (parents []fop.GFID) {
	entries, _ := os.ReadDir(b.overflowOf(g)) // there are none for names from GlusterFS
	for _, e := range entries {
		if parent, err := fop.ParseGFID(e.Name()); err == nil {
			parents = append(parents, parent)
		}
	}
	return parents
}
