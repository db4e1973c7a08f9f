package nfs

import (
	"cmp"
	"context"
	"slices"
	"syscall"

	"github.com/gofs/gofs/protocol/oncrpc"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/permit"
)

// This file has NFSACL, with which getfacl and setfacl work. No RFC describes it, so it follows Solaris and Linux.

const (
	aclProgram = 100227
	// The bits that say which of an inode's two ACLs a call is about.
	wantsAccess, wantsDefault = 1, 4
	// ofDefault is in the tags of a default ACL.
	ofDefault = 0x1000
)

// aclProcedures are in the order of their numbers, from 1 on.
var aclProcedures = [...]procedure{
	{"getacl", (*request).getACL, reads, 1},
	{"setacl", (*request).setACL, changes, 1},
}

type netACL struct {
	Count   uint32
	Entries []netACLEntry `xdrmaxsize:"1024"`
}

type netACLEntry struct{ Tag, ID, Perm uint32 }

// netACLOf encodes an ACL of the inode a. One that is no more than a mode needs a mask on the wire.
func netACLOf(acl fop.ACL, a *fop.Iatt, flag uint32) (n netACL) {
	if len(acl) == 3 {
		acl = slices.Insert(slices.Clone(acl), 2, fop.ACLEntry{Tag: fop.ACLMask, Perm: acl[1].Perm})
	}
	for _, e := range acl {
		id := map[uint16]uint32{fop.ACLUserObj: a.UID, fop.ACLGroupObj: a.GID, fop.ACLUser: e.ID, fop.ACLGroup: e.ID}
		n.Entries = append(n.Entries, netACLEntry{uint32(e.Tag) | flag, id[e.Tag], uint32(e.Perm)})
	}
	n.Count = uint32(len(n.Entries))
	return n
}

// acl undoes netACLOf. The bricks check the result.
func (n *netACL) acl() (acl fop.ACL) {
	for _, e := range n.Entries {
		entry := fop.ACLEntry{Tag: uint16(e.Tag &^ ofDefault), Perm: uint16(e.Perm & 7), ID: 1<<32 - 1}
		if entry.Tag == fop.ACLUser || entry.Tag == fop.ACLGroup {
			entry.ID = e.ID
		}
		acl = append(acl, entry)
	}
	slices.SortFunc(acl, func(a, b fop.ACLEntry) int {
		return cmp.Or(cmp.Compare(a.Tag, b.Tag), cmp.Compare(a.ID, b.ID))
	})
	if len(acl) == 4 && acl[2].Tag == fop.ACLMask && acl[2].Perm == acl[1].Perm {
		return slices.Delete(acl, 2, 3)
	}
	return acl
}

// aclsOf returns the access ACL of an inode, which may be made of its mode, and its default ACL.
func (q *request) aclsOf(ctx context.Context, a *fop.Iatt) (access, inherited fop.ACL, err error) {
	xattrs, err := permit.ACLsOf(ctx, q.volume.graph, a, fop.ACLAccess, fop.ACLDefault)
	parse := func(name string) fop.ACL {
		value, _ := fop.XattrOf(xattrs, name)
		acl, _ := fop.ParseACL(value)
		return acl
	}
	if access = parse(fop.ACLAccess); len(access) == 0 {
		mode := uint16(a.Mode)
		access = fop.ACL{{Tag: fop.ACLUserObj, Perm: mode >> 6 & 7}, {Tag: fop.ACLGroupObj, Perm: mode >> 3 & 7},
			{Tag: fop.ACLOther, Perm: mode & 7}}
	}
	return access, parse(fop.ACLDefault), err
}

func (q *request) getACL(ctx context.Context) ([]any, error) {
	var wanted uint32
	if err := q.Decode(&wanted); err != nil {
		return nil, err
	}
	a, err := q.stat(ctx, q.gfid)
	if err != nil {
		return nil, err
	}
	access, inherited, err := q.aclsOf(ctx, a)
	first, second := netACLOf(access, a, 0), netACLOf(inherited, a, ofDefault)
	if wanted&wantsAccess == 0 { // but perhaps the count
		first.Entries = nil
	}
	if wanted&wantsDefault == 0 {
		second.Entries = nil
	}
	return []any{q.volume.optionalOf(a), wanted, first, second}, err
}

func (q *request) setACL(ctx context.Context) ([]any, error) {
	var wanted uint32
	var access, inherited netACL
	if q.Decode(&wanted, &access, &inherited) != nil {
		return nil, oncrpc.ErrGarbage
	}
	a, err := q.stat(ctx, q.gfid)
	if err != nil {
		return nil, err
	}
	err = q.durably(ctx, a, func() error {
		if wanted&wantsAccess != 0 {
			if err := q.storeACL(ctx, fop.ACLAccess, access.acl()); err != nil {
				return err
			}
		}
		if wanted&wantsDefault != 0 && a.IsDir() {
			return q.storeACL(ctx, fop.ACLDefault, inherited.acl())
		}
		return nil
	})
	return []any{q.optional(ctx, q.gfid)}, err
}

// storeACL removes the xattr if the ACL is empty.
func (q *request) storeACL(ctx context.Context, name string, acl fop.ACL) (err error) {
	if len(acl) > 0 {
		_, err = q.view.Setxattr(ctx, &fop.SetxattrReq{Req: q.header, GFID: q.gfid,
			Xattrs: []fop.Xattr{{Name: name, Value: acl.Bytes()}}})
		return err
	}
	_, err = q.view.Removexattr(ctx, &fop.RemovexattrReq{Req: q.header, GFID: q.gfid, Names: []string{name}})
	if fop.Errno(err) == syscall.ENODATA {
		return nil
	}
	return err
}
