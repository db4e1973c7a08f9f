package snapshot

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/xlators/fop"
)

// openStream opens a file for reading. If it is missing, the error is not ENOENT, which would be about the inode.
func openStream(path string) (*os.File, error) {
	f, err := os.OpenFile(path, os.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK|unix.O_NOATIME, 0)
	if errors.Is(err, fs.ErrNotExist) {
		err = fmt.Errorf("%s is missing: %w", path, errDamaged)
	}
	return f, err
}

// copyFile fills the empty file dst with the first length bytes of another. It shares the blocks if it can, and
// otherwise copies everything but the holes.
func copyFile(ctx context.Context, dst *os.File, source string, length int64) (reflinked bool, err error) {
	src, err := openStream(source)
	if err != nil {
		return false, err
	}
	defer src.Close()
	if info, err := src.Stat(); err != nil || info.Size() < length {
		return false, fmt.Errorf("%s is too short: %w", source, cmp.Or(err, errDamaged))
	}
	if unix.IoctlFileClone(int(dst.Fd()), int(src.Fd())) == nil {
		if info, err := dst.Stat(); err != nil || info.Size() == length {
			return true, err
		}
		return true, dst.Truncate(length)
	}
	extents, err := dataExtents(src, length)
	buf := make([]byte, min(length, 1<<20))
	for _, e := range extents {
		for off := e.Off; off < e.End && err == nil; off += int64(len(buf)) {
			part := buf[:min(int64(len(buf)), e.End-off)]
			if _, err = src.ReadAt(part, off); err == nil {
				_, err = dst.WriteAt(part, off)
			}
			err = cmp.Or(err, ctx.Err())
		}
	}
	return false, cmp.Or(err, dst.Truncate(length))
}

// An extent is a range of a file that is not a hole.
type extent struct {
	fop.Span
	physical int64 // where it begins on the disk, in bytes; 0 unless its blocks are shared with another file
}

// dataExtents returns the extents in the first length bytes of a file, without their physical addresses.
func dataExtents(f *os.File, length int64) (list []extent, err error) {
	for end := int64(0); end < length; {
		off, err := f.Seek(end, unix.SEEK_DATA)
		if errors.Is(err, unix.ENXIO) || off >= length {
			break
		} else if err == nil {
			end, err = f.Seek(off, unix.SEEK_HOLE)
		}
		if err != nil {
			return nil, err
		}
		list = append(list, extent{Span: fop.Span{Off: off, End: min(end, length)}})
	}
	return list, nil
}

// fiemap is Linux's struct fiemap, with space for some extents.
type fiemap struct {
	start, length           uint64
	flags, mapped, count, _ uint32
	extents                 [256]struct {
		logical, physical, length, _, _ uint64
		flags, _, _, _                  uint32
	}
}

const (
	fiemapIoctl  = 0xc020660b // FS_IOC_FIEMAP
	fiemapSync   = 0x1
	extentLast   = 0x1
	extentShared = 0x2000
)

// mappedExtents is dataExtents with physical addresses, where the filesystem reveals them.
func mappedExtents(f *os.File, length int64) (list []extent, err error) {
	m := new(fiemap)
	for off := int64(0); off < length; off = list[len(list)-1].End {
		m.start, m.length, m.flags, m.count = uint64(off), uint64(length-off), fiemapSync, uint32(len(m.extents))
		if _, _, errno := unix.Syscall(unix.SYS_IOCTL, f.Fd(), fiemapIoctl, uintptr(unsafe.Pointer(m))); errno != 0 {
			return dataExtents(f, length)
		} else if m.mapped == 0 {
			break
		}
		for _, e := range m.extents[:m.mapped] {
			x := extent{Span: fop.Span{Off: int64(e.logical), End: min(int64(e.logical+e.length), length)}}
			if e.flags&^extentLast == extentShared { // any other flag makes the address meaningless
				x.physical = int64(e.physical)
			}
			list = append(list, x)
		}
	}
	return list, nil
}

// hasHole reports whether a range of a file is known to include a hole before the file's end.
func hasHole(path string, off, length int64) bool {
	f, err := openStream(path)
	if err != nil {
		return false
	}
	defer f.Close()
	hole, err := f.Seek(off, unix.SEEK_HOLE)
	size, _ := f.Seek(0, unix.SEEK_END)
	return err == nil && hole < min(off+length, size)
}
