package fstool

import (
	"bytes"
	"cmp"
	"errors"
	"io"
	"io/fs"
	"os"
	"path"
	"sync"
	"syscall"

	"github.com/gofs/gofs/client/gofs"
)

// A repeated copy skips the files that are complete. Size and mtime alone cannot show that: after a power failure, a
// file can have both and still lack its data. Syncing each file first would be too slow for small ones. So:
//
//   - A large file is written under its partialName, synced, and only then renamed. Its size and mtime are proof.
//   - A small new file is written under its own name, without a sync. It is complete only if its bytes are equal too.
//   - A file that replaces another takes the first way whatever its size, so that one of the two always exists.
//
// Nothing is ever written into an existing file, and so not through a link that somebody has planted either.

// pieceSize is how many bytes are copied at a time. A file is small up to that size.
const pieceSize = 1 << 20

// copyEntry copies anything but a directory. buf has pieceSize bytes.
func (c *copier) copyEntry(from node, to target, buf []byte) error {
	switch err := c.lookSynced(&to.node); {
	case err != nil:
		return err
	case to.info == nil:
	case to.isSnapDir():
		return errReserved
	case idOf(to.info) == idOf(from.info):
		return errors.New("they are the same file")
	case to.info.Mode().Type() != from.info.Mode().Type() && !to.info.Mode().IsRegular() && !isSymlink(to.info):
		if err := c.makeWay(&to); err != nil {
			return err
		}
	}
	count := c.meter.begin(from.info)
	defer count.end()
	return c.links.once(from.info, to.rel, func(first string) error { return c.link(first, to) }, func() error {
		if from.info.Mode().IsRegular() {
			return c.copyRegular(from, to, buf, count)
		} else if isSameSpecial(from, to.node) {
			return nil
		}
		return c.change(to, func() error { return copySpecial(from, to.node) })
	})
}

// lookSynced is n.look for a file that may be skipped. An earlier run can have left it unsynced, and only that run
// would hear of a power failure. So each filesystem is synced once before any of its files is judged.
func (c *copier) lookSynced(n *node) error {
	if err := n.look(); err != nil || n.info == nil || c.DryRun {
		return err
	}
	once, _ := c.syncs.LoadOrStore(idOf(n.info).device, sync.OnceValue(n.dir.Sync))
	if err := once.(func() error)(); err != nil {
		return err
	}
	return n.look()
}

// put has create make the file n. That happens under its partialName if n exists or aside is set. create must fail
// with fs.ErrExist if the name is taken, and must leave nothing behind after other errors.
func put(n node, aside bool, create func(name string) error) error {
	if n.info == nil && !aside {
		return create(n.name)
	}
	partial := partialName(n.name)
	err := create(partial)
	if errors.Is(err, fs.ErrExist) { // from an earlier run
		if err = n.dir.Remove(partial); err == nil {
			err = create(partial)
		}
	}
	if err != nil {
		return err
	}
	if err = n.dir.Rename(partial, n.name); err != nil {
		n.dir.discard(partial)
	}
	return err
}

// link makes to another name of the copy that has the path first.
func (c *copier) link(first string, to target) error {
	if !c.DryRun {
		to.dir.Remove(partialName(to.name)) // an interrupted run may have come to this name first
	}
	copied := node{dir: c.top, name: first}
	if to.info != nil {
		if err := copied.look(); err != nil || copied.info != nil && idOf(copied.info) == idOf(to.info) {
			return err
		}
	}
	return c.change(to, func() error {
		if to.info != nil { // the copy is about to replace a file
			if err := syncRegular(copied); err != nil {
				return err
			}
		}
		return put(to.node, false, func(name string) error {
			return c.top.Link(first, path.Join(path.Dir(to.rel), name))
		})
	})
}

func syncRegular(n node) error {
	if n.info == nil {
		return errReplaced
	} else if !n.info.Mode().IsRegular() {
		return nil
	}
	f, err := n.open()
	if err != nil {
		return err
	}
	return cmp.Or(f.Sync(), f.Close())
}

// isSameSpecial reports whether to is already what copySpecial would make.
func isSameSpecial(from, to node) bool {
	if to.info == nil || !to.info.ModTime().Equal(from.info.ModTime()) {
		return false
	}
	has, wants := statOf(to.info), statOf(from.info)
	if has.Mode != wants.Mode || has.Rdev != wants.Rdev || has.Nlink > wants.Nlink ||
		(has.Uid != wants.Uid || has.Gid != wants.Gid) && os.Geteuid() == 0 {
		return false
	} else if !isSymlink(from.info) {
		return true
	}
	a, errA := from.dir.Readlink(from.name)
	b, errB := to.dir.Readlink(to.name)
	return a == b && errA == nil && errB == nil
}

// copySpecial copies a symbolic link, pipe, socket or device. Those cannot be opened, so their xattrs are left out.
func copySpecial(from, to node) (err error) {
	st, mode, target := statOf(from.info), from.info.Mode(), ""
	if isSymlink(from.info) {
		if target, err = from.dir.Readlink(from.name); err != nil {
			return err
		}
	}
	return put(to, false, func(name string) (err error) {
		if target != "" {
			err = to.dir.Symlink(target, name)
		} else {
			err = to.dir.Mknod(name, mode.Type(), uint64(st.Rdev))
		}
		if err != nil {
			return err
		}
		if err = unlessForbidden(to.dir.Lchown(name, int(st.Uid), int(st.Gid))); err == nil && target == "" {
			err = to.dir.Chmod(name, mode.Perm())
		}
		if err = cmp.Or(err, to.dir.Lchtimes(name, atimeOf(from.info), from.info.ModTime())); err != nil {
			to.dir.discard(name)
		}
		return err
	})
}

