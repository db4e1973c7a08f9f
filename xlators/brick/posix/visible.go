package posix

import (
	"strings"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
)

// Which xattrs a client may see and set, as in GlusterFS. An internal name is one in which a translator keeps its
// state.

// onDisk is the name under which an xattr is stored that a client, or (internal) a translator, calls name.
func onDisk(name string, internal bool) string {
	if name == fop.Label && !internal {
		return fop.StoredLabel
	}
	return name
}

// forClients reports whether a stored xattr is seen by clients, be it under another name.
func forClients(name string) bool {
	return !fop.XattrIs(name, fop.XattrInternal) || name == fop.StoredLabel
}

// clientName reports whether name may be on an inode, for clients to see.
func clientName(name string) bool {
	if name == fop.Label {
		return true
	}
	for _, p := range [...]string{"user.", "security.", "trusted.", "system.posix_acl_"} {
		if strings.HasPrefix(name, p) {
			return !fop.XattrIs(name, fop.XattrInternal)
		}
	}
	return false
}

// getErr is how a client's getxattr of an internal name fails.
func getErr(name string) error {
	if name == fop.LayoutXattr || strings.HasPrefix(name, fop.LayoutXattr+".") {
		return syscall.EOPNOTSUPP
	}
	return syscall.ENODATA
}

// setErr is how a client's setxattr or removexattr of an internal name fails.
func setErr(name string) error {
	if strings.HasPrefix(name, fop.PathXattrPrefix) {
		return syscall.EOPNOTSUPP
	}
	return syscall.EPERM
}
