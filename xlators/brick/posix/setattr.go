package posix

import (
	"context"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/xlators/brick/posix/checksum"
	"github.com/gofs/gofs/xlators/fop"
)

// Setattr implements xlator.Inodes. The mode of a symlink is not changed.
func (b *brick) Setattr(_ context.Context, q *fop.SetattrReq) (*fop.InodeReply, error) {
	in, err := b.get(q.GFID)
	if err != nil {
		return nil, err
	}
	defer b.put(in)
	pre, err := b.before(in)
	if err != nil {
		return nil, err
	}
	if q.Valid&(fop.SetUID|fop.SetGID) != 0 { // before the mode: chown(2) clears bits of it
		if err := b.chown(in, q); err != nil {
			return nil, err
		}
	}
	if q.Valid&fop.SetMode != 0 && in.typ != fop.TypeLink {
		if err := b.chmod(in, q.Mode&07777); err != nil {
			return nil, err
		}
	}
	if q.Valid&(fop.SetAtime|fop.SetMtime|fop.SetCtime) != 0 {
		if err := b.utimes(in, q); err != nil {
			return nil, err
		}
	}
	which := timeC
	if q.Valid&(fop.SetCtime|fop.Accessed) != 0 || !b.hasMdata(in) && q.Valid&(fop.SetMode|fop.SetUID|fop.SetGID) == 0 {
		which = 0 // a bare utimes begins no mdata
	}
	return &fop.InodeReply{Pre: pre, Post: b.afterChangeBy(in, which, q.Caller)}, nil
}

func (b *brick) hasMdata(in *inode) bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	b.load(in)
	return in.hasMd
}

func (b *brick) chown(in *inode, q *fop.SetattrReq) error {
	uid, gid := -1, -1
	if q.Valid&fop.SetUID != 0 {
		uid = int(q.UID)
	}
	if q.Valid&fop.SetGID != 0 {
		gid = int(q.GID)
	}
	if in.fd >= 0 {
		return unix.Fchown(in.fd, uid, gid)
	}
	return b.atHandle(in, func(rel string) error {
		return unix.Fchownat(b.dot, rel, uid, gid, unix.AT_SYMLINK_NOFOLLOW)
	})
}

func (b *brick) chmod(in *inode, mode uint32) error {
	b.quota.begin(in) // the mode tells a linkto file from a real one
	defer b.quota.end(in, -1)
	if in.fd >= 0 {
		return unix.Fchmod(in.fd, mode)
	}
	return b.atHandle(in, func(rel string) error { return unix.Fchmodat(b.dot, rel, mode, 0) })
}

// utimes sets times to what the request says, also backwards. They go to mdata, and to the inode itself for programs
// that read the disk without gofs.
func (b *brick) utimes(in *inode, q *fop.SetattrReq) error {
	if q.Valid&fop.Accessed != 0 { // the disk is about to move its ctime
		in.mu.Lock()
		b.load(in)
		b.beginMdata(in, 0, fop.Time{})
		in.mu.Unlock()
	}
	ts := [2]timespec{keepTime, keepTime}
	for i, t := range []struct {
		set fop.SetattrValid
		t   fop.Time
	}{{fop.SetAtime, q.Atime}, {fop.SetMtime, q.Mtime}} {
		if q.Valid&t.set == 0 {
			continue
		}
		if t.t.Nsec > 999_999_999 {
			return syscall.EINVAL
		}
		ts[i] = timespecOf(t.t)
	}
	var err error
	if in.fd >= 0 {
		err = utimensat(unix.AT_FDCWD, procPath(in.fd), &ts, 0)
	} else {
		err = b.atHandle(in, func(rel string) error {
			return utimensat(b.dot, rel, &ts, unix.AT_SYMLINK_NOFOLLOW)
		})
	}
	if err != nil {
		return err
	}
	in.mu.Lock()
	b.load(in)
	if q.Valid&fop.SetCtime != 0 {
		b.beginMdata(in, timeC, q.Ctime)
		in.md.ctime = q.Ctime
	}
	if q.CopiesTimes() {
		in.md.writer = q.Writer
	}
	if in.hasMd {
		if q.Valid&fop.SetAtime != 0 {
			in.md.atime = q.Atime
		}
		in.md.mtime = q.NewMtime(in.md.mtime)
		in.dirty = true
	}
	in.mu.Unlock()
	b.writeMdata(in) // a time that a program has chosen must outlive this process, as a mode does
	return nil
}

// Truncate implements xlator.Inodes. EISDIR, EINVAL: not a regular file.
func (b *brick) Truncate(_ context.Context, q *fop.TruncateReq) (*fop.InodeReply, error) {
	in, err := b.get(q.GFID)
	if err != nil {
		return nil, err
	}
	defer b.put(in)
	b.quota.begin(in)
	defer b.quota.end(in, -1)
	if in.typ == fop.TypeDir {
		return nil, syscall.EISDIR
	}
	if in.typ != fop.TypeReg || q.Size > 1<<63-1 {
		return nil, syscall.EINVAL
	}
	pre, err := b.before(in)
	if err != nil {
		return nil, err
	}
	const largestBlock = 64 << 10
	if q.Size%largestBlock != 0 { // the rest of the last block is written over
		if err := b.syncMark(in, -1, int64(q.Size), &pre); err != nil {
			return nil, err
		}
	}
	if err := b.changeData(in, checksum.Truncate(int64(q.Size)), func() error {
		return b.atPath(in, func(path string) error { return unix.Truncate(path, int64(q.Size)) })
	}); err != nil {
		return nil, err
	}
	b.recount(in, -1)
	return &fop.InodeReply{Pre: pre, Post: b.afterChangeBy(in, timeC|timeM, q.Caller)}, nil
}

// Replace has fill give a regular file new contents of the given size, directly on the disk.
func (b *brick) Replace(g fop.GFID, size int64, fill func() error) error {
	in, err := b.get(g)
	if err != nil {
		return err
	}
	defer b.put(in)
	b.quota.begin(in)
	defer b.quota.end(in, -1)
	defer b.recount(in, -1)
	defer in.changed()
	return b.changeData(in, checksum.Replace(size), fill)
}
