package index

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/xlators/fop"
)

const dirFlags = unix.O_RDONLY | unix.O_DIRECTORY | unix.O_NOFOLLOW | unix.O_CLOEXEC

// base is the empty file, named <prefix><uuid>, to which the entries of one index directory are hard links. When it
// reaches the link limit, another one is created with a new uuid. The owner's lock serialises calls.
type base struct {
	dir    int // open
	prefix string
	uuid   string
	made   bool
}

// open opens the directory, creating it if necessary. It reuses a base file from an earlier process, because a full
// disk may have no space for a new one, and removes any other that has no links.
func (b *base) open(path, prefix, uuid string) (err error) {
	b.prefix, b.uuid = prefix, uuid
	if err := makeDir(path); err != nil {
		return err
	}
	if b.dir, err = unix.Open(path, dirFlags, 0); err != nil {
		return fmt.Errorf("open %s: %w", path, err)
	}
	var unused []string
	err = b.each(func(name string) {
		var st unix.Stat_t
		suffix, isBase := strings.CutPrefix(name, prefix)
		if !isBase || unix.Fstatat(b.dir, name, &st, unix.AT_SYMLINK_NOFOLLOW) != nil ||
			st.Mode&unix.S_IFMT != unix.S_IFREG {
			return
		}
		if !b.made {
			b.uuid, b.made = suffix, true
		} else if st.Nlink == 1 {
			unused = append(unused, name)
		}
	})
	for _, name := range unused {
		_ = unix.Unlinkat(b.dir, name, 0) // the next start tries again
	}
	if err != nil {
		unix.Close(b.dir)
		return fmt.Errorf("read %s: %w", path, err)
	}
	return nil
}

// create creates the base file unless it exists.
func (b *base) create() error {
	if b.made {
		return nil
	}
	fd, err := unix.Openat(b.dir, b.prefix+b.uuid, unix.O_CREAT|unix.O_EXCL|unix.O_WRONLY|unix.O_CLOEXEC, 0)
	if err == nil {
		unix.Close(fd)
	} else if err != unix.EEXIST {
		return err
	}
	b.made = true
	return nil
}

// link makes name in the directory at a link to the base. EEXIST: it is there.
func (b *base) link(at int, name string) error {
	for range 3 {
		if err := b.create(); err != nil {
			return err
		}
		err := unix.Linkat(b.dir, b.prefix+b.uuid, at, name, 0)
		switch err {
		case unix.EMLINK:
			b.uuid, b.made = fop.NewGFID().String(), false
		case unix.ENOENT: // the base was removed
			b.made = false
		default:
			return err
		}
	}
	return unix.EMLINK
}

// each calls f with each name in the directory.
func (b *base) each(f func(name string)) error {
	fd, err := unix.Openat(b.dir, ".", dirFlags, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	_, err = readNames(fd, func(name string, _ uint64) bool {
		f(name)
		return true
	})
	return err
}

// readNames calls f with the names in the directory fd, from its position on, without "." and "..". off is the position
// after a name. It ends when f returns false. next is the position after the last name that f got, 0 at the end.
//
// A record of getdents64(2): inode (8 bytes), offset of the next (8), length of this (2), type (1), name, NUL; in
// native byte order.
func readNames(fd int, f func(name string, off uint64) bool) (next uint64, err error) {
	buf := make([]byte, 32<<10)
	for {
		n, err := unix.Getdents(fd, buf)
		if err != nil || n == 0 {
			return 0, err
		}
		for b := buf[:n]; len(b) > 0; {
			size := binary.NativeEndian.Uint16(b[16:])
			off := binary.NativeEndian.Uint64(b[8:])
			name, _, _ := bytes.Cut(b[19:size], []byte{0})
			b = b[size:]
			if s := string(name); s != "." && s != ".." && !f(s, off) {
				return off, nil
			}
		}
	}
}
