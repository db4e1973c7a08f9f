package fstool

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/gofs/gofs/client/gofs"
)

// A tree is a directory on this machine or on a volume. No name leads out of it.
type tree interface {
	Stat(name string) (fs.FileInfo, error)
	Lstat(name string) (fs.FileInfo, error)
	Readlink(name string) (string, error)
	Mkdir(name string, perm fs.FileMode) error
	Mknod(name string, mode fs.FileMode, device uint64) error
	Symlink(oldname, newname string) error
	Link(oldname, newname string) error
	Rename(oldname, newname string) error
	Remove(name string) error
	Lchown(name string, uid, gid int) error
	Lchtimes(name string, atime, mtime time.Time) error
	Chmod(name string, mode fs.FileMode) error
	Total(dir string) (gofs.Total, error)
	Sync() error // the whole filesystem
	Close() error

	open(name string, flag int) (file, error) // a new file has mode 0600
	sub(name string) (tree, error)
	discard(name string) // Remove, even after an interruption
}

// A file is an open file or directory of a tree.
type file interface {
	fs.ReadDirFile
	io.ReaderAt
	io.WriterAt
	io.Seeker
	Truncate(size int64) error
	Sync() error
	Chown(uid, gid int) error
	Chmod(mode fs.FileMode) error
	Chtimes(atime, mtime time.Time) error
	ListXattr() ([]string, error)
	GetXattr(attr string) ([]byte, error)
	SetXattr(attr string, value []byte) error
	RemoveXattr(attr string) error
}

// volumeTree is a tree on a volume. The connection is the Session's to close.
type volumeTree struct{ *gofs.Volume }

func (t volumeTree) Close() error                             { return nil }
func (t volumeTree) open(name string, flag int) (file, error) { return t.OpenFile(name, flag, 0o600) }

func (t volumeTree) sub(name string) (tree, error) {
	v, err := t.Sub(name)
	return volumeTree{v}, err
}

func (t volumeTree) discard(name string) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	t.WithContext(ctx).Remove(name)
}

// A node is a name in a tree.
type node struct {
	dir  tree
	name string
	path string      // for messages: a URL or a local path
	info fs.FileInfo // nil if it does not exist
}

func statOf(info fs.FileInfo) *syscall.Stat_t { return info.Sys().(*syscall.Stat_t) }
func atimeOf(info fs.FileInfo) time.Time      { return time.Unix(statOf(info).Atim.Unix()) }
func isSymlink(info fs.FileInfo) bool         { return info.Mode().Type() == fs.ModeSymlink }

// A fileID identifies a file, whatever its names.
type fileID struct{ device, inode uint64 }

func idOf(info fs.FileInfo) fileID {
	st := statOf(info)
	return fileID{uint64(st.Dev), st.Ino}
}

// cause strips the path from an error, because a tree knows only the end of it.
func cause(err error) error {
	switch e := err.(type) {
	case *fs.PathError:
		return e.Err
	case *os.LinkError:
		return e.Err
	}
	return err
}

// source returns the existing file that an argument names. The caller closes its dir.
func (s *Session) source(ctx context.Context, arg string, follow bool) (n node, err error) {
	if n.path = arg; isURL(arg) {
		var v *gofs.Volume
		if v, n.name, err = s.resolve(ctx, arg); err != nil {
			return n, err
		}
		n.dir = volumeTree{v.WithContext(ctx)}
	} else if n.dir, n.name, err = localSource(arg, follow); err != nil {
		return n, err
	}
	stat := n.dir.Lstat
	if follow {
		stat = n.dir.Stat
	}
	if n.info, err = stat(n.name); err != nil {
		n.dir.Close()
		return n, fmt.Errorf("%s: %w", arg, cause(err))
	}
	return n, nil
}

// localSource returns a tree that has a local file, and its name there.
func localSource(path string, follow bool) (_ tree, name string, err error) {
	if follow || strings.HasSuffix(path, "/") { // the tree would not follow a link out of it
		if path, err = filepath.EvalSymlinks(path); err != nil {
			return nil, "", err
		}
	}
	dir, name := split(path)
	if info, err := os.Lstat(path); err == nil && info.IsDir() { // its parent need not be readable
		dir, name = path, "."
	}
	t, err := openLocal(dir)
	return t, name, err
}

// relativeTo returns the path that leads to n from a directory through which it was reached, or "." for that itself.
func (n node) relativeTo(top node) string { return path.Join(".", n.path[len(top.path):]) }

// look sets n.info.
func (n *node) look() (err error) {
	if n.info, err = n.dir.Lstat(n.name); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

var errReplaced = errors.New("another program has replaced it meanwhile")

// open opens n for reading, and updates n.info. It fails if the name now leads to another file, as it would if somebody
// had put a symbolic link there.
func (n *node) open() (file, error) {
	f, err := n.dir.open(n.name, os.O_RDONLY|syscall.O_NONBLOCK) // a pipe must not block us
	if err != nil {
		return nil, err
	}
	info, err := f.Stat()
	if err == nil && (idOf(info) != idOf(n.info) || info.Mode().Type() != n.info.Mode().Type()) {
		err = errReplaced
	}
	if err != nil {
		f.Close()
		return nil, err
	}
	n.info = info
	return f, nil
}

// An openDir is a directory, both as the node "." of its own tree and as a file.
type openDir struct {
	node
	file file
}

// enter is open for a directory.
func (n node) enter() (d openDir, err error) {
	if len(n.path) > syscall.PathMax { // each level takes memory and descriptors
		return d, syscall.ENAMETOOLONG
	}
	d.node = node{name: ".", path: n.path, info: n.info}
	if d.dir, err = n.dir.sub(n.name); err != nil {
		return d, err
	}
	if d.file, err = d.open(); err != nil {
		d.dir.Close()
	}
	return d, err
}

func (d *openDir) close() {
	d.file.Close()
	d.dir.Close()
}

func (d *openDir) child(name string) node {
	return node{dir: d.dir, name: name, path: below(d.path, name)}
}

// each calls do for every entry, with the error of its stat. It holds only a few entries at a time.
func (d *openDir) each(ctx context.Context, do func(node, error)) error {
	for ctx.Err() == nil {
		entries, err := d.file.ReadDir(64)
		for _, e := range entries {
			n := d.child(e.Name())
			info, err := e.Info()
			if n.info = info; ctx.Err() == nil && !errors.Is(err, fs.ErrNotExist) {
				do(n, err)
			}
		}
		if err == io.EOF {
			break
		} else if err != nil {
			return err
		}
	}
	return ctx.Err()
}

// visit calls do for n and all that is below it, until ctx ends. do may return fs.SkipDir.
func visit(ctx context.Context, n node, do func(node) error, failed func(node, error)) {
	err := do(n)
	if err == nil && n.info.IsDir() {
		var d openDir
		if d, err = n.enter(); err == nil {
			defer d.close()
			err = d.each(ctx, func(child node, err error) {
				if err != nil {
					failed(child, err)
				} else {
					visit(ctx, child, do, failed)
				}
			})
		}
	}
	if err != nil && err != fs.SkipDir && ctx.Err() == nil {
		failed(n, err)
	}
}
