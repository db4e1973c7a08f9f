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

// IsSurelyLinkto is like IsLinkto, but looks up an entry of subvolume i whose mode is unknown. An entry that has
// disappeared counts as a linkto file.
func (v *Volume) IsSurelyLinkto(ctx context.Context, own *fop.Req, i int, dir fop.GFID, e *fop.Dirent) bool {
	if link := IsLinkto(e); !link || e.Iatt.Nlink != 0 {
		return link
	}
	r, err := v.Subs[i].Lookup(ctx, &fop.LookupReq{Req: *own, Parent: dir, Name: e.Name, Want: LookupWant})
	if err != nil {
		return fop.IsGone(err) // the caller will meet any other error again
	}
	_, link := v.Linkto(r)
	return link
}

// HiddenPrefix starts the temporary names of distribution, which applications do not see.
const HiddenPrefix = fop.HiddenPrefix

// Hidden reports whether a name is internal to distribution.
func Hidden(name string) bool { return strings.HasPrefix(name, HiddenPrefix) }

// HiddenName returns the temporary name for an inode that is not in place yet.
func HiddenName(g fop.GFID) string { return HiddenPrefix + g.String() }

// Linkto reports whether a reply describes a linkto file, and its target, which is -1 if that is not in the volume.
func (v *Volume) Linkto(r *fop.LookupReply) (target int, is bool) {
	if r.Iatt.Type != fop.TypeReg || r.Iatt.Mode&07777 != syscall.S_ISVTX {
		return -1, false
	}
	return v.LinktoTarget(r.Xattrs)
}

// LinktoTarget is Linkto without the check of the mode.
func (v *Volume) LinktoTarget(xs []fop.Xattr) (target int, is bool) {
	name, ok := fop.XattrOf(xs, layout.LinktoXattr)
	if !ok {
		return -1, false
	}
	return v.SubvolumeCalled(name), true
}

// SubvolumeCalled returns the subvolume that an xattr's value names, or -1.
func (v *Volume) SubvolumeCalled(name []byte) int {
	name, _, _ = bytes.Cut(name, []byte{0})
	return slices.Index(v.Names, string(name))
}

// LinktoXattr returns the xattr that points to target.
func (v *Volume) LinktoXattr(target int) fop.Xattr {
	return fop.Xattr{Name: layout.LinktoXattr, Value: []byte(v.Names[target] + "\x00")}
}

// ArrivedXattr marks an inode that has come from a subvolume, and may still be there.
func (v *Volume) ArrivedXattr(from int) fop.Xattr {
	return fop.Xattr{Name: layout.ArrivedXattr, Value: []byte(v.Names[from] + "\x00")}
}

// MakeLinkto creates a linkto file on sub that points to target, with the GFID and owner of a. If q has a Hash, it is
// the name's. After a fop.HalfDone the name may exist.
//
// All linkto files get the same fixed times, because one replica may create the inode where the others only link it.
func (v *Volume) MakeLinkto(ctx context.Context, q *fop.Req, sub, target int, parent fop.GFID, name string, a *fop.Iatt,
	extra ...fop.Xattr) error {
	v.finishing.await(removing(sub, a.GFID))
	own := UnnoticedFor(q)
	own.Caller.UID, own.Caller.GID, own.Session, own.Hash = a.UID, a.GID, q.Session, cmp.Or(q.Hash, v.HashOf(name))
	xs := append([]fop.Xattr{v.LinktoXattr(target)}, extra...)
	r, err := v.Subs[sub].Mknod(ctx, &fop.MknodReq{Req: own, Parent: parent, Name: name, GFID: a.GFID,
		Type: fop.TypeReg, Mode: syscall.S_ISVTX, Xattrs: xs})
	if err != nil || r.Iatt.Nlink < 2 {
		return err
	}
	// The brick linked the linkto file of another hard link, which may point elsewhere.
	if err := v.PointLinkto(ctx, &own, sub, a.GFID, xs); err != nil {
		return &fop.HalfDone{Why: err}
	}
	return nil
}

// PointLinkto sets xattrs on the existing linkto file of g.
func (v *Volume) PointLinkto(ctx context.Context, q *fop.Req, sub int, g fop.GFID, xs []fop.Xattr) error {
	_, err := v.Subs[sub].Setxattr(ctx, &fop.SetxattrReq{Req: OwnRequest(q), GFID: g, Xattrs: xs, Internal: true})
	return err
}

// ReplaceWithLinkto is MakeLinkto, but atomically replaces whatever has the name on sub.
func (v *Volume) ReplaceWithLinkto(ctx context.Context, q *fop.Req, sub, target int, parent fop.GFID, name string,
	a *fop.Iatt, extra ...fop.Xattr) error {
	return v.ReplaceInodeWithLinkto(ctx, q, sub, target, fop.Link{Parent: parent, Name: name}, fop.GFID{}, a, extra...)
}

// ReplaceInodeWithLinkto is ReplaceWithLinkto with over as fop.RenameReq.Replaces.
func (v *Volume) ReplaceInodeWithLinkto(ctx context.Context, q *fop.Req, sub, target int, at fop.Link, over fop.GFID,
	a *fop.Iatt, extra ...fop.Xattr) error {
	own, temp, parent, name := UnnoticedFor(q), HiddenName(a.GFID), at.Parent, at.Name
	err := v.MakeLinkto(ctx, &own, sub, target, parent, temp, a, extra...)
	if fop.Errno(err) == syscall.EEXIST { // left by a client that crashed
		err = v.PointLinkto(ctx, &own, sub, a.GFID, []fop.Xattr{v.LinktoXattr(target)})
	}
	if err != nil {
		return err
	}
	own.Session, own.Hash = q.Session, v.HashOf(name)
	r, err := v.Subs[sub].Rename(ctx, &fop.RenameReq{Req: own, OldParent: parent, OldName: temp, NewParent: parent,
		NewName: name, NotDir: true, Replaces: over})
	if err != nil || !r.Replaced.Known() { // a rename between two names of one inode leaves both
		v.DropLinkto(ctx, &own, sub, parent, temp, a.GFID)
	}
	return err
}

// DropLinkto removes a name if it still is a linkto file with GFID g. It is not an error if it no longer is.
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

// IsLinkto reports whether an entry is a linkto file. If the listing has no modes, a file on which a crashed mover left
// the xattr looks the same, so callers must look the name up before relying on the answer.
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
