package nfs

import (
	"cmp"
	"context"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/protocol/oncrpc"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// nextName decodes a name that is to be created or removed. dots is the error for "." and "..".
func (q *request) nextName(dots error) (name string, err error) {
	if err := q.Decode(&name); err != nil {
		return "", err
	} else if name == "." || name == ".." {
		return "", dots
	}
	return name, fop.CheckName(name)
}

func (q *request) lookup(ctx context.Context) ([]any, error) {
	var name string
	if err := q.Decode(&name); err != nil {
		return nil, err
	}
	a, err := q.find(ctx, name)
	if err != nil {
		return nil, err
	}
	return []any{q.volume.handleOf(a.GFID), q.volume.optionalOf(a), optional{}}, nil
}

// find returns what a name in the request's directory refers to.
func (q *request) find(ctx context.Context, name string) (*fop.Iatt, error) {
	switch name {
	case ".":
		return q.stat(ctx, q.gfid)
	case "..":
		parent, err := q.parent(ctx)
		if err != nil {
			return nil, err
		}
		return q.stat(ctx, parent)
	}
	if err := fop.CheckName(name); err != nil {
		return nil, err
	}
	r, err := q.view.Lookup(ctx, &fop.LookupReq{Req: q.header, Parent: q.gfid, Name: name})
	if err != nil {
		return nil, err
	}
	return &r.Iatt, nil
}

// parent returns the directory above the request's. The root is its own.
func (q *request) parent(ctx context.Context) (fop.GFID, error) {
	switch a, err := q.stat(ctx, q.gfid); {
	case err != nil || q.gfid == fop.RootGFID:
		return fop.RootGFID, err
	case !a.IsDir():
		return fop.GFID{}, syscall.ENOTDIR
	}
	links, err := xlator.AskLinks(ctx, q.volume.graph, asServer().Caller, q.gfid)
	if len(links) == 0 {
		return fop.GFID{}, cmp.Or[error](err, syscall.ESTALE)
	}
	return links[0].Parent, nil
}

// The values of createmode3.
const (
	unchecked = iota
	guarded
	exclusive
)

func (q *request) create(ctx context.Context) ([]any, error) {
	var how uint32
	name, err := q.nextName(syscall.EEXIST)
	switch {
	case err != nil:
		return nil, err
	case q.Decode(&how) != nil || how > exclusive:
		return nil, oncrpc.ErrGarbage
	case how == exclusive:
		return q.createExclusively(ctx, name)
	}
	wanted, err := decodeAttributes(q.Values, q.header.Caller.Time)
	if err != nil {
		return nil, err
	}
	a, err := q.createFile(ctx, name, modeOf(wanted, 0o600))
	if fop.Errno(err) == syscall.EEXIST && how == unchecked {
		if a, err = q.existingFile(ctx, name); err == nil {
			err = q.setDurably(ctx, a, newAttributes{Size: wanted.Size})
		}
		wanted = newAttributes{}
	}
	if err != nil {
		return nil, err
	}
	return q.created(ctx, a, wanted)
}

func modeOf(wanted newAttributes, otherwise uint32) uint32 {
	return *cmp.Or(wanted.Mode, &otherwise) & 0o7777
}

func (q *request) createFile(ctx context.Context, name string, mode uint32) (*fop.Iatt, error) {
	return q.createOnce(ctx, name, func(g fop.GFID) (*fop.EntryReply, error) {
		r, err := q.view.Create(ctx, &fop.CreateReq{Req: q.header, Parent: q.gfid, Name: name, GFID: g, Mode: mode,
			Flags: syscall.O_WRONLY})
		if err != nil {
			return nil, err
		}
		r.File.Close()
		return &r.EntryReply, nil
	})
}

// existingFile is find after EEXIST, which it returns again unless the name is that of a regular file.
func (q *request) existingFile(ctx context.Context, name string) (*fop.Iatt, error) {
	a, err := q.find(ctx, name)
	if fop.Errno(err) == syscall.ENOENT { // it has been removed since
		return nil, errLater
	} else if err == nil && a.Type != fop.TypeReg {
		return nil, syscall.EEXIST
	}
	return a, err
}

// createExclusively keeps the client's verifier in the times of the file, for one that tries again with
// another XID (RFC 1813, 3.3.8). That needs no sync: the client sets the real attributes next.
func (q *request) createExclusively(ctx context.Context, name string) ([]any, error) {
	var verifier [2]uint32
	if err := q.Decode(&verifier); err != nil {
		return nil, err
	}
	atime, mtime := fop.Time{Sec: int64(verifier[0] >> 1), Nsec: verifier[0] & 1},
		fop.Time{Sec: int64(verifier[1] >> 1), Nsec: verifier[1] & 1} // XFS may end in 2038
	a, err := q.createFile(ctx, name, 0o600)
	if err == nil {
		err = q.set(ctx, a, newAttributes{Atime: &atime, Mtime: &mtime})
	} else if fop.Errno(err) == syscall.EEXIST {
		if a, err = q.existingFile(ctx, name); err == nil && (a.Atime != atime || a.Mtime != mtime || a.Size != 0) {
			err = syscall.EEXIST
		}
	}
	if err != nil {
		return nil, err
	}
	return q.created(ctx, a, newAttributes{})
}

// created gives a new inode those of the wanted attributes that its creation has not, and returns the results.
func (q *request) created(ctx context.Context, a *fop.Iatt, wanted newAttributes) ([]any, error) {
	wanted.Mode, wanted.UID, wanted.GID = nil, unless(wanted.UID, a.UID), unless(wanted.GID, a.GID)
	if wanted.Size = unless(wanted.Size, 0); a.Type != fop.TypeReg {
		wanted.Size = nil
	}
	if err := q.setDurably(ctx, a, wanted); err != nil {
		return nil, err
	}
	return []any{true, q.volume.handleOf(a.GFID), q.optional(ctx, a.GFID), q.afterChange(ctx, q.gfid)}, nil
}

// unless returns nil if wanted points to what is there already.
func unless[T comparable](wanted *T, there T) *T {
	if wanted != nil && *wanted == there {
		return nil
	}
	return wanted
}

// nextNewName decodes a name and the attributes that follow it.
func (q *request) nextNewName() (name string, wanted newAttributes, err error) {
	if name, err = q.nextName(syscall.EEXIST); err == nil {
		wanted, err = decodeAttributes(q.Values, q.header.Caller.Time)
	}
	return name, wanted, err
}

func (q *request) mkdir(ctx context.Context) ([]any, error) {
	name, wanted, err := q.nextNewName()
	if err != nil {
		return nil, err
	}
	a, err := q.createOnce(ctx, name, func(g fop.GFID) (*fop.EntryReply, error) {
		return q.view.Mkdir(ctx, &fop.MkdirReq{Req: q.header, Parent: q.gfid, Name: name, GFID: g,
			Mode: modeOf(wanted, 0o700)})
	})
	if err != nil {
		return nil, err
	}
	return q.created(ctx, a, wanted)
}

func (q *request) symlink(ctx context.Context) ([]any, error) {
	var target string
	name, wanted, err := q.nextNewName()
	switch {
	case err != nil:
		return nil, err
	case q.Decode(&target) != nil:
		return nil, oncrpc.ErrGarbage
	case len(target) >= syscall.PathMax:
		return nil, syscall.ENAMETOOLONG
	case target == "" || strings.Contains(target, "\x00"):
		return nil, syscall.EINVAL
	}
	a, err := q.createOnce(ctx, name, func(g fop.GFID) (*fop.EntryReply, error) {
		return q.view.Symlink(ctx, &fop.SymlinkReq{Req: q.header, Parent: q.gfid, Name: name, GFID: g,
			Target: target})
	})
	if err != nil {
		return nil, err
	}
	return q.created(ctx, a, wanted)
}

func (q *request) mknod(ctx context.Context) ([]any, error) {
	var number uint32
	name, err := q.nextName(syscall.EEXIST)
	if err == nil {
		err = q.Decode(&number)
	}
	if err != nil {
		return nil, err
	}
	typ := fop.TypeUnknown
	if number < uint32(len(fileTypes)) {
		typ = fileTypes[number]
	}
	isDevice := typ == fop.TypeChr || typ == fop.TypeBlk
	if !isDevice && typ != fop.TypeSock && typ != fop.TypeFifo {
		return nil, errBadType
	}
	var dev device
	wanted, err := decodeAttributes(q.Values, q.header.Caller.Time)
	if err == nil && isDevice {
		err = q.Decode(&dev)
	}
	if err != nil {
		return nil, err
	}
	a, err := q.createOnce(ctx, name, func(g fop.GFID) (*fop.EntryReply, error) {
		return q.view.Mknod(ctx, &fop.MknodReq{Req: q.header, Parent: q.gfid, Name: name, GFID: g,
			Type: typ, Mode: modeOf(wanted, 0o600), Rdev: unix.Mkdev(dev.Major, dev.Minor)})
	})
	if err != nil {
		return nil, err
	}
	return q.created(ctx, a, wanted)
}

func (q *request) remove(ctx context.Context) ([]any, error) {
	name, err := q.nextName(syscall.EISDIR)
	if err == nil {
		err = q.changeOnce(ctx, func(h fop.Req) error {
			_, err := q.view.Unlink(ctx, &fop.UnlinkReq{Req: h, Parent: q.gfid, Name: name})
			return err
		}, fop.Link{Parent: q.gfid, Name: name})
	}
	if err != nil {
		return nil, err
	}
	return []any{q.afterChange(ctx, q.gfid)}, nil
}

func (q *request) rmdir(ctx context.Context) ([]any, error) {
	name, err := q.nextName(syscall.EINVAL)
	if err == nil {
		err = q.changeOnce(ctx, func(h fop.Req) error {
			_, err := q.view.Rmdir(ctx, &fop.RmdirReq{Req: h, Parent: q.gfid, Name: name})
			return err
		}, fop.Link{Parent: q.gfid, Name: name})
	}
	if err != nil {
		return nil, err
	}
	return []any{q.afterChange(ctx, q.gfid)}, nil
}

// nextLink decodes the directory and the name that a RENAME or LINK creates.
func (q *request) nextLink(ctx context.Context, dots error) (l fop.Link, err error) {
	if l.Parent, err = q.secondInode(ctx); err == nil {
		l.Name, err = q.nextName(dots)
	}
	return l, err
}

func (q *request) rename(ctx context.Context) ([]any, error) {
	name, err := q.nextName(syscall.EINVAL)
	if err != nil {
		return nil, err
	}
	to, err := q.nextLink(ctx, syscall.EINVAL)
	if err == nil {
		err = q.changeOnce(ctx, func(h fop.Req) error {
			_, err := q.view.Rename(ctx,
				&fop.RenameReq{Req: h, OldParent: q.gfid, OldName: name, NewParent: to.Parent, NewName: to.Name})
			return err
		}, fop.Link{Parent: q.gfid, Name: name}, to)
	}
	if err != nil {
		return nil, err
	}
	return []any{q.afterChange(ctx, q.gfid), q.afterChange(ctx, to.Parent)}, nil
}

func (q *request) link(ctx context.Context) ([]any, error) {
	to, err := q.nextLink(ctx, syscall.EEXIST)
	if err == nil {
		err = q.changeOnce(ctx, func(h fop.Req) error {
			_, err := q.stat(ctx, q.gfid) // a deleted file that is still open must not come back
			if err == nil {
				_, err = q.view.Link(ctx, &fop.LinkReq{Req: h, GFID: q.gfid, Parent: to.Parent, Name: to.Name})
			}
			return err
		}, to)
	}
	if err != nil {
		return nil, err
	}
	return []any{q.optional(ctx, q.gfid), q.afterChange(ctx, to.Parent)}, nil
}
