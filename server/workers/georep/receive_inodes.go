package georep

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/protocol/geo"
	"github.com/gofs/gofs/xlators/fop"
)

// bookmarkXattr holds what geo.Bookmark has stored.
const bookmarkXattr = "trusted.glusterfs.gofs-geo"

func (l *lane) bookmark(ctx context.Context, q *geo.Request) error {
	err := l.sync(ctx)
	if err == nil {
		_, err = l.Setxattr(ctx, &fop.SetxattrReq{Req: asRoot(), GFID: q.GFID, Internal: true,
			Xattrs: []fop.Xattr{{Name: bookmarkXattr, Value: q.Data}}})
	}
	return err
}

// changeInode performs Resize and SetAttrs.
func (l *lane) changeInode(ctx context.Context, q *geo.Request, reply *geo.Reply) error {
	if l.gfid == q.GFID {
		l.closeFile()
	}
	if q.Type != fop.TypeDir {
		if err := l.decide(ctx, fop.DecideReq{GFID: q.GFID, What: fop.DecideAttributes}); err != nil {
			return err
		}
	}
	a, err := l.inode(ctx, q.GFID)
	switch reply.Off = int64(a.Size); {
	case err != nil || !a.Known():
		return cmp.Or(err, errMissing)
	case q.Op == geo.SetAttrs:
		return l.setAttributes(ctx, &a, &q.Inode, reply)
	case reply.Off != q.Size:
		_, err = l.Truncate(ctx, &fop.TruncateReq{Req: asRoot(), GFID: q.GFID, Size: uint64(q.Size)})
	case l.task.Resumed && q.Size >= leastLarge: // without a bookmark, the sender only has more to compare
		get := &fop.GetxattrReq{Req: asRoot(), GFID: q.GFID, Name: bookmarkXattr, Internal: true}
		if r, err := l.Getxattr(ctx, get); err == nil {
			reply.Data, _ = fop.XattrOf(r.Xattrs, bookmarkXattr)
		}
	}
	return err
}

// setAttributes begins with the owner, whose change removes capabilities, and ends with the mode, which both the owner
// and an ACL affect.
func (l *lane) setAttributes(ctx context.Context, a *fop.Iatt, want *geo.Inode, reply *geo.Reply) error {
	set := func(what fop.SetattrValid) error {
		_, err := l.Setattr(ctx, &fop.SetattrReq{Req: asRoot(), GFID: want.GFID, Valid: what, Mode: want.Mode,
			UID: want.UID, GID: want.GID, Atime: want.Atime, Mtime: want.Mtime})
		return err
	}
	doubtful := a.IsDir() && l.mayBeInterrupted() // its copies on the sets may differ
	if doubtful || a.UID != want.UID || a.GID != want.GID {
		if err := set(fop.SetUID | fop.SetGID); err != nil {
			return err
		}
	}
	have, err := l.describe(ctx, a)
	if err != nil || !doubtful && difference(&have, want) == "" {
		return err
	}
	for _, x := range have.Xattrs {
		if _, wanted := fop.XattrOf(want.Xattrs, x.Name); !wanted && err == nil {
			_, err = l.Removexattr(ctx, &fop.RemovexattrReq{Req: asRoot(), GFID: want.GFID, Names: []string{x.Name}})
		}
	}
	for _, x := range want.Xattrs {
		if old, ok := fop.XattrOf(have.Xattrs, x.Name); err == nil && (doubtful || !ok || !bytes.Equal(old, x.Value)) {
			_, err = l.Setxattr(ctx, &fop.SetxattrReq{Req: asRoot(), GFID: want.GFID, Xattrs: []fop.Xattr{x}})
			// Other xattrs, such as ACLs, decide who may read the file.
			if fop.Errno(err) == syscall.E2BIG && strings.HasPrefix(x.Name, "user.") {
				reply.Differs, err = "has other xattrs", nil
			}
		}
	}
	if err != nil {
		return err
	} else if a.Type == fop.TypeLink {
		return set(fop.SetAtime | fop.SetMtime)
	}
	return set(fop.SetMode | fop.SetAtime | fop.SetMtime)
}

func (l *lane) check(ctx context.Context, q *geo.Request, reply *geo.Reply) error {
	find := &fop.LookupReq{Req: asRoot(), Parent: q.At.Parent, Name: q.At.Name}
	if q.At.Name == "" {
		find = &fop.LookupReq{Req: asRoot(), GFID: fop.RootGFID}
	}
	a, err := l.find(ctx, find)
	if err != nil || !a.Known() {
		return cmp.Or(err, errMissing)
	}
	have, err := l.describe(ctx, &a)
	if reply.Differs = difference(&have, &q.Inode); err == nil && a.GFID != q.GFID {
		return errMissing
	}
	return err
}

func (l *lane) openFile(ctx context.Context, g fop.GFID) (err error) {
	if l.gfid == g {
		return nil
	}
	l.closeFile()
	flags := uint32(syscall.O_RDWR)
	if l.task.Epoch == 0 {
		flags = syscall.O_RDONLY
	}
	if l.file, err = l.open(ctx, g, flags); err == nil {
		l.gfid = g
	}
	return err
}

func (l *lane) closeFile() {
	if !l.gfid.IsZero() {
		l.file.Close()
		l.gfid = fop.GFID{}
	}
}

// onData performs Write, Punch, Compare and CheckHole.
func (l *lane) onData(ctx context.Context, q *geo.Request, reply *geo.Reply) error {
	if err := l.openFile(ctx, q.GFID); err != nil {
		return err
	}
	span := fop.Span{Off: q.Off, End: q.Off + q.Len}
	switch q.Op {
	case geo.Write:
		return l.file.write(ctx, q.Off, q.Data)
	case geo.Punch:
		_, err := l.file.Fallocate(ctx, &fop.FallocateReq{Req: asRoot(), Off: q.Off, Len: q.Len,
			Mode: unix.FALLOC_FL_PUNCH_HOLE | unix.FALLOC_FL_KEEP_SIZE})
		return err
	case geo.CheckHole:
		return l.file.scan(ctx, span, func(part fop.Span, isData bool) error {
			if !isData {
				return nil
			}
			data, err := l.file.read(ctx, part)
			if bytes.Count(data, []byte{0}) < len(data) {
				reply.Differs = "has data"
			}
			return err
		})
	}
	if err := l.decide(ctx, fop.DecideReq{GFID: q.GFID, What: fop.DecideAttributes, Span: span}); err != nil {
		return err
	}
	data, err := l.file.read(ctx, span)
	sums := checksums(data)
	if err != nil || len(sums) != len(q.Data) {
		return cmp.Or[error](err, syscall.EINVAL)
	}
	reply.Data = make([]byte, len(sums)/sha256.Size)
	for i := range reply.Data {
		if !bytes.HasPrefix(q.Data[i*sha256.Size:], sums[i*sha256.Size:][:sha256.Size]) {
			reply.Data[i] = 1
		}
	}
	return nil
}
