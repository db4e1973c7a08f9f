package posix

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/internal/disk/brickid"
	"github.com/gofs/gofs/internal/durable"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// open checks that dir is the brick of the volume, makes what is missing in .glusterfs and removes what an earlier
// process left unfinished. Its errors are one sentence for the administrator.
func (b *brick) open(dir, volumeID, brickID string) error {
	if !filepath.IsAbs(dir) {
		return fmt.Errorf("option directory %q is not an absolute path", dir)
	}
	b.dir = filepath.Clean(dir)
	b.dotPath = b.dir + "/" + fop.HiddenDir
	fd, err := unix.Open(b.dir, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC|unix.O_NOATIME, 0)
	switch err {
	case nil:
	case syscall.ENOENT:
		return fmt.Errorf("brick directory %s does not exist; is its filesystem mounted? %w", b.dir, err)
	case syscall.ENOTDIR:
		return fmt.Errorf("brick %s is not a directory: %w", b.dir, err)
	default:
		return fmt.Errorf("open brick directory %s: %w", b.dir, err)
	}
	var st unix.Statx_t
	if err := statFd(fd, &st); err != nil {
		unix.Close(fd)
		return fmt.Errorf("stat brick directory %s: %w", b.dir, err)
	}
	b.root, b.syncs.order = b.newInode(fop.RootGFID, &st, fd), durable.NewOrder(b.dir, fd, b.syncAll)
	b.table.add(b.root)
	if err := b.checkVolume(fd, volumeID); err != nil {
		return err
	}
	if err := b.checkIdentity(brickID); err != nil {
		return err
	}
	if err := b.claimRoot(fd); err != nil {
		return err
	}
	if err := b.skeleton(fd); err != nil {
		return fmt.Errorf("prepare %s: %w", b.dotPath, err)
	}
	if brickID == "" {
		return nil
	}
	if has, err := brickid.Read(b.dir); err != nil || has != "" {
		return err
	}
	return brickid.Write(b.dir, brickID)
}

// checkVolume checks trusted.glusterfs.volume-id against the option, if that is given.
func (b *brick) checkVolume(fd int, volumeID string) error {
	if volumeID == "" {
		return nil
	}
	want, err := fop.ParseGFID(strings.ToLower(volumeID))
	if err != nil {
		return fmt.Errorf("option volume-id %q is not a UUID", volumeID)
	}
	var buf [17]byte
	n, err := unix.Fgetxattr(fd, fop.VolumeIDXattr, buf[:])
	switch {
	case err == syscall.ENODATA:
		return fmt.Errorf("directory %s is not a brick: it has no %s, which volume creation sets; if its filesystem "+
			"is not mounted, mount it; to rebuild a new or emptied disk, use gofs volume reset-brick: %w",
			b.dir, fop.VolumeIDXattr, err)
	case errors.Is(err, syscall.EOPNOTSUPP):
		return fmt.Errorf("the filesystem of %s does not support extended attributes; use XFS or ext4: %w", b.dir, err)
	case err != nil:
		return fmt.Errorf("read %s of %s: %w", fop.VolumeIDXattr, b.dir, err)
	case n != 16:
		return fmt.Errorf("%s of %s is %d bytes, want 16", fop.VolumeIDXattr, b.dir, n)
	}
	if has := fop.GFID(buf[:16]); has != want {
		return fmt.Errorf("brick %s belongs to volume %s, not to %s", b.dir, has, want)
	}
	return nil
}

// noteForeign records that a directory had files before it was a brick.
func (b *brick) noteForeign(fd int) error {
	if _, err := unix.Fgetxattr(fd, fop.GFIDXattr, nil); err != syscall.ENODATA {
		_, err := unix.Fgetxattr(fd, fop.ForeignXattr, nil)
		b.foreign = err == nil
		return nil // claimRoot returns the error
	}
	names, err := os.ReadDir(b.dir)
	if err != nil {
		return fmt.Errorf("read brick directory %s: %w", b.dir, err)
	}
	if !slices.ContainsFunc(names, func(e os.DirEntry) bool {
		return e.Name() != fop.HiddenDir &&
			e.Name() != "lost+found"
	}) {
		return nil
	}
	if err := unix.Fsetxattr(fd, fop.ForeignXattr, []byte("1"), 0); err != nil && err != syscall.EPERM &&
		err != syscall.EROFS && !errors.Is(err, syscall.EOPNOTSUPP) {
		return fmt.Errorf("set %s of %s: %w", fop.ForeignXattr, b.dir, err)
	}
	b.foreign = true
	b.log.Info("the directory contains files from before it became a brick; they will get GFIDs on first lookup",
		"directory",
		b.dir)
	return nil
}

