package gluster

import (
	"errors"
	"math"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/xlators/fop"
)

// The procedures of Fops that a client without cluster translators calls.
const (
	Stat, Readlink, Mknod, Mkdir, Unlink, Rmdir, Symlink, Rename, Link = 1, 2, 3, 4, 5, 6, 7, 8, 9

	Truncate, Open, Read, Write, Statfs, Flush, Fsync, Setxattr, Getxattr = 10, 11, 12, 13, 14, 15, 16, 17, 18

	Removexattr, Opendir, Fsyncdir, Access, Create, Ftruncate, Fstat, Lk = 19, 20, 21, 22, 23, 24, 25, 26

	Lookup, Readdir, Fgetxattr, Fsetxattr, Setattr, Fsetattr, Readdirp = 27, 28, 35, 36, 38, 39, 40

	Release, Releasedir, Fremovexattr, Fallocate, Discard, Zerofill, Seek = 41, 42, 43, 44, 45, 46, 48
)

// Anonymous is the descriptor with which a client uses a file that it has not opened, or not reopened yet.
const Anonymous = -2

// The flags of Open, Create and Write. They are the same on every architecture.
const (
	AccessMode = 0o3
	Exclusive  = 0o200
	Truncating = 0o1000
	Appending  = 0o2000
	Syncing    = 0o10000 // O_SYNC or O_DSYNC
)

// A Fop has the arguments of any file operation. Call.Fop shows which fields each procedure has.
type Fop struct {
	Procedure     uint32
	GFID          fop.GFID
	FD            int64
	Dir, NewDir   fop.GFID
	Name, NewName string // Name is also that of an xattr
	Target        string
	Flags         uint32
	Mode, Umask   uint32
	Rdev          uint64
	Off, Len      int64
	Size          uint32   // of the data or listing that is asked for
	Data          []byte   // refers to the record
	Attr          fop.Iatt // only owner, mode, atime and mtime
	Lock          Lock
	Xattrs, Extra Dict
}

// Fop decodes the arguments of a call of Fops. For an unknown procedure it sets no field but that.
func (c *Call) Fop() (*Fop, error) {
	f, d := &Fop{Procedure: c.Procedure}, c.args
	switch c.Procedure {
	case Stat, Statfs, Opendir:
		d.read(&f.GFID)
	case Open, Access:
		d.read(&f.GFID, &f.Flags)
	case Readlink:
		d.read(&f.GFID, &f.Size)
	case Truncate:
		d.read(&f.GFID, &f.Len)
	case Setattr:
		d.read(&f.GFID, &f.Attr, &f.Flags)
	case Getxattr:
		d.read(&f.GFID, &f.Flags, &f.Name)
	case Setxattr:
		d.read(&f.GFID, &f.Flags, &f.Xattrs)
	case Removexattr:
		d.read(&f.GFID, &f.Name)
	default:
		if !f.readNamed(d) && !f.readOpen(d) {
			return f, nil
		}
	}
	if d.read(&f.Extra); d.err == nil && c.Procedure == Write {
		if int64(f.Size) > int64(d.rest.Len()) {
			return nil, errors.New("a write has less data than it announces")
		}
		f.Data = d.record[len(d.record)-d.rest.Len():][:f.Size]
	}
	return f, d.err
}

// readNamed decodes an operation on a name, and reports whether it is one.
func (f *Fop) readNamed(d *decoder) bool {
	switch f.Procedure {
	case Lookup:
		d.read(&f.GFID, &f.Dir, &f.Flags, &f.Name)
	case Create:
		d.read(&f.Dir, &f.Flags, &f.Mode, &f.Umask, &f.Name)
	case Mknod:
		d.read(&f.Dir, &f.Rdev, &f.Mode, &f.Umask, &f.Name)
	case Mkdir:
		d.read(&f.Dir, &f.Mode, &f.Umask, &f.Name)
	case Symlink:
		d.read(&f.Dir, &f.Name, &f.Umask, &f.Target)
	case Link:
		d.read(&f.GFID, &f.Dir, &f.Name)
	case Unlink:
		d.read(&f.Dir, &f.Name, &f.Flags)
	case Rmdir:
		d.read(&f.Dir, &f.Flags, &f.Name)
	case Rename:
		d.read(&f.Dir, &f.NewDir, &f.Name, &f.NewName)
	default:
		return false
	}
	return true
}

