package fstool

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"time"
	"unsafe"

	"github.com/pkg/xattr"
	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/client/gofs"
)

// localTree is a tree on this machine. The methods that os.Root lacks take only names without a slash.
type localTree struct {
	*os.Root
	self *os.File // syncfs(2) reports the errors since it was opened
}

func openLocal(dir string) (tree, error) { return newLocalTree(os.OpenRoot(dir + "/")) }

func newLocalTree(root *os.Root, err error) (tree, error) {
	if err != nil {
		return nil, err
	}
	self, err := root.Open(".")
	if err != nil {
		root.Close()
		return nil, err
	}
	return localTree{root, self}, nil
}

func (t localTree) sub(name string) (tree, error) { return newLocalTree(t.OpenRoot(name)) }
func (t localTree) discard(name string)           { t.Remove(name) }
func (t localTree) Sync() error                   { return unix.Syncfs(int(t.self.Fd())) }
func (t localTree) Close() error                  { return errors.Join(t.self.Close(), t.Root.Close()) }

func (t localTree) open(name string, flag int) (file, error) {
	f, err := t.OpenFile(name, flag, 0o600)
	return localFile{f}, err
}

// Total fails unless the directory is on a mount of gofs, and the user may read it.
func (t localTree) Total(dir string) (total gofs.Total, _ error) {
	f, err := t.open(dir, os.O_RDONLY|unix.O_DIRECTORY)
	if err != nil {
		return total, err
	}
	defer f.Close()
	value, err := askOnce(f, gofs.TotalXattr)
	if err == nil {
		err = json.Unmarshal(value, &total)
	}
	return total, err
}

func (t localTree) Mknod(name string, mode fs.FileMode, device uint64) error {
	types := map[fs.FileMode]uint32{fs.ModeNamedPipe: unix.S_IFIFO, fs.ModeSocket: unix.S_IFSOCK,
		fs.ModeDevice: unix.S_IFBLK, fs.ModeDevice | fs.ModeCharDevice: unix.S_IFCHR}
	return unix.Mknodat(int(t.self.Fd()), name, types[mode.Type()]|uint32(mode.Perm()), int(device))
}

func (t localTree) Lchtimes(name string, atime, mtime time.Time) error {
	times, err := timespecs(atime, mtime)
	if err != nil {
		return err
	}
	return unix.UtimesNanoAt(int(t.self.Fd()), name, times[:], unix.AT_SYMLINK_NOFOLLOW)
}

func timespecs(atime, mtime time.Time) (times [2]unix.Timespec, err error) {
	if times[0], err = unix.TimeToTimespec(atime); err == nil {
		times[1], err = unix.TimeToTimespec(mtime)
	}
	return times, err
}

type localFile struct{ *os.File }

func (f localFile) ListXattr() ([]string, error)             { return xattr.FList(f.File) }
func (f localFile) GetXattr(attr string) ([]byte, error)     { return xattr.FGet(f.File, attr) }
func (f localFile) SetXattr(attr string, value []byte) error { return xattr.FSet(f.File, attr, value) }
func (f localFile) RemoveXattr(attr string) error            { return xattr.FRemove(f.File, attr) }

// Chtimes is futimens(3), which package unix lacks.
func (f localFile) Chtimes(atime, mtime time.Time) error {
	times, err := timespecs(atime, mtime)
	if err != nil {
		return err
	}
	_, _, errno := unix.Syscall6(unix.SYS_UTIMENSAT, f.Fd(), 0, uintptr(unsafe.Pointer(&times)), 0, 0, 0)
	if errno != 0 {
		return errno
	}
	return nil
}
