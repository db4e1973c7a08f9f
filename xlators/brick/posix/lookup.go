package posix

import (
	"context"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/xlators/fop"
)

// Lookup implements xlator.Entries. An object that another program put on the brick is
// adopted, and a missing handle made, on the way.
func (b *brick) Lookup(_ context.Context, q *fop.LookupReq) (*fop.LookupReply, error) {
	if readsReceipts(q) {
		return b.readReceipts(q)
	}
	if q.Name == "" {
		return b.lookupGFID(q)
	}
	p, err := b.getDir(q.Parent)
	if err != nil {
		return nil, err
	}
	defer b.put(p)
	if err := fop.CheckName(q.Name); err != nil {
		return nil, err
	}
	if fop.IsBricksOwn(q.Parent, q.Name, q.Caller) {
		return nil, syscall.ENOENT
	}
	var st unix.Statx_t
	var r *fop.LookupReply
	err = b.readChild(p, q.Name, &st, func(in *inode) (err error) {
		r = &fop.LookupReply{Iatt: b.iatt(in, &st)}
		if r.Xattrs, err = b.want(in, q.Want); err != nil {
			return err
		}
		return b.content(in, q.Content, r)
	})
	if err != nil {
		return nil, staleDir(p, err)
	}
	if r.Parent, err = b.before(p); err != nil {
		return nil, err
	}
	return r, nil
}

// readChild calls read with the inode that name in p refers to. That may go meanwhile, and ESTALE would tell a client
// that p is gone. So the name is looked at again.
func (b *brick) readChild(p *inode, name string, st *unix.Statx_t, read func(*inode) error) error {
	for range raceTries {
		in, err := b.child(p, name, st)
		if err != nil {
			return err
		}
		err = read(in)
		b.put(in)
		if err != syscall.ESTALE {
			return err
		}
	}
	return syscall.EIO // ENOENT would hide a name that is there
}

func (b *brick) lookupGFID(q *fop.LookupReq) (*fop.LookupReply, error) {
	in, err := b.get(q.GFID)
	if err != nil {
		return nil, err
	}
	defer b.put(in)
	a, err := b.attrs(in)
	if err != nil {
		return nil, err
	}
	r := &fop.LookupReply{Iatt: a}
	if r.Xattrs, err = b.want(in, q.Want); err != nil {
		return nil, err
	}
	return r, b.content(in, q.Content, r)
}

// content adds to a lookup's answer the content of a regular file of at most limit bytes.
func (b *brick) content(in *inode, limit uint32, r *fop.LookupReply) error {
	if limit == 0 || in.typ != fop.TypeReg || r.Iatt.Size > uint64(limit) || b.unfitToServe(in) {
		return nil
	}
	if r.HasContent = true; r.Iatt.Size == 0 {
		return nil
	}
	return b.atHandle(in, func(rel string) error {
		fd, err := unix.Openat(b.dot, rel, unix.O_RDONLY|unix.O_NOFOLLOW|unix.O_CLOEXEC|unix.O_NOATIME, 0)
		if err != nil {
			return err
		}
		defer unix.Close(fd)
		buf := make([]byte, r.Iatt.Size)
		n, err := (&file{b: b, in: in, fd: fd}).pread(buf, 0)
		if fop.IsRotten(err) { // the client reads it from wherever it is intact
			r.HasContent = false
			return nil
		}
		r.Content = buf[:n]
		return err
	})
}

// want returns the named xattrs that in has. Names that cannot be read are left out like those that do not exist. If a
// mark cannot be read, want fails: a copy without its marks would look clean.
func (b *brick) want(in *inode, names []string) ([]fop.Xattr, error) {
	if len(names) == 0 {
		return nil, nil
	}
	var out []fop.Xattr
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.gone.Load() { // its marks may never have been read
		return nil, syscall.ESTALE
	}
	b.load(in)
	size := 0
	for _, n := range names {
		v, ok, err := b.value(in, n)
		if err != nil && fop.XattrIs(n, fop.XattrCached) {
			return nil, err
		}
		if ok {
			if size += xattrSize(n, v); size > maxNamedXattrs {
				return nil, syscall.E2BIG
			}
			out = append(out, fop.Xattr{Name: n, Value: v})
		}
	}
	return out, nil
}

// value returns a copy of one xattr, if it is there, without asking the disk where it can.
// Exception: a directory's hash range, which administrators set with setfattr on the brick. in.mu is held.
func (b *brick) value(in *inode, name string) (v []byte, there bool, err error) {
	if in.loaded && !(in.typ == fop.TypeDir && name == fop.LayoutXattr) {
		if name == fop.TimesXattr && in.hasMd {
			return in.md.encode(), true, nil
		}
		if fop.XattrIs(name, fop.XattrCached) {
			v, ok := fop.XattrOf(in.xs, name)
			if !ok || v != nil {
				return append([]byte{}, v...), ok, nil
			}
		} else if in.bare && forClients(name) {
			return nil, false, nil
		}
	}
	var buf [256]byte
	switch v, err = b.getx(in, name, buf[:]); err {
	case nil:
		return append([]byte{}, v...), true, nil
	case syscall.ENODATA:
		return nil, false, nil
	}
	return nil, false, err
}

// Stat implements xlator.Inodes.
func (b *brick) Stat(_ context.Context, q *fop.StatReq) (*fop.StatReply, error) {
	in, err := b.get(q.GFID)
	if err != nil {
		return nil, err
	}
	defer b.put(in)
	a, err := b.attrs(in)
	if err != nil {
		return nil, err
	}
	return &fop.StatReply{Iatt: a}, nil
}

// Readlink implements xlator.Inodes.
func (b *brick) Readlink(_ context.Context, q *fop.ReadlinkReq) (*fop.ReadlinkReply, error) {
	in, err := b.get(q.GFID)
	if err != nil {
		return nil, err
	}
	defer b.put(in)
	if in.typ != fop.TypeLink {
		return nil, syscall.EINVAL
	}
	var buf [4096]byte
	r := &fop.ReadlinkReply{}
	err = b.atHandle(in, func(rel string) error {
		n, err := unix.Readlinkat(b.dot, rel, buf[:])
		if err == nil {
			r.Target = string(buf[:n])
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	if r.Iatt, err = b.attrs(in); err != nil {
		return nil, err
	}
	return r, nil
}

// Statfs implements xlator.Inodes.
func (b *brick) Statfs(_ context.Context, q *fop.StatfsReq) (*fop.StatfsReply, error) {
	if b.down.Load() {
		return nil, syscall.ENOTCONN
	}
	s, free, err := b.statDisk(b.reserve)
	if err != nil {
		return nil, err
	}
	// Granted space counts as free, because the brick recalls it when somebody else needs it.
	if granted := uint64(b.grants.backing.bytes.Load()) / uint64(max(s.Frsize, 1)); free > 0 {
		s.Bfree, free = s.Bfree+granted, free+granted
	}
	return b.usage.limited(&fop.StatfsReply{Bsize: uint64(s.Bsize), Frsize: uint64(s.Frsize), Blocks: s.Blocks,
		Bfree: s.Bfree, Bavail: free, Files: s.Files, Ffree: s.Ffree, Favail: s.Ffree,
		Namemax: uint64(s.Namelen), Disk: b.disk}), nil
}
