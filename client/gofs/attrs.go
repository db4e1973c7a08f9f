package gofs

import (
	"io/fs"
	"math"
	"path"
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

// Access returns nil if the user may do all that mode has of unix.R_OK, W_OK and X_OK to a file, as access(2) does.
func (v *Volume) Access(name string, mode uint32) error {
	return v.onInode("access", name, follow, func(c call, a *fop.Iatt) error {
		if mode > 7 {
			return fs.ErrInvalid
		}
		return c.view.Access(c.ctx, new(c.req()), a.GFID, uint16(mode))
	})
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
