package gofs

import "io/fs"

// FS returns the tree as an fs.FS, with the Volume's context. It also implements fs.StatFS, fs.ReadDirFS,
// fs.ReadFileFS and fs.ReadLinkFS, and its files are of the type *File.
func (v *Volume) FS() fs.FS { return ioFS{v} }

type ioFS struct{ v *Volume }

// ifValid calls a method of the Volume, unless io/fs forbids the name.
func ifValid[R any](op, name string, method func(string) (R, error)) (none R, err error) {
	if !fs.ValidPath(name) {
		return none, pathError(op, name, fs.ErrInvalid)
	}
	return method(name)
}

func (s ioFS) Open(name string) (fs.File, error) {
	f, err := ifValid("open", name, s.v.Open)
	if err != nil {
		return nil, err
	}
	return f, nil
}

func (s ioFS) Stat(name string) (fs.FileInfo, error)      { return ifValid("stat", name, s.v.Stat) }
func (s ioFS) Lstat(name string) (fs.FileInfo, error)     { return ifValid("lstat", name, s.v.Lstat) }
func (s ioFS) ReadDir(name string) ([]fs.DirEntry, error) { return ifValid("open", name, s.v.ReadDir) }
func (s ioFS) ReadFile(name string) ([]byte, error)       { return ifValid("open", name, s.v.ReadFile) }
func (s ioFS) ReadLink(name string) (string, error)       { return ifValid("readlink", name, s.v.Readlink) }
