package gofs

import (
	"cmp"
	"errors"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
)

// newName makes a call that gives an inode of some type a name that does not exist yet.
func (v *Volume) newName(name string, typ fop.FileType, create func(call, *place) (*fop.EntryReply, error)) error {
	return v.do(func(c call) error {
		p, err := c.walk(v.top, name, noFollow)
		switch {
		case err != nil:
			return err
		case p.inode.Known():
			return syscall.EEXIST
		case p.dirOnly && typ != fop.TypeDir:
			return syscall.ENOENT
		}
		return c.dirs.with(c.ctx, p.dir(), p.dir(), func() error { return c.changed(create(c, p)) })
	})
}

// Mkdir creates a directory with the permissions perm, less the umask.
func (v *Volume) Mkdir(name string, perm fs.FileMode) error {
	return pathError("mkdir", name, v.newName(name, fop.TypeDir, func(c call, p *place) (*fop.EntryReply, error) {
		return c.view.Mkdir(c.ctx, &fop.MkdirReq{Req: c.req(), Parent: p.dir(), Name: p.name, GFID: c.newGFID(),
			Mode: modeBits(perm) & 0o1777, Umask: c.umask})
	}))
}

// MkdirAll creates a directory and its missing parents. It succeeds if the directory exists.
func (v *Volume) MkdirAll(name string, perm fs.FileMode) error {
	err := v.Mkdir(name, perm)
	if parent, _ := path.Split(strings.TrimRight(name, "/")); errors.Is(err, fs.ErrNotExist) && parent != "" {
		if err = v.MkdirAll(parent, perm); err == nil {
			err = v.Mkdir(name, perm)
		}
	}
	if err != nil {
		if _, missing := v.Sub(name); missing == nil {
			return nil
		}
	}
	return err
}

// Mknod creates a named pipe, a socket or a device, as the type in mode says. device is the st_rdev of a device.
func (v *Volume) Mknod(name string, mode fs.FileMode, device uint64) error {
	typ := fop.FileType(slices.Index(typeModes[:], mode.Type()))
	if !slices.Contains([]fop.FileType{fop.TypeFifo, fop.TypeSock, fop.TypeChr, fop.TypeBlk}, typ) {
		return pathError("mknod", name, fs.ErrInvalid)
	}
	return pathError("mknod", name, v.newName(name, typ, func(c call, p *place) (*fop.EntryReply, error) {
		return c.view.Mknod(c.ctx, &fop.MknodReq{Req: c.req(), Parent: p.dir(), Name: p.name, GFID: c.newGFID(),
			Type: typ, Mode: modeBits(mode), Umask: c.umask, Rdev: device})
	}))
}

// Symlink creates newname as a symbolic link to oldname, which may point anywhere.
func (v *Volume) Symlink(oldname, newname string) error {
	if oldname == "" || len(oldname) >= syscall.PathMax || strings.Contains(oldname, "\x00") {
		return linkError("symlink", oldname, newname, fs.ErrInvalid)
	}
	err := v.newName(newname, fop.TypeLink, func(c call, p *place) (*fop.EntryReply, error) {
		return c.view.Symlink(c.ctx, &fop.SymlinkReq{Req: c.req(), Parent: p.dir(), Name: p.name, GFID: c.newGFID(),
			Target: oldname})
	})
	return linkError("symlink", oldname, newname, err)
}

// Readlink returns the target of a symbolic link.
func (v *Volume) Readlink(name string) (target string, err error) {
	err = v.onInode("readlink", name, noFollow, func(c call, a *fop.Iatt) (err error) {
		if a.Type != fop.TypeLink {
			return syscall.EINVAL
		}
		target, err = c.readlink(a.GFID)
		return err
	})
	return target, err
}

// Link creates newname as a hard link to oldname. It does not follow a symbolic link there.
func (v *Volume) Link(oldname, newname string) error {
	err := v.newName(newname, fop.TypeReg, func(c call, p *place) (*fop.EntryReply, error) {
		old, err := c.find(v.top, oldname, noFollow)
		if err != nil || old.inode.IsDir() {
			return nil, cmp.Or(err, error(syscall.EPERM))
		}
		return c.view.Link(c.ctx, &fop.LinkReq{Req: c.req(), GFID: old.inode.GFID, Parent: p.dir(), Name: p.name})
	})
	return linkError("link", oldname, newname, err)
}

