// Package fstool implements "gofs fs": it lists, reads, copies and removes the files of volumes without a mount. It
// uses only the public API of client/gofs. docs/manual/library.md is the manual.
package fstool

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strings"

	"github.com/gofs/gofs/client/gofs"
)

// cacheBytes is small, because the commands use most files only once.
const cacheBytes = 8 << 20

// A Session runs commands, one at a time, and keeps their connections until Close. Files are named by URLs.
type Session struct {
	Options gofs.Options // for each connection; the Session chooses WriteBack and CacheBytes
	// Warn gets the error of each file that a command on a tree has to leave out, one at a time. Those need it.
	Warn func(error)

	volumes map[string]*gofs.Volume // by the URL that was dialled
	moved   map[string]bool         // the URLs of the files that Move has put into a directory
}

// Close makes the changes of volumes durable, and disconnects. No change counts as done before it has succeeded.
func (s *Session) Close(ctx context.Context) (err error) {
	for _, v := range s.volumes {
		err = errors.Join(err, v.WithContext(ctx).Close())
	}
	clear(s.volumes)
	return err
}

// resolve returns the connection for a URL, and the file's name in it. A client may be admitted to one directory only,
// and the URL does not say to which. So after a refusal we try each directory on the path.
func (s *Session) resolve(ctx context.Context, url string) (*gofs.Volume, string, error) {
	if !isURL(url) {
		return nil, "", fmt.Errorf("%s is not a URL; write gofs://SERVER/VOLUME/PATH, or on a mount use the system's "+
			"command of the same name", url)
	}
	u, err := gofs.ParseURL(url)
	if err != nil {
		return nil, "", err
	}
	for top, v := range s.volumes {
		if rest, ok := strings.CutPrefix(url, top); ok && (rest == "" || rest[0] == '/') {
			return v, cmp.Or(rest, "/"), nil
		}
	}
	opts, rest := s.Options, u.Path
	opts.WriteBack, opts.CacheBytes, u.Path = true, cacheBytes, ""
	for first := error(nil); ; opts.Invitation = "" {
		v, err := gofs.Dial(ctx, u.String(), &opts)
		if err == nil {
			if s.volumes == nil {
				s.volumes = map[string]*gofs.Volume{}
			}
			s.volumes[u.String()] = v
			return v, cmp.Or(rest, "/"), nil
		}
		if first = cmp.Or(first, err); !errors.Is(err, fs.ErrPermission) {
			return nil, "", err
		} else if len(rest) <= 1 {
			return nil, "", first
		}
		dir, _, _ := strings.Cut(rest[1:], "/")
		u.Path, rest = u.Path+"/"+dir, rest[1+len(dir):]
	}
}

// on calls do for the file that a URL names. The paths in its errors become URLs.
func (s *Session) on(ctx context.Context, url string, do func(v *gofs.Volume, name string) error) error {
	v, name, err := s.resolve(ctx, url)
	if err != nil {
		return err
	}
	err = do(v.WithContext(ctx), name)
	if e, ok := err.(*fs.PathError); ok && e.Op != "write" { // only the output is written
		e.Path = strings.TrimSuffix(url, name) + e.Path
	}
	return err
}

// Cat writes a file's contents to w.
func (s *Session) Cat(ctx context.Context, url string, w io.Writer) error {
	return s.on(ctx, url, func(v *gofs.Volume, name string) error {
		f, err := v.Open(name)
		if err != nil {
			return err
		}
		defer f.Close()
		_, err = io.Copy(w, f)
		return err
	})
}

// Mkdir creates a directory. With parents it also creates the missing ones above it, and accepts one that exists.
func (s *Session) Mkdir(ctx context.Context, url string, parents bool) error {
	return s.on(ctx, url, func(v *gofs.Volume, name string) error {
		if parents {
			return v.MkdirAll(name, 0o777)
		}
		return v.Mkdir(name, 0o777)
	})
}

// Remove removes a file or an empty directory, or with recursive a whole tree. With force, it need not exist.
func (s *Session) Remove(ctx context.Context, url string, recursive, force bool) error {
	return s.on(ctx, url, func(v *gofs.Volume, name string) error {
		switch _, err := v.Lstat(name); {
		case force && errors.Is(err, fs.ErrNotExist):
			return nil
		case err != nil:
			return err
		case lastName(name) == "":
			return fmt.Errorf(`%s: the top directory, "." and ".." cannot be removed; name what is in them`, url)
		case recursive:
			return v.RemoveAll(name)
		}
		return v.Remove(name)
	})
}

// Move renames a file within its volume. If to is a directory, the file is moved into it, but does not
// replace one that this Session has moved there.
func (s *Session) Move(ctx context.Context, from, to string) error {
	apart := fmt.Errorf("cannot move %s to %s: both must be URLs with the same servers and volume; otherwise use "+
		"'gofs fs cp -r', and then remove the source", from, to)
	if !isURL(from) || !isURL(to) {
		return apart
	}
	v, oldname, err := s.resolve(ctx, from)
	if err != nil {
		return err
	}
	other, newname, err := s.resolve(ctx, to)
	if err != nil || other != v {
		return cmp.Or(err, apart)
	}
	v = v.WithContext(ctx)
	if _, err := v.Sub(newname); err != nil {
		return v.Rename(oldname, newname)
	}
	name := lastName(oldname)
	if s.moved[below(to, name)] {
		return fmt.Errorf("%s would overwrite another source with the same name", from)
	} else if s.moved == nil {
		s.moved = map[string]bool{}
	}
	err = v.Rename(oldname, below(newname, name))
	s.moved[below(to, name)] = err == nil
	return err
}

// isURL reports whether an argument is meant as a URL, even a mistyped one, rather than as a local path.
func isURL(arg string) bool { return strings.HasPrefix(arg, "gofs:") || strings.Contains(arg, "://") }

// split returns the directory of a path, and the last name in it. That is "" for the top, "." and "..".
func split(path string) (dir, name string) {
	trimmed := strings.TrimRight(path, "/")
	i := strings.LastIndex(trimmed, "/") + 1
	if name = trimmed[i:]; name == "" || name == "." || name == ".." {
		return path, ""
	}
	return cmp.Or(trimmed[:i], "."), name
}

func lastName(path string) string {
	_, name := split(path)
	return name
}

// below is path.Join without the cleaning, which would spoil a URL.
func below(dir, name string) string { return strings.TrimSuffix(dir, "/") + "/" + name }
