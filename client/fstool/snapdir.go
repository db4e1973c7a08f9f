package fstool

import (
	"errors"
	"io/fs"
	"os"
	"syscall"

	"github.com/gofs/gofs/client/gofs"
)

// rootID is what gfidOf returns for the top directory of any volume.
const rootID = "00000000-0000-0000-0000-000000000001"

// errReserved is not EROFS, which would end the whole copy.
var errReserved = errors.New("the volume reserves that name for its snapshots; rename it, leave it out with 'gofs fs " +
	"sync --exclude', or have the volume use another with the option features.snapshot-directory")

// isListedSnapDir reports whether info is that of a virtual .snaps in a listing. Only the top of a volume lists it.
func isListedSnapDir(info fs.FileInfo) bool { return info.IsDir() && gofs.IsSnapshotDir(info, rootID) }

// isSnapDir reports whether n is the virtual .snaps of its directory.
func (n node) isSnapDir() bool {
	return n.info != nil && n.info.Mode() == fs.ModeDir|0o555 && gofs.IsSnapshotDir(n.info, gfidOf(n.dir, "."))
}

// gfidOf returns the ID that a directory has in its volume, or "" if it is on none.
func gfidOf(t tree, dir string) string { return xattrOfDir(t, dir, "glusterfs.gfid.string") }

// isOnSnapshotMount reports whether a directory is known to be on a mount of a snapshot.
func (n node) isOnSnapshotMount() bool {
	return xattrOfDir(n.dir, n.name, "glusterfs.gofs.snapshot") == "yes"
}

// xattrOfDir returns "" after any error.
func xattrOfDir(t tree, dir, attr string) string {
	f, err := t.open(dir, os.O_RDONLY|syscall.O_DIRECTORY)
	if err != nil {
		return ""
	}
	defer f.Close()
	value, _ := f.GetXattr(attr)
	return string(value)
}
