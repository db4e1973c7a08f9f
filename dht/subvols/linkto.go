package subvols

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"strings"
	"syscall"

	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/xlators/fop"
)

// IsSurelyLinkto is IsLinkto without a guess: an entry of subvolume i whose mode is not known is looked up. Else a
// drain would leave a file behind that has kept a dead mover's xattrs. An entry that has gone counts as a linkto file.
func (v *Volume) IsSurelyLinkto(ctx context.Context, own *fop.Req, i int, dir fop.GFID, e *fop.Dirent) bool {
	if link := IsLinkto(e); !link || e.Iatt.Nlink != 0 {
		return link
	}
	r, err := v.Subs[i].Lookup(ctx, &fop.LookupReq{Req: *own, Parent: dir, Name: e.Name, Want: LookupWant})
	if err != nil {
		return fop.IsGone(err) // Migrate meets another error, too, and tells of it
	}
	_, link := v.Linkto(r)
	return link
}

// HiddenPrefix begins names of dht's own, which programs do not see. They are there while a rename is under way, or was
// cut short: of a linkto file before it takes another's place, and of data that waits for its name, or for its removal.
const HiddenPrefix = fop.HiddenPrefix

func Hidden(name string) bool { return strings.HasPrefix(name, HiddenPrefix) }

func HiddenName(g fop.GFID) string { return HiddenPrefix + g.String() }

// Linkto reports whether a reply is of a linkto file, and to which subvolume it leads: -1 if there is no such
// subvolume.
func (v *Volume) Linkto(r *fop.LookupReply) (target int, is bool) {
	if r.Iatt.Type != fop.TypeReg || r.Iatt.Mode&07777 != syscall.S_ISVTX {
		return -1, false
	}
	return v.LinktoTarget(r.Xattrs)
}

func (v *Volume) LinktoTarget(xs []fop.Xattr) (target int, is bool) {
	name, ok := fop.XattrOf(xs, layout.LinktoXattr)
	if !ok {
		return -1, false
	}
	return v.SubvolumeCalled(name), true
}

// SubvolumeCalled returns which subvolume an xattr names; -1: none.
func (v *Volume) SubvolumeCalled(name []byte) int {
	name, _, _ = bytes.Cut(name, []byte{0})
	return slices.Index(v.Names, string(name))
}

func (v *Volume) LinktoXattr(target int) fop.Xattr {
	return fop.Xattr{Name: layout.LinktoXattr, Value: []byte(v.Names[target] + "\x00")}
}

// ArrivedXattr marks an inode that has come from a subvolume, and may still be there.
func (v *Volume) ArrivedXattr(from int) fop.Xattr {
	return fop.Xattr{Name: layout.ArrivedXattr, Value: []byte(v.Names[from] + "\x00")}
}

// MakeLinkto creates a linkto file on sub that points to target, with the GFID and owner of a. If q has a Hash, it is
// the name's. After any error but EEXIST the name may exist.
//
// All linkto files get the same fixed times, because one replica may create the inode where the others only link it.
func (v *Volume) MakeLinkto(ctx context.Context, q *fop.Req, sub, target int, parent fop.GFID, name string, a *fop.Iatt,
	extra ...fop.Xattr) error {
	own := UnnoticedFor(q)
	own.Caller.UID, own.Caller.GID, own.Session, own.Hash = a.UID, a.GID, q.Session, cmp.Or(q.Hash, v.HashOf(name))
	xs := append([]fop.Xattr{v.LinktoXattr(target)}, extra...)
	r, err := v.Subs[sub].Mknod(ctx, &fop.MknodReq{Req: own, Parent: parent, Name: name, GFID: a.GFID,
		Type: fop.TypeReg, Mode: syscall.S_ISVTX, Xattrs: xs})
	if err != nil || r.Iatt.Nlink < 2 {
		return err
	}
	// The brick linked the linkto file of another hard link, which may point elsewhere.
	return v.PointLinkto(ctx, &own, sub, a.GFID, xs)
}

// PointLinkto gives the linkto file of g, which is there, the xattrs xs.
func (v *Volume) PointLinkto(ctx context.Context, q *fop.Req, sub int, g fop.GFID, xs []fop.Xattr) error {
	_, err := v.Subs[sub].Setxattr(ctx, &fop.SetxattrReq{Req: OwnRequest(q), GFID: g, Xattrs: xs, Internal: true})
	return err
}

// ReplaceWithLinkto is MakeLinkto, but atomically replaces whatever has the name on sub.
func (v *Volume) ReplaceWithLinkto(ctx context.Context, q *fop.Req, sub, target int, parent fop.GFID, name string,
	a *fop.Iatt, extra ...fop.Xattr) error {
	own, temp := UnnoticedFor(q), HiddenName(a.GFID)
	err := v.MakeLinkto(ctx, &own, sub, target, parent, temp, a, extra...)
	if fop.Errno(err) == syscall.EEXIST { // left by a client that crashed
		err = v.PointLinkto(ctx, &own, sub, a.GFID, []fop.Xattr{v.LinktoXattr(target)})
	}
	if err != nil {
		return err
	}
	own.Session, own.Hash = q.Session, v.HashOf(name)
	r, err := v.Subs[sub].Rename(ctx, &fop.RenameReq{Req: own, OldParent: parent, OldName: temp, NewParent: parent,
		NewName: name})
	if err != nil || !r.Replaced.Known() { // a rename between two names of one inode leaves both
		v.DropLinkto(ctx, &own, sub, parent, temp, a.GFID)
	}
	return err
}

// DropLinkto removes a linkto file that leads nowhere. The brick checks that it still is one. After an error it may be
// there still.
func (v *Volume) DropLinkto(ctx context.Context, q *fop.Req, sub int, parent fop.GFID, name string,
	g fop.GFID) error {
	own := OwnRequest(q)
	own.Session = q.Session
	_, err := v.Subs[sub].Unlink(context.WithoutCancel(ctx),
		&fop.UnlinkReq{Req: own, Parent: parent, Name: name, GFID: g, OnlyLinkto: true})
	if err == nil || fop.IsGone(err) || fop.Errno(err) == syscall.EBUSY {
		return nil
	}
	v.Log.Info("cannot remove a stale linkto file", "subvol", v.Names[sub], "gfid", g, "op_errno", fop.Errno(err))
	return err
}

// IsLinkto reports whether an entry is a linkto file. If its mode is not known, a file that has kept a dead mover's
// xattr passes for one, too. So callers look such a name up before they rely on that.
func IsLinkto(e *fop.Dirent) bool {
	_, link := fop.XattrOf(e.Xattrs, layout.LinktoXattr)
	switch {
	case !link || e.Iatt.Type != fop.TypeReg:
		return false
	case e.Iatt.Nlink != 0:
		return e.Iatt.Mode&07777 == syscall.S_ISVTX
	}
	_, migrates := fop.XattrOf(e.Xattrs, layout.MigratingXattr)
	return !migrates
}
