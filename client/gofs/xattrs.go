package gofs

import (
	"bytes"
	"cmp"
	"io/fs"
	"path"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/xlators/fop"
)

// GetXattr returns the value of an extended attribute, such as "user.color". If there is none, the error is ENODATA.
func (v *Volume) GetXattr(name, attr string) (value []byte, err error) {
	err = v.onInode("getxattr", name, follow, getXattr(attr, &value))
	return value, err
}

// GetXattr is Volume.GetXattr for an open file.
func (f *File) GetXattr(attr string) (value []byte, err error) {
	err = f.onInode("getxattr", getXattr(attr, &value))
	return value, err
}

func getXattr(attr string, value *[]byte) action {
	return onXattr(attr, func(c call, a *fop.Iatt) error {
		r, err := c.view.Getxattr(c.ctx, &fop.GetxattrReq{Req: c.req(), GFID: a.GFID, Name: attr})
		if err != nil {
			return err
		}
		found, ok := fop.XattrOf(r.Xattrs, attr)
		if *value = bytes.Clone(found); !ok {
			return syscall.ENODATA
		}
		return nil
	})
}

// LstatXattr is Lstat and GetXattr in one request, so that both results are of the same file at the same moment. attr
// must begin with "user.". The value is nil if there is none, or if the user may not read it.
func (v *Volume) LstatXattr(name, attr string) (info fs.FileInfo, value []byte, err error) {
	err = v.do(func(c call) error {
		dir, base := path.Split(name)
		q := &fop.LookupReq{Name: base}
		if base == "" || base == "." || base == ".." {
			dir, q.Name = name, ""
		}
		p, err := c.find(v.top, cmp.Or(dir, "."), follow)
		if err != nil || name == "" {
			return cmp.Or(err, error(syscall.ENOENT))
		} else if q.Name == "" {
			q.GFID = p.inode.GFID
		} else if q.Parent, err = p.inode.GFID, fop.CheckName(base); err != nil {
			return err
		}
		info, value, err = c.lookupXattr(q, name, attr)
		return err
	})
	return info, value, pathError("lstat", name, err)
}

// StatXattr is Volume.LstatXattr for an open file. It fails with ESTALE if the file has lost its last name.
func (f *File) StatXattr(attr string) (info fs.FileInfo, value []byte, err error) {
	err = f.do("stat", func(c call) error {
		info, value, err = c.lookupXattr(&fop.LookupReq{GFID: f.open.gfid}, f.Name(), attr)
		if fop.IsGone(err) {
			return syscall.ESTALE
		}
		return err
	})
	return info, value, err
}

func (c call) lookupXattr(q *fop.LookupReq, name, attr string) (fs.FileInfo, []byte, error) {
	if !strings.HasPrefix(attr, "user.") || !isXattrName(attr) {
		return nil, nil, fs.ErrInvalid
	}
	q.Req, q.Want = c.req(), []string{attr}
	r, err := c.view.Lookup(c.ctx, q)
	if err != nil {
		return nil, nil, err
	}
	value, _ := fop.XattrOf(r.Xattrs, attr)
	return &fileInfo{path.Base(name), c.device, r.Iatt}, bytes.Clone(value), nil
}

// ListXattr returns the sorted names of the extended attributes that the user may read.
func (v *Volume) ListXattr(name string) (attrs []string, err error) {
	err = v.onInode("listxattr", name, follow, listXattr(&attrs))
	return attrs, err
}

// ListXattr is Volume.ListXattr for an open file.
func (f *File) ListXattr() (attrs []string, err error) {
	err = f.onInode("listxattr", listXattr(&attrs))
	return attrs, err
}

func listXattr(attrs *[]string) action {
	return func(c call, a *fop.Iatt) error {
		if a.Flags&fop.IattNoXattrs != 0 {
			return nil
		}
		r, err := c.view.Getxattr(c.ctx, &fop.GetxattrReq{Req: c.req(), GFID: a.GFID})
		if err != nil {
			return err
		}
		for _, x := range r.Xattrs {
			*attrs = append(*attrs, x.Name)
		}
		slices.Sort(*attrs)
		return nil
	}
}

// SetXattr creates or replaces an extended attribute. Its name has at most 255 bytes, and its value at most 64 KiB.
func (v *Volume) SetXattr(name, attr string, value []byte) error {
	return v.onInode("setxattr", name, follow, setXattr(attr, value, 0))
}

// SetXattr is Volume.SetXattr for an open file.
func (f *File) SetXattr(attr string, value []byte) error {
	return f.onInode("setxattr", setXattr(attr, value, 0))
}

// CreateXattr is SetXattr, but fails with EEXIST if the file has the attribute.
func (f *File) CreateXattr(attr string, value []byte) error {
	return f.onInode("setxattr", setXattr(attr, value, unix.XATTR_CREATE))
}

func setXattr(attr string, value []byte, flags uint32) action {
	return onXattr(attr, func(c call, a *fop.Iatt) error {
		if len(value) > 64<<10 {
			return syscall.E2BIG
		}
		return c.dirs.with(c.ctx, a.GFID, a.GFID, func() error {
			return c.changed(c.view.Setxattr(c.ctx, &fop.SetxattrReq{Req: c.req(), GFID: a.GFID, Flags: flags,
				Xattrs: []fop.Xattr{{Name: attr, Value: bytes.Clone(value)}}}))
		})
	})
}

// RemoveXattr removes an extended attribute. If there is none, the error is ENODATA.
func (v *Volume) RemoveXattr(name, attr string) error {
	return v.onInode("removexattr", name, follow, removeXattr(attr))
}

// RemoveXattr is Volume.RemoveXattr for an open file.
func (f *File) RemoveXattr(attr string) error { return f.onInode("removexattr", removeXattr(attr)) }

func removeXattr(attr string) action {
	return onXattr(attr, func(c call, a *fop.Iatt) error {
		q := &fop.RemovexattrReq{Req: c.req(), GFID: a.GFID, Names: []string{attr}}
		return c.changed(c.view.Removexattr(c.ctx, q))
	})
}

// onXattr returns act, or a refusal if attr cannot be the name of an extended attribute.
func onXattr(attr string, act action) action {
	if !isXattrName(attr) {
		return func(call, *fop.Iatt) error { return fs.ErrInvalid }
	}
	return act
}

func isXattrName(attr string) bool {
	return attr != "" && len(attr) <= 255 && !strings.Contains(attr, "\x00")
}