// readOpen decodes an operation on a descriptor, and reports whether it is one.
func (f *Fop) readOpen(d *decoder) bool {
	var rest []any
	switch l := &f.Lock; f.Procedure {
	case Fstat, Flush, Release, Releasedir:
	case Fsync, Fsyncdir:
		rest = []any{&f.Flags}
	case Read, Write:
		rest = []any{&f.Off, &f.Size, &f.Flags}
	case Readdir, Readdirp:
		rest = []any{&f.Off, &f.Size}
	case Ftruncate:
		rest = []any{&f.Len}
	case Fsetattr:
		rest = []any{&f.Attr, &f.Flags}
	case Fallocate:
		rest = []any{&f.Flags, &f.Off, &f.Len}
	case Discard, Zerofill:
		rest = []any{&f.Off, &f.Len}
	case Seek:
		rest = []any{&f.Off, &f.Flags}
	case Lk:
		rest = []any{&l.Command, &l.Type, new(uint32), &l.Whence, &l.Start, &l.Len, &l.PID, new([]byte)}
	case Fgetxattr:
		rest = []any{&f.Flags, &f.Name}
	case Fsetxattr:
		rest = []any{&f.Flags, &f.Xattrs}
	case Fremovexattr:
		rest = []any{&f.Name}
	default:
		return false
	}
	d.read(&f.GFID, &f.FD)
	d.read(rest...)
	return true
}

// Setattr returns the request for Setattr or Fsetattr.
func (f *Fop) Setattr(h fop.Req) *fop.SetattrReq {
	const mode, uid, gid, atime, mtime, atimeNow, mtimeNow = 1, 2, 4, 0x10, 0x20, 0x80, 0x100
	a := &f.Attr
	q := &fop.SetattrReq{Req: h, GFID: f.GFID, Mode: a.Mode & 0o7777, UID: a.UID, GID: a.GID, Atime: a.Atime,
		Mtime: a.Mtime}
	for bits, valid := range map[uint32]fop.SetattrValid{mode: fop.SetMode, uid: fop.SetUID, gid: fop.SetGID,
		atime | atimeNow: fop.SetAtime, mtime | mtimeNow: fop.SetMtime} {
		if f.Flags&bits != 0 {
			q.Valid |= valid
		}
	}
	// libgfapi passes on the special values of chown(2) and utimensat(2).
	for valid, omitted := range map[fop.SetattrValid]bool{fop.SetUID: a.UID == math.MaxUint32,
		fop.SetGID: a.GID == math.MaxUint32, fop.SetAtime: a.Atime.Nsec == unix.UTIME_OMIT,
		fop.SetMtime: a.Mtime.Nsec == unix.UTIME_OMIT} {
		if omitted {
			q.Valid &^= valid
		}
	}
	if f.Flags&atimeNow != 0 || a.Atime.Nsec >= 1e9 {
		q.Atime = h.Caller.Time
	}
	if f.Flags&mtimeNow != 0 || a.Mtime.Nsec >= 1e9 {
		q.Mtime = h.Caller.Time
	}
	return q
}

// A Lock is the argument of fcntl(2). Commands and types count from 0, in the order of fop.LkCmd and fop.LkType.
type Lock struct {
	Command, Type, Whence, PID uint32
	Start, Len                 int64
}

// Request returns the lock without its header and owner, or EINVAL.
func (l Lock) Request() (*fop.LkReq, error) {
	if l.Start >= 0 && l.Len < 0 {
		l.Start, l.Len = l.Start+l.Len, -l.Len
	}
	if l.Command > 2 || l.Type > 2 || l.Start < 0 {
		return nil, syscall.EINVAL
	}
	q := &fop.LkReq{Cmd: fop.LkGet + fop.LkCmd(l.Command), Type: fop.LkRead + fop.LkType(l.Type), PID: l.PID,
		Start: uint64(l.Start), End: math.MaxInt64}
	if l.Len > 0 {
		q.End = min(q.Start+uint64(l.Len)-1, math.MaxInt64)
	}
	return q, nil
}
