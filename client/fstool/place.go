package fstool

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path"
	"syscall"

	"golang.org/x/sys/unix"
)

// A Place is the nearest existing directory on a path, with which a program can talk through its xattrs.
type Place struct {
	Dir  string // a URL or a local path
	Rest string // of the path; "." if that is the directory
	dir  tree
	file file
}

// Nearest returns the Place of a URL or a local path. The caller closes it.
func (s *Session) Nearest(ctx context.Context, arg string) (*Place, error) {
	for p := (&Place{Dir: arg, Rest: "."}); ; {
		n, err := s.source(ctx, p.Dir, true)
		if err == nil && n.info.IsDir() {
			if p.file, err = n.dir.open(n.name, os.O_RDONLY|syscall.O_DIRECTORY); err == nil {
				p.dir = n.dir
				return p, nil
			}
			return nil, errors.Join(cause(err), n.dir.Close())
		} else if err == nil {
			n.dir.Close()
		} else if !errors.Is(err, fs.ErrNotExist) || n.dir == nil && isURL(p.Dir) {
			return nil, err
		}
		dir, name := split(p.Dir)
		if name == "" {
			return nil, err
		}
		p.Dir, p.Rest = dir, path.Join(name, p.Rest)
	}
}

// Path returns the URL or local path of a name below the directory.
func (p *Place) Path(rel string) string {
	if isURL(p.Dir) {
		return below(p.Dir, rel)
	}
	return path.Join(p.Dir, rel)
}

// Ask reads an xattr.
func (p *Place) Ask(attr string) ([]byte, error) { return askOnce(p.file, attr) }

// askOnce reads an xattr with a single request, since its value may take long to compute.
func askOnce(of file, attr string) ([]byte, error) {
	f, isLocal := of.(localFile)
	if !isLocal {
		return of.GetXattr(attr)
	}
	value := make([]byte, 64<<10)
	n, err := unix.Fgetxattr(int(f.Fd()), attr, value)
	return value[:max(n, 0)], err
}

// Tell sets an xattr.
func (p *Place) Tell(attr string, value []byte) error { return p.file.SetXattr(attr, value) }

// Close releases the directory.
func (p *Place) Close() error { return errors.Join(p.file.Close(), p.dir.Close()) }