// claimRoot gives the root its GFID, or checks it. That also shows whether the disk can be written and has xattrs.
func (b *brick) claimRoot(fd int) error {
	if err := b.noteForeign(fd); err != nil {
		return err
	}
	err := unix.Fsetxattr(fd, fop.GFIDXattr, fop.RootGFID[:], unix.XATTR_CREATE)
	switch {
	case err == nil:
		return nil
	case errors.Is(err, syscall.EOPNOTSUPP):
		return fmt.Errorf("the filesystem of %s does not support extended attributes; use XFS or ext4: %w", b.dir, err)
	case err == syscall.EROFS:
		return fmt.Errorf("the filesystem of %s is read-only: %w", b.dir, err)
	case err == syscall.EPERM:
		return fmt.Errorf("not permitted to set trusted.* attributes on %s; bricks must run as root: %w", b.dir, err)
	case err != syscall.EEXIST:
		return fmt.Errorf("set trusted.gfid of %s: %w", b.dir, err)
	}
	g, err := readGFID(func(buf []byte) (int, error) { return unix.Fgetxattr(fd, fop.GFIDXattr, buf) })
	if err != nil {
		return fmt.Errorf("trusted.gfid of %s: %w", b.dir, err)
	}
	if g != fop.RootGFID {
		return fmt.Errorf("directory %s is not a brick's root: its trusted.gfid is %s, want %s", b.dir, g, fop.RootGFID)
	}
	return nil
}

// chownRoot gives the root to the user and group of the options brick-uid and brick-gid;
// -1 leaves it.
func (b *brick) chownRoot(opts xlator.Options) error {
	uid, err := opts.Int("brick-uid", -1)
	if err != nil {
		return err
	}
	gid, err := opts.Int("brick-gid", -1)
	if err != nil || uid < 0 && gid < 0 {
		return err
	}
	if err := unix.Lchown(b.dir, int(uid), int(gid)); err != nil {
		return fmt.Errorf("chown %s to user %d, group %d: %w", b.dir, uid, gid, err)
	}
	return nil
}

// skeleton makes what is missing in .glusterfs, the way GlusterFS does, and empties
// unlink and staging.
func (b *brick) skeleton(root int) (err error) {
	if err := mkdirAt(root, fop.HiddenDir, 0700); err != nil {
		return err
	}
	if b.dot, err = unix.Openat(root, fop.HiddenDir, dirFlags, 0); err != nil {
		return err
	}
	if err := unix.Flock(b.dot, unix.LOCK_EX|unix.LOCK_NB); err != nil {
		return fmt.Errorf("another process is already serving this brick: %w", err)
	}
	if err := endInheritance(filepath.Join(b.dir, fop.HiddenDir)); err != nil {
		return fmt.Errorf("remove the default ACL and the setgid bit from %s: %w", fop.HiddenDir, err)
	}
	const hex = "0123456789abcdef"
	for i := range 256 {
		if err := mkdirAt(b.dot, string([]byte{hex[i>>4], hex[i&15]}), 0700); err != nil {
			return err
		}
	}
	for _, d := range []struct {
		name string
		mode uint32
	}{{"00/00", 0700}, {"landfill", 0755}, {"unlink", 0600}, {"staging", 0600}} {
		if err := mkdirAt(b.dot, d.name, d.mode); err != nil {
			return fmt.Errorf("make %s: %w", d.name, err)
		}
	}
	b.overflows.Store(unix.Faccessat(b.dot, overflowDir, unix.F_OK, 0) == nil)
	if err := b.rootHandle(); err != nil {
		return err
	}
	if b.parkDir, err = unix.Openat(b.dot, "unlink", dirFlags, 0); err != nil {
		return err
	}
	if b.staging, err = unix.Openat(b.dot, "staging", dirFlags, 0); err != nil {
		return err
	}
	if err := b.inheritParked(); err != nil {
		return fmt.Errorf("scan the unlink directory: %w", err)
	}
	if err := b.finishRenames(); err != nil {
		return fmt.Errorf("finish renames of directories: %w", err)
	}
	if err := b.emptyStaging(); err != nil {
		return fmt.Errorf("empty staging: %w", err)
	}
	return nil
}

