package fop

import (
	"strings"
	"syscall"
)

const anonPrefix = ".glusterfs-anonymous-inode-"

// CheckName refuses what is not a base name. EINVAL; ENAMETOOLONG over 255 bytes.
func CheckName(name string) error {
	switch {
	case len(name) > 255:
		return syscall.ENAMETOOLONG
	case name == "" || name == "." || name == ".." || strings.ContainsAny(name, "/\x00"):
		return syscall.EINVAL
	}
	return nil
}

// IsBricksOwn reports whether name in directory g is hidden from a caller. That is .glusterfs, or the directory where
// GlusterFS's healing parks inodes, which only internal callers may use.
func IsBricksOwn(g GFID, name string, c *Caller) bool {
	if g != RootGFID || len(name) < len(HiddenDir) || name[:len(HiddenDir)] != HiddenDir {
		return false
	}
	if name == HiddenDir {
		return true
	}
	return strings.HasPrefix(name, anonPrefix) && (c == nil || c.Role == Program)
}
