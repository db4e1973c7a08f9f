package fuse

import (
	"testing"

	"github.com/gofs/gofs/xlators/fop"
)

func TestACLPermits(t *testing.T) {
	e := func(tag, perm uint16, id uint32) fop.ACLEntry { return fop.ACLEntry{Tag: tag, Perm: perm, ID: id} }
	acl := fop.ACL{e(fop.ACLUserObj, 7, 0), e(fop.ACLUser, 0, 10), e(fop.ACLUser, 7, 11), e(fop.ACLGroupObj, 4, 0),
		e(fop.ACLGroup, 0, 20), e(fop.ACLGroup, 6, 21), e(fop.ACLMask, 6, 0), e(fop.ACLOther, 1, 0)}
	for _, c := range []struct {
		who  identity
		want uint16
		ok   bool
	}{
		{identity{uid: 10}, fop.ToRead, false}, // shut out by name
		{identity{uid: 10, groups: []uint32{21}}, fop.ToRead, false},
		{identity{uid: 11}, fop.ToRead | fop.ToWrite, true},
		{identity{uid: 11}, fop.ToExecute, false}, // the mask
		{identity{uid: 12, gid: 5}, fop.ToRead, true},
		{identity{uid: 12, gid: 5}, fop.ToWrite, false},
		{identity{uid: 12, gid: 20}, fop.ToExecute, false}, // a member of a group is not one of the others
		{identity{uid: 12, gid: 20, groups: []uint32{21}}, fop.ToWrite, true},
		{identity{uid: 12, gid: 30}, fop.ToExecute, true},
		{identity{uid: 12, gid: 30}, fop.ToRead, false},
	} {
		if got := permits(acl, c.who, 5, c.want); got != c.ok {
			t.Errorf("%+v wants %d: %t", c.who, c.want, got)
		}
	}
}
