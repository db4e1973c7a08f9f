package fragment

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/internal/durable"
	"github.com/gofs/gofs/xlators/fop"
)

// Logs stores a redo log for each GFID. A log that does not exist counts as empty. Calls may be concurrent.
type Logs interface {
	List() ([]fop.GFID, error)
	// ReadAt fills b, or returns io.EOF.
	ReadAt(g fop.GFID, b []byte, off int64) error
	WriteAt(g fop.GFID, b []byte, off int64) error
	// Truncate shortens a log, and deletes it if the size is 0.
	Truncate(g fop.GFID, size int64) error
	// WriteOut hands a log to the disk, without making it durable. Its error is one that Sync may no longer report.
	WriteOut(g fop.GFID) error
	// Sync makes the logs durable.
	Sync(gs []fop.GFID) error
}

// directory keeps each log in a file named after its GFID. It holds no descriptors, as there can be very many logs.
type directory string

func openDirectory(path string) (directory, error) {
	if !filepath.IsAbs(path) {
		return "", fmt.Errorf("option log-directory %q is not an absolute path", path)
	}
	if err := os.Mkdir(path, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return "", err
	}
	return directory(path), nil
}

func (d directory) path(g fop.GFID) string { return string(d) + "/" + g.String() }

// withFile calls f with a descriptor. Errors must not say ENOENT, which would mean that the fragment is gone, so
// missing is returned in its place.
func withFile(path string, flags int, missing error, f func(fd int) error) error {
	fd, err := unix.Open(path, flags|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0o600)
	if err == unix.ENOENT {
		return missing
	} else if err != nil {
		return err
	}
	return cmp.Or(f(fd), unix.Close(fd))
}

// transfer repeats pread or pwrite until all of b is done.
func transfer(do func(int, []byte, int64) (int, error), fd int, b []byte, off int64) error {
	for len(b) > 0 {
		switch n, err := do(fd, b, off); {
		case err == unix.EINTR:
		case err != nil || n == 0:
			return cmp.Or(err, io.EOF)
		default:
			b, off = b[n:], off+int64(n)
		}
	}
	return nil
}

func (d directory) List() (gs []fop.GFID, err error) {
	entries, err := os.ReadDir(string(d))
	for _, e := range entries {
		if g, err := fop.ParseGFID(e.Name()); err == nil {
			gs = append(gs, g)
		}
	}
	return gs, err
}

func (d directory) ReadAt(g fop.GFID, b []byte, off int64) error {
	return withFile(d.path(g), unix.O_RDONLY, io.EOF, func(fd int) error { return transfer(unix.Pread, fd, b, off) })
}

// spare is how many bytes logs leave free. They may use the brick's reserve, so that files on a full volume can still
// be overwritten and truncated, but the brick also needs space for its marks.
const spare = 1 << 20

func (d directory) WriteAt(g fop.GFID, b []byte, off int64) error {
	return withFile(d.path(g), unix.O_WRONLY|unix.O_CREAT, unix.EIO, func(fd int) error {
		var disk unix.Statfs_t
		if off+int64(len(b)) > 4096 && unix.Fstatfs(fd, &disk) == nil && disk.Blocks > 0 &&
			disk.Bavail*uint64(disk.Frsize) < spare+uint64(len(b)) {
			return unix.ENOSPC
		}
		return transfer(unix.Pwrite, fd, b, off)
	})
}

func (d directory) Truncate(g fop.GFID, size int64) error {
	if size > 0 {
		return withFile(d.path(g), unix.O_WRONLY, unix.EIO, func(fd int) error { return unix.Ftruncate(fd, size) })
	}
	if err := unix.Unlink(d.path(g)); err != unix.ENOENT {
		return err
	}
	return nil
}

func (d directory) WriteOut(g fop.GFID) error {
	return withFile(d.path(g), unix.O_RDONLY, nil, durable.WriteOut)
}

func (d directory) Sync(gs []fop.GFID) error {
	if len(gs) > 8 {
		return withFile(string(d), unix.O_RDONLY, unix.EIO, durable.Syncfs)
	}
	for _, g := range gs {
		if err := withFile(d.path(g), unix.O_RDONLY, nil, durable.Fsync); err != nil {
			return err
		}
	}
	if durable.InOrder(string(d)) { // the sync of a new log has included its name
		return nil
	}
	return withFile(string(d), unix.O_RDONLY, unix.EIO, durable.Fsync)
}
