package posix

import (
	"crypto/sha256"
	"fmt"
	"io"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/xlators/fop"
)

// complete puts right what name in p lacks. That is its handle, or its GFID if another program made it or the present
// one is not valid. The name's stripe is held. ENOENT: it is too young to adopt; EIO: another inode has its GFID.
func (b *brick) complete(p *inode, name string) error {
	if p.gfid == fop.RootGFID && name == fop.HiddenDir {
		return syscall.ENOENT
	}
	var st unix.Statx_t
	if err := statAt(p.fd, name, &st); err != nil {
		return err
	}
	g, err := b.gfidAt(p.fd, name)
	if err == syscall.ENODATA || err == errBadGFID {
		g, err = b.adopt(p, name, &st)
	}
	if err != nil {
		return err
	}
	if typeOf(&st) == fop.TypeDir {
		return b.completeDir(p, name, g, &st)
	}
	return b.completeFile(p, name, g, &st)
}

// adopt gives an object that another program made a GFID, and an mdata with its times. Other bricks may have the same
// object and adopt it at the same time: all find the same GFID.
func (b *brick) adopt(p *inode, name string, st *unix.Statx_t) (fop.GFID, error) {
	b.adopting.Lock()
	defer b.adopting.Unlock()
	if g, err := b.gfidAt(p.fd, name); err == nil {
		return g, nil // adopted under another of its names
	}
	// A time in the future counts as old: the clock was set back since.
	if since := time.Since(time.Unix(st.Ctime.Sec, int64(st.Ctime.Nsec))); since >= 0 && since < foreignAge {
		return fop.GFID{}, syscall.ENOENT
	}
	path := procPath(p.fd) + "/" + name
	g, err := b.nameGFID(p.gfid, name, path, st)
	if err != nil {
		return g, err
	}
	// An invalid GFID leads nowhere: no other object refers to it.
	if err := unix.Lremovexattr(path, fop.GFIDXattr); err != nil && err != syscall.ENODATA {
		return g, err
	}
	md := mdata{ctime: timeOf(st.Ctime), mtime: timeOf(st.Mtime), atime: timeOf(st.Atime)}
	if err := unix.Lsetxattr(path, fop.TimesXattr, md.encode(), 0); err != nil {
		return g, err
	}
	if err := unix.Lsetxattr(path, fop.AdoptedXattr, []byte("1"), 0); err != nil {
		return g, err
	}
	if typeOf(st) != fop.TypeDir && b.gfid2path {
		k, v := gfid2path(p.gfid, name)
		if err := unix.Lsetxattr(path, k, v, 0); err != nil {
			return g, err
		}
	}
	if err := unix.Lsetxattr(path, fop.GFIDXattr, g[:], unix.XATTR_CREATE); err != nil {
		return g, err
	}
	b.log.Info("adopted an object without a GFID", "parent", p.gfid, "name", name, "gfid", g)
	return g, nil
}

// recordName records another name of a file that was on the brick before the volume. It was adopted under one of its
// names.
func (b *brick) recordName(in, p *inode, name string) error {
	path := procPath(p.fd) + "/" + name
	k, v := gfid2path(p.gfid, name)
	if _, err := unix.Lgetxattr(path, k, nil); err != syscall.ENODATA {
		return err
	}
	defer b.gfids.lock(b.gfids.of(in.gfid))()
	b.quota.track(in)
	defer b.quota.relinked(in)
	return unix.Lsetxattr(path, k, v, 0)
}

// sameBeginning is how many bytes of a file with several names go into its GFID.
const sameBeginning = 64 << 10

// nameGFID makes a GFID from the place of an object: its parent and name. The names of a file that has several may be
// found in any order. So the GFID of such a file is made from its size, time and first bytes. If another inode has that
// GFID already, a random one is returned.
func (b *brick) nameGFID(parent fop.GFID, name, path string, st *unix.Statx_t) (fop.GFID, error) {
	h := sha256.New()
	fmt.Fprintf(h, "gofs %o ", st.Mode&unix.S_IFMT)
	if typeOf(st) == fop.TypeReg && st.Nlink > 1 {
		fmt.Fprintf(h, "%d %d.%d ", st.Size, st.Mtime.Sec, st.Mtime.Nsec)
		f, err := os.OpenFile(path, os.O_RDONLY|unix.O_NOFOLLOW|unix.O_NOATIME, 0)
		if err != nil {
			return fop.GFID{}, err
		}
		_, err = io.CopyN(h, f, sameBeginning)
		f.Close()
		if err != nil && err != io.EOF {
			return fop.GFID{}, err
		}
	} else {
		h.Write(parent[:])
		io.WriteString(h, name)
	}
	g := fop.GFID(h.Sum(nil)[:16])
	g[6], g[8] = g[6]&0x0f|0x80, g[8]&0x3f|0x80 // a UUID of version 8
	var there unix.Statx_t
	if err := statAt(b.dot, string(appendRel(nil, g)), &there); err == syscall.ENOENT || err == nil &&
		identOf(&there) == identOf(st) {
		return g, nil
	}
	return fop.NewGFID(), nil
}

