// Package project reads and sets the project of an inode, which decides what project quota it counts against.
package project

import (
	"os"
	"unsafe"

	"golang.org/x/sys/unix"
)

// fsxattr and its requests are those of linux/fs.h.
type fsxattr struct {
	flags, _, _, project uint32
	_                    [12]byte
}

const (
	getFsxattr     = 0x801c581f
	setFsxattr     = 0x401c5820
	inheritProject = 0x200
)

func (a *fsxattr) ioctl(f *os.File, request uintptr) error {
	if _, _, errno := unix.Syscall(unix.SYS_IOCTL, f.Fd(), request, uintptr(unsafe.Pointer(a))); errno != 0 {
		return errno
	}
	return nil
}

// FirstOwn is the lowest ID of the projects that gofs creates, and how many there are. Lower ones are the
// administrator's.
const FirstOwn = 1 << 30

// Of returns the project of a file, which is 0 if it has none. It fails if the filesystem has no projects.
func Of(f *os.File) (uint32, error) {
	var a fsxattr
	err := a.ioctl(f, getFsxattr)
	return a.project, err
}

// Set puts a directory, and what is later created in it, into a project. ID 0 takes any inode out of its project.
func Set(f *os.File, id uint32) error {
	var a fsxattr
	if err := a.ioctl(f, getFsxattr); err != nil {
		return err
	}
	if a.project, a.flags = id, a.flags&^inheritProject; id != 0 {
		a.flags |= inheritProject
	}
	return a.ioctl(f, setFsxattr)
}

// Leave takes a file or directory out of its project, if gofs has created that.
func Leave(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	if id, _ := Of(f); id < FirstOwn {
		return nil
	}
	return Set(f, 0)
}