// Rename moves oldname to newname, and atomically replaces a file there. Like os.Rename, it fails with EEXIST if
// newname is a directory. It also fails if oldname has lost a write that no call has reported yet.
func (v *Volume) Rename(oldname, newname string) error { return v.rename(oldname, newname, nil) }

// rename is Rename, or RenameOver if it expects an inode under the new name. That is zero for none.
func (v *Volume) rename(oldname, newname string, expected *fop.GFID) error {
	return linkError("rename", oldname, newname, v.do(func(c call) error {
		from, err := c.find(v.top, oldname, noFollow)
		if err != nil {
			return err
		}
		to, err := c.walk(v.top, newname, noFollow)
		switch {
		case err != nil:
			return err
		case to.inode.IsDir():
			return syscall.EEXIST
		case expected != nil && *expected != to.inode.GFID:
			return ErrChanged
		case from.name == "" || slices.Contains(to.dirs, from.inode.GFID):
			return syscall.EINVAL
		case from.inode.IsDir() && to.inode.Known(), !from.inode.IsDir() && to.dirOnly:
			return syscall.ENOTDIR
		case from.inode.GFID == to.inode.GFID: // two links, unless another program has just made the same rename
			if now, err := c.lookup(from.dir(), from.name); err != nil || now.GFID != to.inode.GFID {
				return cmp.Or(err, error(syscall.ESTALE))
			}
			return nil
		}
		return c.dirs.with(c.ctx, from.dir(), to.dir(), func() error {
			q := &fop.RenameReq{Req: c.req(), OldParent: from.dir(), OldName: from.name, NewParent: to.dir(),
				NewName: to.name}
			if expected != nil {
				return c.renameOver(q, *expected)
			}
			return c.changed(c.view.Rename(c.ctx, q))
		})
	}))
}

// Remove removes a file or an empty directory. A file that is open stays usable until it is closed.
func (v *Volume) Remove(name string) error {
	return pathError("remove", name, v.do(func(c call) error {
		p, err := c.find(v.top, name, noFollow)
		if err != nil || p.name == "" {
			return cmp.Or(err, error(syscall.EINVAL))
		}
		return c.dirs.with(c.ctx, p.dir(), p.inode.GFID, func() error {
			if !p.inode.IsDir() {
				return c.changed(c.view.Unlink(c.ctx, &fop.UnlinkReq{Req: c.req(), Parent: p.dir(), Name: p.name}))
			}
			if now, err := c.lookup(p.dir(), p.name); err != nil || now.GFID != p.inode.GFID { // not what is locked
				return cmp.Or(err, error(syscall.ESTALE))
			}
			return c.changed(c.view.Rmdir(c.ctx, &fop.RmdirReq{Req: c.req(), Parent: p.dir(), Name: p.name}))
		})
	}))
}

// RemoveAll removes a file, or a directory with all that is in it. It removes as much as it can, and returns the first
// error. A name that does not exist is none. It refuses to remove the top.
func (v *Volume) RemoveAll(name string) error {
	name = cmp.Or(strings.TrimRight(name, "/"), name)
	err := v.Remove(name)
	if errors.Is(err, syscall.ENOTEMPTY) {
		if err = v.removeContents(name); err == nil || errors.Is(err, syscall.ESTALE) { // or another program has
			err = v.Remove(name)
		}
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// removeContents empties a directory. It works below the open directory, so that nobody can redirect it with a link.
func (v *Volume) removeContents(name string) (first error) {
	dir, err := v.OpenFile(name, os.O_RDONLY|syscall.O_DIRECTORY|syscall.O_NOFOLLOW, 0)
	if err != nil {
		return err
	}
	defer dir.Close()
	for below := (&Volume{v.conn, dir.open.gfid, v.ctx, v.manner}); ; {
		entries, err := dir.ReadDir(1)
		if err == io.EOF {
			return first
		} else if err != nil {
			return cmp.Or(first, err)
		}
		if e, failed := errors.AsType[*fs.PathError](below.RemoveAll(entries[0].Name())); failed && first == nil {
			first = pathError(e.Op, name+"/"+e.Path, e.Err)
		}
	}
}
