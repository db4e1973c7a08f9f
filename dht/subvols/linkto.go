package subvols

import (
	"bytes"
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

// IsMoving reports whether a rename may have made a name's linkto file before the data had the name (layout.Moving).
func IsMoving(xs []fop.Xattr, parent fop.GFID, name string) bool {
	_, ok := fop.XattrOf(xs, layout.Moving(parent, name))
	return ok
}

// MakeLinkto makes the linkto file for a name on sub, leading to target. If q has a Hash, that is the name's. moving:
// the data does not have the name yet; call EndMoving when it has.
func (v *Volume) MakeLinkto(ctx context.Context, q *fop.Req, sub, target int, parent fop.GFID, name string,
	a *fop.Iatt, moving bool) error {
	own := OwnRequest(q)
	own.Caller.UID, own.Caller.GID, own.Hash = a.UID, a.GID, q.Hash
	if !own.Hash.Known {
		own.Hash = v.HashOf(name)
	}
	// One replica may make the file anew where the others link an earlier one, and their times would differ. So linkto
	// files have one time. Exception: a rename, which a lookup may finish unnoticed, has to leave its time here.
	if !moving {
		own.Caller.Time = fop.Unnoticed
	}
	xs := v.LinktoXattrs(target, parent, name, moving)
	r, err := v.Subs[sub].Mknod(ctx, &fop.MknodReq{Req: own, Parent: parent, Name: name, GFID: a.GFID,
		Type: fop.TypeReg,
		Mode: syscall.S_ISVTX, Xattrs: xs})
	if err != nil || r.Iatt.Nlink < 2 {
		return err
	}
	// The linkto file of another name of the same file got this name, too. It has its own xattrs.
	if err := v.PointLinkto(ctx, q, sub, a.GFID, xs); err != nil {
		return &Named{err}
	}
	return nil
}

// Named is an error after which the name is there all the same. Example: the linkto file has become the file, by a
// migration.
type Named struct{ why error }

func (n *Named) Error() string { return n.why.Error() }
func (n *Named) Unwrap() error { return n.why }

// LinktoXattrs are the xattrs of a name's linkto file.
func (v *Volume) LinktoXattrs(target int, parent fop.GFID, name string, moving bool) []fop.Xattr {
	xs := []fop.Xattr{v.LinktoXattr(target)}
	if moving {
		xs = append(xs, fop.Xattr{Name: layout.Moving(parent, name), Value: []byte{1}})
	}
	return xs
}

// PointLinkto gives the linkto file of g, which is there, the xattrs xs.
func (v *Volume) PointLinkto(ctx context.Context, q *fop.Req, sub int, g fop.GFID, xs []fop.Xattr) error {
	_, err := v.Subs[sub].Setxattr(ctx, &fop.SetxattrReq{Req: OwnRequest(q), GFID: g, Xattrs: xs, Internal: true})
	return err
}

// EndMoving says on the linkto file of g that the data has the name. If it cannot, lookups go on looking at the data.
func (v *Volume) EndMoving(ctx context.Context, q *fop.Req, sub int, g, parent fop.GFID, name string) {
	_, err := v.Subs[sub].Removexattr(ctx, &fop.RemovexattrReq{Req: OwnRequest(q), GFID: g,
		Names: []string{layout.Moving(parent, name)}, Internal: true})
	if err != nil && !fop.IsGone(err) {
		v.Log.Info("a linkto file is still marked as migrating", "subvol", v.Names[sub], "gfid", g, "op_errno",
			fop.Errno(err))
	}
}

// ReplaceWithLinkto puts a linkto file to target in the place of whatever has the name on sub, in one step; moving as
// for MakeLinkto. A disk may refuse that after the deed, so it is tried twice. After an error it may have happened.
func (v *Volume) ReplaceWithLinkto(ctx context.Context, q *fop.Req, sub, target int, parent fop.GFID, name string,
	a *fop.Iatt, moving bool) error {
	replace := func() error {
		temp := HiddenName(a.GFID)
		err := v.MakeLinkto(ctx, q, sub, target, parent, temp, a, false)
		if err == nil && moving ||
			fop.Errno(err) == syscall.EEXIST { // or left by a client that died, perhaps not finished
			err = v.PointLinkto(ctx, q, sub, a.GFID, v.LinktoXattrs(target, parent, name, moving))
		}
		if err != nil {
			return err
		}
		own := OwnRequest(q)
		own.Hash = v.HashOf(name)
		r, err := v.Subs[sub].Rename(ctx, &fop.RenameReq{Req: own, OldParent: parent, OldName: temp, NewParent: parent,
			NewName: name})
		if err != nil || !r.Replaced.Known() { // a rename between two names of one inode leaves both
			v.DropLinkto(ctx, q, sub, parent, temp, a.GFID)
		}
		return err
	}
	err := replace()
	if err != nil && !fop.IsDown(err) {
		err = replace()
	}
	return err
}

// DropLinkto removes a linkto file that leads nowhere. The brick checks that it still is one. After an error it may be
// there still.
func (v *Volume) DropLinkto(ctx context.Context, q *fop.Req, sub int, parent fop.GFID, name string,
	g fop.GFID) error {
	_, err := v.Subs[sub].Unlink(context.WithoutCancel(ctx),
		&fop.UnlinkReq{Req: OwnRequest(q), Parent: parent, Name: name, GFID: g, OnlyLinkto: true})
	if err == nil || fop.IsGone(err) || fop.Errno(err) == syscall.EBUSY {
		return nil
	}
	v.Log.Info("cannot remove a stale linkto file", "subvol", v.Names[sub], "gfid", g, "op_errno", fop.Errno(err))
	return err
}

// DropLinktoAfter is DropLinkto for a name that subvolume data has just removed. The linkto file stays until that is
// durable. Else the data could get the name back, and no lookup would find it.
func (v *Volume) DropLinktoAfter(ctx context.Context, q *fop.Req, sub, data int, parent fop.GFID, name string,
	g fop.GFID) error {
	if err := v.MakeDurable(ctx, q, data, parent); err != nil {
		return err
	}
	return v.DropLinkto(ctx, q, sub, parent, name, g)
}

// EnsureAbsent removes what may be left of a name that a subvolume does not show. Some brick of a replica set may have
// it, of a change that failed, and the set may show it later. notLast: a name that is the file's last stays; then EIO,
// and healing has to say whether the file is there. EREMCHG: the caller's lock was lost meanwhile (seed 83246).
func (v *Volume) EnsureAbsent(ctx context.Context, q *fop.Req, sub int, parent fop.GFID, name string, g fop.GFID,
	notLast bool) error {
	_, err := v.Subs[sub].Unlink(ctx, &fop.UnlinkReq{Req: OwnRequest(q), Parent: parent, Name: name, GFID: g,
		NotLast: notLast})
	switch {
	case err == nil || fop.IsGone(err):
		return nil
	case fop.IsDown(err), fop.IsMoved(err):
		return err
	}
	return syscall.EIO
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

// A leftover is an entry on a subvolume that an interrupted change has left, and that is not there for programs.
type Leftover struct {
	Sub int
	fop.Dirent
}