// copyRegular copies a regular file, or only its attributes if the data is there already.
func (c *copier) copyRegular(from node, to target, buf []byte, count *fileCount) error {
	src, err := from.open()
	if err != nil {
		return err
	}
	defer src.Close()
	if dst := openIfComplete(src, from.info, to.node, buf); dst != nil {
		if count.skipped = true; !c.DryRun {
			err = copyAttrs(src, dst, from.info, 0)
		}
		return cmp.Or(err, dst.Close())
	}
	return c.change(to, func() error { return c.writeRegular(src, from, to.node, buf, count) })
}

// writeRegular makes to a new file with the data and attributes of src, which is from.
func (c *copier) writeRegular(src file, from, to node, buf []byte, count *fileCount) (err error) {
	var attrs error   // the data is worth keeping even without them
	var unsealed file // a read-only file stays writable and open until it has its name, or WORM would refuse that
	err = put(to, from.info.Size() > pieceSize, func(name string) error {
		dst, err := createCopy(to.dir, name, src, from.info)
		if err != nil {
			return err
		}
		var more fs.FileMode
		if name != to.name && from.info.Mode()&0o222 == 0 {
			more = 0o200
		}
		if err = c.copyData(src, dst, from.info, buf, count); err == nil {
			if attrs = copyAttrs(src, dst, from.info, more); name != to.name {
				err = syncPartial(dst, to.dir, name)
			}
		}
		if err == nil && more != 0 {
			unsealed = dst
		} else if err = cmp.Or(err, dst.Close()); err != nil && err != errReplaced {
			to.dir.discard(name)
		}
		return err
	})
	if unsealed != nil {
		if err == nil {
			err = makeReadOnly(unsealed)
		}
		err = cmp.Or(err, unsealed.Close())
	}
	return cmp.Or(err, attrs)
}

func makeReadOnly(f file) error {
	info, err := f.Stat()
	if err != nil {
		return err
	}
	return f.Chmod(info.Mode() &^ 0o222)
}

// syncPartial makes f durable, and checks that it still has its name. A second run at the same time takes that over.
func syncPartial(f file, dir tree, name string) error {
	if err := f.Sync(); err != nil {
		return err
	}
	ours, err := f.Stat()
	if err != nil {
		return err
	}
	named, err := dir.Lstat(name)
	if err == nil && idOf(named) != idOf(ours) {
		return errReplaced
	}
	return err
}

// openIfComplete opens to if it has the data of src, and otherwise returns nil.
func openIfComplete(src file, want fs.FileInfo, to node, buf []byte) file {
	if to.info == nil || !to.info.Mode().IsRegular() || to.info.Size() != want.Size() ||
		!to.info.ModTime().Equal(want.ModTime()) {
		return nil
	}
	// A file with further names, or with other privileges, may be a plant that is waiting for the source's attributes.
	has, wants := statOf(to.info), statOf(want)
	if has.Nlink > wants.Nlink || has.Mode != wants.Mode || has.Uid != wants.Uid && os.Geteuid() == 0 {
		return nil
	}
	dst, err := to.open()
	if err != nil {
		return nil
	}
	if want.Size() > pieceSize || haveEqualBytes(src, dst, buf) {
		return dst
	}
	dst.Close()
	return nil
}

func haveEqualBytes(a, b file, buf []byte) bool {
	bufA, bufB := buf[:len(buf)/2], buf[len(buf)/2:]
	for off := int64(0); ; off += int64(len(bufA)) {
		n, errA := a.ReadAt(bufA, off)
		m, errB := b.ReadAt(bufB, off)
		if equal := errA == errB && bytes.Equal(bufA[:n], bufB[:m]); !equal || errA != nil {
			return equal && errA == io.EOF
		}
	}
}

// copyData fills the empty file dst with as many bytes as src had when it was opened, except for its holes.
func (c *copier) copyData(src, dst file, info fs.FileInfo, buf []byte, count *fileCount) error {
	if info.Size() == 0 {
		if n, _ := src.ReadAt(buf[:1], 0); n > 0 {
			return errors.New("it has data although its size was 0; it is being written, or is generated as in /proc")
		}
	}
	off, err := c.copyOnServers(src, dst, info, count)
	if err != nil {
		return err
	}
	for off < info.Size() {
		start, end, err := nextData(src, info, off)
		if err != nil {
			return err
		} else if start >= info.Size() {
			return dst.Truncate(info.Size())
		}
		for off = start; off < end; {
			n, err := src.ReadAt(buf[:min(int64(len(buf)), end-off)], off)
			if err == io.EOF {
				return errors.New("it has been truncated meanwhile")
			} else if err = cmp.Or(err, c.ctx.Err()); err != nil {
				return err
			}
			if _, err := dst.WriteAt(buf[:n], off); err != nil {
				return err
			}
			off += int64(n)
			count.copied(int64(n))
		}
	}
	return nil
}

// nextData returns the first range from off on that is not a hole. If there is none, start is not below the size.
func nextData(f file, info fs.FileInfo, off int64) (start, end int64, err error) {
	if info.Size() <= pieceSize && statOf(info).Blocks*512 >= info.Size() { // asking would cost two requests
		return off, info.Size(), nil
	}
	if start, err = f.Seek(off, gofs.SeekData); errors.Is(err, syscall.ENXIO) {
		return info.Size(), info.Size(), nil
	} else if err == nil {
		end, err = f.Seek(start, gofs.SeekHole)
	}
	if errors.Is(err, syscall.EINVAL) || errors.Is(err, errors.ErrUnsupported) || err == nil && end <= start {
		return off, info.Size(), nil // the filesystem cannot tell
	}
	return start, min(end, info.Size()), err
}
