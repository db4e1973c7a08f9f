package gofs

import (
	"bytes"
	"io/fs"
	"math"
	"path"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/gofs/gofs/xlators/fop"
)

// Stat describes a file. The Sys method of every FileInfo returns a *syscall.Stat_t, whose Dev and Ino identify the
// file. os.SameFile works only for local files.
func (v *Volume) Stat(name string) (info fs.FileInfo, err error) {
	err = v.onInode("stat", name, follow, describe(name, &info))
	return info, err
}

// Lstat is Stat, but describes a symbolic link itself.
func (v *Volume) Lstat(name string) (info fs.FileInfo, err error) {
	err = v.onInode("lstat", name, noFollow, describe(name, &info))
	return info, err
}

// Stat is Volume.Stat for an open file.
func (f *File) Stat() (info fs.FileInfo, err error) {
	err = f.onInode("stat", describe(f.Name(), &info))
	return info, err
}

func describe(name string, info *fs.FileInfo) action {
	return func(c call, a *fop.Iatt) error {
		*info = &fileInfo{path.Base(name), c.device, *a}
		return nil
	}
}

// Chmod sets the permissions, and the setuid, setgid and sticky bits.
func (v *Volume) Chmod(name string, mode fs.FileMode) error {
	return v.onInode("chmod", name, follow, chmod(mode))
}

// Chmod is Volume.Chmod for an open file.
func (f *File) Chmod(mode fs.FileMode) error { return f.onInode("chmod", chmod(mode)) }

func chmod(mode fs.FileMode) action {
	return func(c call, a *fop.Iatt) error {
		return c.setattr(&fop.SetattrReq{GFID: a.GFID, Valid: fop.SetMode, Mode: modeBits(mode)})
	}
}

// Chown sets the owner and the group. A value of -1 leaves it as it is.
func (v *Volume) Chown(name string, uid, gid int) error {
	return v.onInode("chown", name, follow, chown(uid, gid))
}

// Lchown is Chown, but changes a symbolic link itself.
func (v *Volume) Lchown(name string, uid, gid int) error {
	return v.onInode("lchown", name, noFollow, chown(uid, gid))
}

// Chown is Volume.Chown for an open file.
func (f *File) Chown(uid, gid int) error { return f.onInode("chown", chown(uid, gid)) }

func chown(uid, gid int) action {
	return func(c call, a *fop.Iatt) error {
		q := &fop.SetattrReq{GFID: a.GFID, UID: uint32(uid), GID: uint32(gid), Mode: a.Mode &^ syscall.S_ISUID}
		if q.UID != math.MaxUint32 {
			q.Valid |= fop.SetUID
		}
		if q.GID != math.MaxUint32 {
			q.Valid |= fop.SetGID
		}
		if a.Mode&syscall.S_IXGRP != 0 {
			q.Mode &^= syscall.S_ISGID
		}
		if q.Mode != a.Mode && !a.IsDir() { // as in Linux, a program does not get its new owner's rights
			q.Valid |= fop.SetMode
		}
		return c.setattr(q)
	}
}

// Chtimes sets the times of access and modification, to the nanosecond. A zero time leaves it as it is.
func (v *Volume) Chtimes(name string, atime, mtime time.Time) error {
	return v.onInode("chtimes", name, follow, chtimes(atime, mtime))
}

// Lchtimes is Chtimes, but changes a symbolic link itself.
func (v *Volume) Lchtimes(name string, atime, mtime time.Time) error {
	return v.onInode("lchtimes", name, noFollow, chtimes(atime, mtime))
}

// Chtimes is Volume.Chtimes for an open file.
func (f *File) Chtimes(atime, mtime time.Time) error {
	return f.onInode("chtimes", chtimes(atime, mtime))
}

func chtimes(atime, mtime time.Time) action {
	return func(c call, a *fop.Iatt) error {
		q := &fop.SetattrReq{GFID: a.GFID}
		if !atime.IsZero() {
			q.Valid, q.Atime = q.Valid|fop.SetAtime, fop.TimeOf(atime)
		}
		if !mtime.IsZero() {
			q.Valid, q.Mtime = q.Valid|fop.SetMtime, fop.TimeOf(mtime)
		}
		return c.setattr(q)
	}
}

