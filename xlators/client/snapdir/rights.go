package snapdir

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A snapshot must give nobody more than they had. There are two ways in which it could:
//
//   - A path through a hidden directory skips the directories that were above it at the time. Suppose ann deletes
//     ~/proj/.env, and moves proj from her private home to a shared place. proj/.snaps/s/.env would then be readable.
//   - A setuid program or a device would go on working after the administrator has removed it.
//
// We cannot decide for each user, because the kernel checks permissions itself and shares its cache among all users. So
// we show modes that have fewer bits.

// capability is the xattr that gives a program privileges, as setuid does.
const capability = "security.capability"

// disarm takes away the privileges that an inode would lend.
func disarm(a *fop.Iatt) {
	switch a.Type {
	case fop.TypeReg:
		a.Mode &^= syscall.S_ISUID | syscall.S_ISGID
	case fop.TypeChr, fop.TypeBlk:
		a.Mode = 0
	}
}

// access is what decides who may search a directory.
type access struct {
	mode, uid, gid uint32
	acl            []byte // nil if it has none
	parent         fop.GFID
}

func accessOf(ctx context.Context, x xlator.Xlator, dir fop.GFID) (access, error) {
	h := fop.Req{Caller: &fop.Caller{}}
	r, err := x.Lookup(ctx, &fop.LookupReq{Req: h, GFID: dir})
	if err != nil {
		return access{}, err
	}
	a := access{mode: r.Iatt.Mode & 0o777, uid: r.Iatt.UID, gid: r.Iatt.GID}
	if r.Iatt.Flags&fop.IattNoXattrs == 0 {
		switch r, err := x.Getxattr(ctx, &fop.GetxattrReq{Req: h, GFID: dir, Name: fop.ACLAccess}); fop.Errno(err) {
		case 0:
			a.acl, _ = fop.XattrOf(r.Xattrs, fop.ACLAccess)
		case syscall.ENODATA, syscall.EOPNOTSUPP:
		default:
			return access{}, err
		}
	}
	if dir == fop.RootGFID {
		return a, nil
	}
	links, err := xlator.AskLinks(ctx, x, h.Caller, dir)
	if err != nil {
		return access{}, err
	} else if len(links) == 0 {
		return access{}, syscall.ESTALE
	}
	a.parent = links[0].Parent
	return a, nil
}

func (a *access) admitsAll() bool {
	acl, _ := fop.ParseACL(a.acl)
	return a.mode&0o111 == 0o111 &&
		!slices.ContainsFunc(acl, func(e fop.ACLEntry) bool { return e.Perm&fop.ToExecute == 0 })
}

func (a *access) admitsSameAs(b *access) bool {
	return a.mode == b.mode && a.uid == b.uid && a.gid == b.gid && bytes.Equal(a.acl, b.acl)
}

// passes returns the mode bits of a directory below a that are for users who can certainly get through a.
func (a *access) passes(below *access) (bits uint32) {
	if a.uid == below.uid {
		bits |= 0o700
	}
	if a.gid == below.gid && a.mode&0o010 != 0 && a.acl == nil && below.acl == nil {
		bits |= 0o070
	}
	return bits
}

// lineage returns the access of the directories above dir, by GFID, and that of dir itself.
func lineage(ctx context.Context, x xlator.Xlator, dir fop.GFID) (above map[fop.GFID]access, own access, err error) {
	own, err = accessOf(ctx, x, dir)
	above = map[fop.GFID]access{}
	for at := own.parent; err == nil && !at.IsZero(); at = above[at].parent {
		if _, cycle := above[at]; cycle {
			return nil, own, syscall.ELOOP
		}
		above[at], err = accessOf(ctx, x, at)
	}
	return above, own, err
}

// confine reduces the mode of an entry of a hidden directory to those who could get there in its snapshot. It ignores
// the ancestors that are still above the live directory with the same permissions: whoever is here now has passed them,
// or was given a mount below them.
func (x *snapdir) confine(ctx context.Context, snapshot xlator.Xlator, dir fop.GFID, shown *fop.Iatt) error {
	then, own, err := lineage(ctx, snapshot, dir)
	if err != nil {
		return err
	}
	maps.DeleteFunc(then, func(_ fop.GFID, a access) bool { return a.admitsAll() })
	if len(then) == 0 {
		return nil
	}
	now, _, err := lineage(ctx, x.Child, dir)
	if err != nil {
		return err
	}
	for g, old := range then {
		if present, still := now[g]; !still || !present.admitsSameAs(&old) {
			shown.Mode &^= 0o777 &^ old.passes(&own)
		}
	}
	return nil
}

// show turns attributes from a snapshot into those of a virtual inode, below the same snapshot directory as in.
func (x *snapdir) show(ctx context.Context, snapshot xlator.Xlator, in inode, a *fop.Iatt) error {
	if a.GFID == in.under {
		if err := x.confine(ctx, snapshot, in.under, a); err != nil {
			return err
		}
	}
	disarm(a)
	a.GFID = x.virtual(in, a.GFID)
	return nil
}
