package gofs

import (
	"errors"
	"fmt"
	"io/fs"
	"syscall"

	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/xlators/fop"
)

// The calls in this file change a name only if it still is that of the file which the program has looked at. The bricks
// decide that under the name's lock, so programs on any number of machines can compare and swap without a lock of their
// own. The files are given as infos that this package has returned for the same volume.

// RenameOver is Rename, if newname is that of the file replaced, or if that is nil and newname does not exist.
// Otherwise the error matches ErrChanged. Below feature level 2 it matches errors.ErrUnsupported.
func (v *Volume) RenameOver(oldname, newname string, replaced fs.FileInfo) error {
	g, err := fop.GFID{}, error(nil)
	if replaced != nil {
		g, err = v.inodeOf(replaced)
	}
	if err != nil {
		return linkError("rename", oldname, newname, err)
	}
	return v.rename(oldname, newname, &g)
}

// renameOver sends a rename that expects an inode under the new name, or none if that is zero.
func (c call) renameOver(q *fop.RenameReq, expected fop.GFID) error {
	if c.graph.Level() < feature.RenameConditions {
		return fmt.Errorf("%w below feature level %d; see gofs pool level", errors.ErrUnsupported,
			feature.RenameConditions)
	}
	if q.Replaces = expected; expected.IsZero() {
		q.Flags = fop.RenameNoReplace
	}
	err := c.changed(c.view.Rename(c.ctx, q))
	if fop.IsUnexpected(err) || fop.Errno(err) == syscall.EEXIST {
		return ErrChanged
	}
	return err
}

// RemoveSame is Remove, if name is that of file, which is no directory. Otherwise the error matches ErrChanged.
func (v *Volume) RemoveSame(name string, file fs.FileInfo) error {
	return pathError("remove", name, v.do(func(c call) error {
		g, err := v.inodeOf(file)
		if err != nil {
			return err
		}
		p, err := c.find(v.top, name, noFollow)
		if err == nil && p.inode.GFID != g {
			return ErrChanged
		} else if err == nil { // after ESTALE, the next walk finds the other file
			err = c.dirs.with(c.ctx, p.dir(), p.dir(), func() error {
				q := &fop.UnlinkReq{Req: c.req(), Parent: p.dir(), Name: p.name, GFID: g}
				return c.changed(c.view.Unlink(c.ctx, q))
			})
		}
		if fop.Errno(err) == syscall.ENOENT {
			return ErrChanged
		}
		return err
	}))
}

// LinkSame creates newname as a hard link to file, under whatever name that is now. If it has none any more, the error
// matches fs.ErrNotExist or ESTALE.
func (v *Volume) LinkSame(file fs.FileInfo, newname string) error {
	return pathError("link", newname, v.newName(newname, fop.TypeReg, func(c call, p *place) (*fop.EntryReply, error) {
		g, err := v.inodeOf(file)
		if err != nil {
			return nil, err
		}
		return c.view.Link(c.ctx, &fop.LinkReq{Req: c.req(), GFID: g, Parent: p.dir(), Name: p.name})
	}))
}

// inodeOf returns the inode that info describes, which must be on v's volume and no directory.
func (v *Volume) inodeOf(info fs.FileInfo) (fop.GFID, error) {
	i, ok := info.(*fileInfo)
	if !ok || !v.isValid() || i.device != v.conn.device || i.IsDir() {
		return fop.GFID{}, fs.ErrInvalid
	}
	return i.a.GFID, nil
}