func (c call) setattr(q *fop.SetattrReq) error {
	if q.Valid == 0 {
		return nil
	}
	return c.dirs.with(c.ctx, q.GFID, q.GFID, func() error { // it may be a directory, from which new files inherit
		q.Req = c.req()
		return c.changed(c.view.Setattr(c.ctx, q))
	})
}

// GetXattr returns the value of an extended attribute, such as "user.color". If there is none, the error is ENODATA.
func (v *Volume) GetXattr(name, attr string) (value []byte, err error) {
	err = v.onInode("getxattr", name, follow, getXattr(attr, &value))
	return value, err
}

// GetXattr is Volume.GetXattr for an open file.
func (f *File) GetXattr(attr string) (value []byte, err error) {
	err = f.onInode("getxattr", getXattr(attr, &value))
	return value, err
}

func getXattr(attr string, value *[]byte) action {
	return onXattr(attr, func(c call, a *fop.Iatt) error {
		r, err := c.view.Getxattr(c.ctx, &fop.GetxattrReq{Req: c.req(), GFID: a.GFID, Name: attr})
		if err != nil {
			return err
		}
		found, ok := fop.XattrOf(r.Xattrs, attr)
		if *value = bytes.Clone(found); !ok {
			return syscall.ENODATA
		}
		return nil
	})
}

// ListXattr returns the sorted names of the extended attributes that the user may read.
func (v *Volume) ListXattr(name string) (attrs []string, err error) {
	err = v.onInode("listxattr", name, follow, listXattr(&attrs))
	return attrs, err
}

// ListXattr is Volume.ListXattr for an open file.
func (f *File) ListXattr() (attrs []string, err error) {
	err = f.onInode("listxattr", listXattr(&attrs))
	return attrs, err
}

func listXattr(attrs *[]string) action {
	return func(c call, a *fop.Iatt) error {
		if a.Flags&fop.IattNoXattrs != 0 {
			return nil
		}
		r, err := c.view.Getxattr(c.ctx, &fop.GetxattrReq{Req: c.req(), GFID: a.GFID})
		if err != nil {
			return err
		}
		for _, x := range r.Xattrs {
			*attrs = append(*attrs, x.Name)
		}
		slices.Sort(*attrs)
		return nil
	}
}

// SetXattr creates or replaces an extended attribute. Its name has at most 255 bytes, and its value at most 64 KiB.
func (v *Volume) SetXattr(name, attr string, value []byte) error {
	return v.onInode("setxattr", name, follow, setXattr(attr, value))
}

// SetXattr is Volume.SetXattr for an open file.
func (f *File) SetXattr(attr string, value []byte) error {
	return f.onInode("setxattr", setXattr(attr, value))
}

func setXattr(attr string, value []byte) action {
	return onXattr(attr, func(c call, a *fop.Iatt) error {
		if len(value) > 64<<10 {
			return syscall.E2BIG
		}
		return c.dirs.with(c.ctx, a.GFID, a.GFID, func() error {
			return c.changed(c.view.Setxattr(c.ctx, &fop.SetxattrReq{Req: c.req(), GFID: a.GFID,
				Xattrs: []fop.Xattr{{Name: attr, Value: bytes.Clone(value)}}}))
		})
	})
}

// RemoveXattr removes an extended attribute. If there is none, the error is ENODATA.
func (v *Volume) RemoveXattr(name, attr string) error {
	return v.onInode("removexattr", name, follow, removeXattr(attr))
}

// RemoveXattr is Volume.RemoveXattr for an open file.
func (f *File) RemoveXattr(attr string) error { return f.onInode("removexattr", removeXattr(attr)) }

func removeXattr(attr string) action {
	return onXattr(attr, func(c call, a *fop.Iatt) error {
		q := &fop.RemovexattrReq{Req: c.req(), GFID: a.GFID, Names: []string{attr}}
		return c.changed(c.view.Removexattr(c.ctx, q))
	})
}

// onXattr returns act, or a refusal if attr cannot be the name of an extended attribute.
func onXattr(attr string, act action) action {
	if attr == "" || len(attr) > 255 || strings.Contains(attr, "\x00") {
		return func(call, *fop.Iatt) error { return fs.ErrInvalid }
	}
	return act
}