// completeFile creates the handle of a non-directory.
func (b *brick) completeFile(p *inode, name string, g fop.GFID, st *unix.Statx_t) error {
	unlock := b.gfids.lock(b.gfids.of(g))
	defer unlock()
	defer b.quota.repairing(g)()
	rel := string(appendRel(nil, g))
	for range 2 {
		err := b.inHandleDir(g, func() error { return unix.Linkat(p.fd, name, b.dot, rel, 0) })
		if err != syscall.EEXIST {
			return err
		}
		var hst unix.Statx_t
		if err := statAt(b.dot, rel, &hst); err != nil {
			return err
		}
		if identOf(&hst) == identOf(st) {
			return nil
		}
		if has, err := b.gfidAt(b.dot, rel); hst.Nlink > 1 && (err != nil || has == g) {
			return duplicate(p, name, g)
		}
		if err := unix.Unlinkat(b.dot, rel, 0); err != nil { // a creation that was interrupted, or a wrong handle
			return err
		}
	}
	return syscall.EIO
}

func duplicate(p *inode, name string, g fop.GFID) error {
	return fmt.Errorf("%s in %s has the GFID %s of another inode: %w", name, p.gfid, g, syscall.EIO)
}

// completeDir makes or corrects the handle of a directory.
func (b *brick) completeDir(p *inode, name string, g fop.GFID, st *unix.Statx_t) error {
	if g == fop.RootGFID {
		return duplicate(p, name, g)
	}
	switch in, err := b.get(g); {
	case err == nil:
		same := in.id == identOf(st)
		b.put(in)
		if !same {
			return duplicate(p, name, g)
		}
	case fop.Errno(err) != syscall.ESTALE:
		return err
	}
	unlock := b.gfids.lock(b.gfids.of(g))
	defer unlock()
	defer b.quota.repairing(g)()
	return b.setDirHandle(g, p.gfid, name)
}

// setDirHandle points g's handle to name in parent, and replaces an older one in one step. g's stripe is held.
func (b *brick) setDirHandle(g, parent fop.GFID, name string) error {
	if err := b.stageHandle(g, parent, name); err != nil {
		return err
	}
	return b.placeHandle(g)
}

// stagedSuffix follows the GFID in the name of a directory's next handle, in staging.
const stagedSuffix = ".handle"

// stageHandle makes g's next handle, to name in parent. g's stripe is held.
func (b *brick) stageHandle(g, parent fop.GFID, name string) error {
	target, staged := handleTarget(parent, name), g.String()+stagedSuffix
	err := unix.Symlinkat(target, b.staging, staged)
	if err == syscall.EEXIST && unix.Unlinkat(b.staging, staged, 0) == nil { // one that placeHandle could not move
		err = unix.Symlinkat(target, b.staging, staged)
	}
	return err
}

// placeHandle makes the staged handle of g its handle. g's stripe is held.
func (b *brick) placeHandle(g fop.GFID) error {
	staged, rel := g.String()+stagedSuffix, string(appendRel(nil, g))
	return b.inHandleDir(g, func() error { return unix.Renameat(b.staging, staged, b.dot, rel) })
}

// inHandleDir calls f, which makes a handle of g; if its directory is missing, that is
// made and f called again.
func (b *brick) inHandleDir(g fop.GFID, f func() error) error {
	err := f()
	if err != syscall.ENOENT {
		return err
	}
	rel := string(appendRel(nil, g))
	err = unix.Mkdirat(b.dot, rel[:5], 0700)
	if err == syscall.ENOENT { // the start makes these, but a person may remove one
		if err = unix.Mkdirat(b.dot, rel[:2], 0700); err == nil || err == syscall.EEXIST {
			err = unix.Mkdirat(b.dot, rel[:5], 0700)
		}
	}
	if err != nil && err != syscall.EEXIST {
		return err
	}
	return f()
}
