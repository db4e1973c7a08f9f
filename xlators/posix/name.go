package posix

import (
	"strings"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
)

const anonPrefix = ".glusterfs-anonymous-inode-"

// checkName refuses what is not a base name. EINVAL; ENAMETOOLONG over 255 bytes.
func checkName(name string) error {
	switch {
	case len(name) > 255:
		return syscall.ENAMETOOLONG
	case name == "" || name == "." || name == ".." || strings.ContainsAny(name, "/\x00"):
		return syscall.EINVAL
	}
	return nil
}

// hidden reports whether name in the directory g is the brick's own. That is .glusterfs, or the directory where AFR's
// healing parks inodes, which only internal callers may use.
func hidden(g fop.GFID, name string, c *fop.Caller) bool {
	if g != fop.RootGFID || len(name) < len(fop.HiddenDir) || name[:len(fop.HiddenDir)] != fop.HiddenDir {
		return false
	}
	if name == fop.HiddenDir {
		return true
	}
	return strings.HasPrefix(name, anonPrefix) && (c == nil || c.Role == fop.Program)
}

// checkEntry is checkName, and EPERM for a hidden name.
func checkEntry(g fop.GFID, name string, c *fop.Caller) error {
	if err := checkName(name); err != nil {
		return err
	}
	if hidden(g, name, c) {
		return syscall.EPERM
	}
	return nil
}
