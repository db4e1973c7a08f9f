package fstool

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"syscall"
)

// copyAttrs gives dst the owner, xattrs, times and mode of src, which want describes, and some more bits in that mode.
// The order matters: a change of owner clears capabilities and the setuid bit, an ACL changes the mode, and under WORM
// a read-only mode is the last change.
func copyAttrs(src, dst file, want fs.FileInfo, more fs.FileMode) error {
	has, err := dst.Stat()
	if err != nil {
		return err
	}
	mode, chowned := want.Mode()|more, false
	if w, h := statOf(want), statOf(has); w.Uid != h.Uid || w.Gid != h.Gid {
		err := dst.Chown(int(w.Uid), int(w.Gid))
		if chowned = true; err != nil && unlessForbidden(err) == nil { // as with cp, the copy is then the user's own
			if err = unlessForbidden(dst.Chown(-1, int(w.Gid))); !want.IsDir() {
				mode &^= fs.ModeSetuid | fs.ModeSetgid
			}
		}
		if err != nil {
			return err
		}
	}
	if err := copyXattrs(src, dst); err != nil { // without its ACL, the mode could open the file to its whole group
		return err
	}
	if !has.ModTime().Equal(want.ModTime()) {
		err = dst.Chtimes(atimeOf(want), want.ModTime())
	}
	if chowned || mode != has.Mode() {
		err = cmp.Or(err, dst.Chmod(mode))
	}
	return err
}

// unlessForbidden drops the error of a chown that only root may do, or whose IDs this user namespace lacks.
func unlessForbidden(err error) error {
	if errors.Is(err, syscall.EPERM) || errors.Is(err, syscall.EINVAL) {
		return nil
	}
	return err
}

// copyXattrs sets the xattrs of src on dst, and removes the ACLs that dst has only inherited.
func copyXattrs(src, dst file) error {
	want, err := xattrsOf(src)
	has, err2 := xattrsOf(dst)
	if err = cmp.Or(err, err2); err != nil {
		return err
	}
	for _, attr := range has {
		if strings.HasPrefix(attr, "system.posix_acl_") && !slices.Contains(want, attr) {
			if err := dst.RemoveXattr(attr); err != nil {
				return err
			}
		}
	}
	for _, attr := range want {
		value, err := src.GetXattr(attr)
		if err != nil {
			return err
		}
		if slices.Contains(has, attr) {
			if old, err := dst.GetXattr(attr); err == nil && bytes.Equal(old, value) {
				continue
			}
		}
		if err := dst.SetXattr(attr, value); err != nil {
			return fmt.Errorf("cannot set the xattr %s: %w", attr, errors.Unwrap(err))
		}
	}
	return nil
}

// xattrsOf lists the xattrs that are copied. An SELinux label depends on where the file is, and XFS and NFS show ACLs
// under names that only they know. user.* comes first, since an ACL can take away the right to set it.
func xattrsOf(f file) ([]string, error) {
	attrs, err := f.ListXattr()
	if errors.Is(err, errors.ErrUnsupported) {
		return nil, nil
	}
	slices.SortFunc(attrs, func(a, b string) int { return strings.Compare(b, a) })
	return slices.DeleteFunc(attrs, func(attr string) bool {
		return attr == "security.selinux" || strings.HasPrefix(attr, "trusted.SGI_ACL_") ||
			strings.HasPrefix(attr, "system.nfs4_")
	}), err
}
