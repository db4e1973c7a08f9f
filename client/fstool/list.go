package fstool

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"time"
	"unicode/utf8"

	"github.com/gofs/gofs/client/gofs"
)

// An Entry describes a file.
type Entry struct {
	Name      string    `json:"name"`
	URL       string    `json:"url"`
	Type      string    `json:"type"` // file, directory, symlink, fifo, socket, block-device or character-device
	Mode      string    `json:"mode"` // four octal digits
	Symbolic  string    `json:"-"`    // type and mode, as ls shows them
	Size      int64     `json:"size"`
	Allocated int64     `json:"allocated"` // bytes, of one copy
	Links     uint64    `json:"links"`
	Inode     uint64    `json:"inode,string"` // too large for a number in JavaScript
	UID       uint32    `json:"uid"`
	GID       uint32    `json:"gid"`
	Atime     time.Time `json:"atime"`
	Mtime     time.Time `json:"mtime"`
	Ctime     time.Time `json:"ctime"`
	Target    string    `json:"target,omitempty"` // of a symbolic link
	// NameBytes is Name, in base64, if that is not UTF-8. JSON cannot hold such a name, or its URL, unchanged.
	NameBytes []byte `json:"name_base64,omitempty"`
}

// describe returns the Entry of the file with this name in v.
func describe(v *gofs.Volume, name, url string, info fs.FileInfo) (e Entry, err error) {
	st := statOf(info)
	types := [16]string{1: "fifo", 2: "character-device", 4: "directory", 6: "block-device", 8: "file", 10: "symlink",
		12: "socket"}
	e = Entry{Name: info.Name(), URL: url, Type: types[st.Mode>>12&15], Mode: fmt.Sprintf("%04o", st.Mode&0o7777),
		Symbolic: symbolic(st.Mode), Size: st.Size, Allocated: st.Blocks * 512, Links: uint64(st.Nlink), Inode: st.Ino,
		UID: st.Uid, GID: st.Gid, Atime: atimeOf(info), Mtime: info.ModTime(), Ctime: time.Unix(st.Ctim.Unix())}
	if !utf8.ValidString(e.Name) {
		e.NameBytes = []byte(e.Name)
	}
	if isSymlink(info) {
		e.Target, err = v.Readlink(name)
	}
	return e, err
}

// symbolic formats an st_mode as ls does, which fs.FileMode does not.
func symbolic(mode uint32) string {
	text := []byte(fs.FileMode(mode).Perm().String())
	text[0] = "?pc?d?b?-?l?s???"[mode>>12&15]
	for i, letters := range []string{"Tt", "Ss", "Ss"} {
		if mode&(0o1000<<i) != 0 {
			text[9-3*i] = letters[mode>>(3*i)&1]
		}
	}
	return string(text)
}

// Stat describes a file. It does not follow a symbolic link.
func (s *Session) Stat(ctx context.Context, url string) (e Entry, err error) {
	err = s.on(ctx, url, func(v *gofs.Volume, name string) error {
		info, err := v.Lstat(name)
		if err == nil {
			e, err = describe(v, name, url, info)
		}
		return err
	})
	return e, err
}

// List calls show for each entry of a directory in the order of their names, or else for the file itself. It shows all
// that it can, and returns the first error.
func (s *Session) List(ctx context.Context, url string, show func(Entry)) error {
	if e, err := s.Stat(ctx, url); err != nil {
		return err
	} else if e.Type != "directory" {
		show(e)
		return nil
	}
	return s.on(ctx, url, func(v *gofs.Volume, dir string) error {
		entries, first := v.ReadDir(dir)
		for _, listed := range entries {
			var e Entry
			name := below(dir, listed.Name())
			info, err := listed.Info()
			if err == nil {
				e, err = describe(v, name, below(url, listed.Name()), info)
			}
			if err == nil {
				show(e)
			} else if !errors.Is(err, fs.ErrNotExist) {
				first = cmp.Or(first, error(&fs.PathError{Op: "stat", Path: name, Err: cause(err)}))
			}
		}
		return first
	})
}

// A Usage is the sum of a tree.
type Usage struct {
	URL string `json:"url"` // or the local path
	gofs.Total
	Walked bool `json:"walked"` // the bricks had no total, or it was not wanted
}

// Usage returns the bricks' total of a tree at a URL or on a mount. If they have none, or with walk, it adds the tree
// up. If that has left anything out, it returns the sum of the rest and an error.
func (s *Session) Usage(ctx context.Context, url string, walk bool) (Usage, error) {
	top, err := s.source(ctx, url, false)
	if err != nil {
		return Usage{}, err
	}
	defer top.dir.Close()
	if !walk && top.info.IsDir() {
		if total, err := top.dir.Total(top.name); err == nil { // the walk explains any error
			return Usage{URL: url, Total: total}, nil
		}
	}
	return s.addUp(ctx, top)
}

func (s *Session) addUp(ctx context.Context, top node) (Usage, error) {
	var seen linkTable
	defer seen.close()
	u, missed := Usage{URL: top.path, Walked: true}, 0
	var cans excludes
	if !isURL(top.path) { // on a mount, only its name tells a trash can
		cans, _ = parseExcludes(nil)
	}
	visit(ctx, top, func(n node) error {
		info := n.info
		if n.path != top.path && (gofs.IsTrash(info) || cans.cover(n.relativeTo(top), info)) {
			return fs.SkipDir
		}
		return seen.once(info, "", func(string) error { return nil }, func() error {
			if u.Allocated += statOf(info).Blocks * 512; info.IsDir() {
				u.Directories++
			} else {
				u.Files, u.Size = u.Files+1, u.Size+info.Size()
			}
			return nil
		})
	}, func(n node, err error) {
		missed++
		s.Warn(fmt.Errorf("cannot read %s: %w", n.path, cause(err)))
	})
	if missed > 0 {
		return u, fmt.Errorf("the sum of %s is incomplete", top.path)
	}
	return u, ctx.Err()
}