// endInheritance keeps a directory of the brick's own, and those in it, from passing on an ACL or a group. They get
// that from the brick's root, if it has any when they are made. All inodes are born there, and would inherit it.
func endInheritance(dir string) error {
	var st unix.Stat_t
	if err := unix.Lstat(dir, &st); err != nil {
		return err
	}
	_, err := unix.Lgetxattr(dir, fop.ACLDefault, nil)
	hasACL := err == nil
	if !hasACL && st.Mode&unix.S_ISGID == 0 {
		return nil
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, e := range entries { // first: after a crash it begins anew
		if e.IsDir() {
			if err := endInheritance(filepath.Join(dir, e.Name())); err != nil {
				return err
			}
		}
	}
	if hasACL {
		if err := unix.Lremovexattr(dir, fop.ACLDefault); err != nil {
			return err
		}
	}
	return unix.Chmod(dir, st.Mode&0o7777&^unix.S_ISGID)
}

func mkdirAt(fd int, name string, mode uint32) error {
	err := unix.Mkdirat(fd, name, mode)
	if err == syscall.EEXIST {
		return nil
	}
	return err
}

// rootHandle makes the root's handle, or checks that it leads to the root.
func (b *brick) rootHandle() error {
	err := unix.Symlinkat("../../..", b.dot, rootRel)
	if err != syscall.EEXIST {
		return err
	}
	var st unix.Statx_t
	if err := unix.Statx(b.dot, rootRel, 0, statMask, &st); err != nil {
		return fmt.Errorf("root handle: %w", err)
	}
	if identOf(&st) != b.root.id {
		return fmt.Errorf("the root's handle %s/%s does not lead to %s; was the brick copied into another one?",
			b.dotPath, rootRel, b.dir)
	}
	return nil
}

// finishRenames places the staged handles of directories that have their new names already. One of them may lead
// through another, so staging is gone through until none is placed.
func (b *brick) finishRenames() (err error) {
	for placed := true; placed && err == nil; {
		placed = false
		err = eachName(b.staging, func(name string) error {
			g, err := fop.ParseGFID(strings.TrimSuffix(name, stagedSuffix))
			if err != nil || !b.stagedHandleLeadsTo(g) {
				return nil
			}
			placed = true
			return b.placeHandle(g)
		})
	}
	return err
}

// stagedHandleLeadsTo reports whether g has a staged handle, and is where that says.
func (b *brick) stagedHandleLeadsTo(g fop.GFID) bool {
	var buf [maxTarget]byte
	n, err := unix.Readlinkat(b.staging, g.String()+stagedSuffix, buf[:])
	if err != nil {
		return false
	}
	parent, name, err := parseTarget(string(buf[:n]))
	if err != nil {
		return false
	}
	p, err := b.getDir(parent)
	if err != nil {
		return false
	}
	defer b.put(p)
	has, err := b.gfidAt(p.fd, name)
	return err == nil && has == g
}

// emptyStaging removes directories whose creation was interrupted, with their handles, and handles that did not reach
// their place.
func (b *brick) emptyStaging() error {
	return eachName(b.staging, func(name string) error {
		err := unix.Unlinkat(b.staging, name, 0)
		if err != syscall.EISDIR {
			return err
		}
		if g, err := fop.ParseGFID(name); err == nil {
			if err := unix.Unlinkat(b.dot, string(appendRel(nil, g)), 0); err != nil && err != syscall.ENOENT {
				return err
			}
		}
		return unix.Unlinkat(b.staging, name, unix.AT_REMOVEDIR)
	})
}

// eachName calls f with each name in the directory fd refers to.
func eachName(fd int, f func(name string) error) error {
	d, err := unix.Openat(fd, ".", dirFlags, 0)
	if err != nil {
		return err
	}
	defer unix.Close(d)
	var names []string
	buf := make([]byte, 32<<10)
	for {
		n, err := unix.Getdents(d, buf)
		if err != nil {
			return err
		}
		if n == 0 {
			break
		}
		for e := (direntReader{buf[:n]}); e.more(); {
			if de := e.next(); de.name != "." && de.name != ".." {
				names = append(names, de.name)
			}
		}
	}
	for _, name := range names {
		if err := f(name); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	return nil
}
