package fstool

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"syscall"

	"github.com/gofs/gofs/client/gofs"
)

// Within a volume the servers copy each large file, and its copy shares their blocks if their filesystem can do that.
// A small file is quicker to read and write, since many of those travel in one message.

// Clone is Copy for a file or a tree within one volume. The copy gets exactly the name dest, which must be new unless
// an earlier run was interrupted. progress may be nil. The result says how much of the copy takes no space.
func (s *Session) Clone(ctx context.Context, source, dest string, progress func(Progress)) (Progress, error) {
	if err := s.checkClone(ctx, source, dest); err != nil {
		return Progress{}, fmt.Errorf("cannot clone %s to %s: %w", source, dest, cause(err))
	}
	c, end := s.newCopier(ctx)
	defer end()
	err := s.copyWith(c, []string{source}, dest, CopyOptions{Recursive: true, Progress: progress})
	return c.meter.update(func(*Progress) {}), err
}

var errApart = errors.New("both must be URLs with the same servers and volume, like gofs://SERVER/VOLUME/PATH; " +
	"otherwise use 'gofs fs cp -r', or cp on a mount")

func (s *Session) checkClone(ctx context.Context, source, dest string) error {
	if !isURL(source) || !isURL(dest) {
		return errApart
	}
	from, original, err := s.resolve(ctx, source)
	if err != nil {
		return err
	}
	v, name, err := s.resolve(ctx, dest)
	if err != nil || v != from {
		return cmp.Or(err, errApart)
	}
	v = v.WithContext(ctx)
	dir, last := split(name)
	info, err := v.Lstat(original)
	if err != nil {
		return nil // Copy says so
	} else if lineageOf(dir, v.Stat).has(info) {
		return errIntoItself
	} else if !info.IsDir() && strings.HasSuffix(dest, "/") {
		return errors.New("the destination is the clone's own name; add that after the slash")
	}
	if _, err := v.Stat(dir); errors.Is(err, fs.ErrNotExist) {
		return errors.New("the destination's directory does not exist; create it first")
	}
	if _, err := v.Lstat(name); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	if _, err := v.Lstat(below(dir, markerName(source, last))); err != nil || !info.IsDir() {
		return errors.New("the destination exists; remove it first, or give the clone another name")
	}
	return nil
}

// isLargeOnVolume returns f as the file of a volume, if it is one that the servers should copy.
func isLargeOnVolume(f file, info fs.FileInfo) (*gofs.File, bool) {
	original, ok := f.(*gofs.File)
	return original, ok && info.Size() > pieceSize
}

// createCopy creates the file that is to become a copy of src.
func createCopy(dir tree, name string, src file, info fs.FileInfo) (file, error) {
	v, onVolume := dir.(volumeTree)
	if original, ok := isLargeOnVolume(src, info); ok && onVolume {
		return v.CreateBeside(name, 0o600, original)
	}
	return dir.open(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL)
}

// copyOnServers does as much of copyData as the servers can, and returns the offset from which the rest is left.
func (c *copier) copyOnServers(src, dst file, info fs.FileInfo, count *fileCount) (off int64, _ error) {
	from, large := isLargeOnVolume(src, info)
	to, onVolume := dst.(*gofs.File)
	data := statOf(info).Blocks * 512 // that is left; the servers count holes too
	for shares := false; large && onVolume && off < info.Size(); {
		start, end, err := nextData(src, info, off)
		if err != nil || start >= info.Size() {
			return off, err
		} else if shares { // holes then stay holes, and an image has too many to ask for each
			end = info.Size()
		}
		n, shared, err := to.CopyRange(start, from, start, end-start)
		if errors.Is(err, syscall.EXDEV) || err == nil && n == 0 {
			break
		} else if err != nil {
			return off, err
		}
		off, shares = start+n, shared > 0
		n = min(n, data)
		data -= n
		count.copied(n)
		count.shared(min(shared, n))
	}
	return off, nil
}
