package fop

import (
	"bytes"
	"testing"
)

func FuzzParseACL(f *testing.F) {
	f.Add([]byte{2, 0, 0, 0, 2, 0, 7, 0, 1, 0, 0, 0})
	f.Fuzz(func(t *testing.T, v []byte) {
		if acl, ok := ParseACL(v); ok && !bytes.Equal(acl.Bytes(), v) {
			t.Errorf("%x becomes %x", v, acl.Bytes())
		}
	})
}

func TestACLPermits(t *testing.T) {
	e := func(tag, perm uint16, id uint32) ACLEntry { return ACLEntry{Tag: tag, Perm: perm, ID: id} }
	acl := ACL{e(ACLUserObj, 7, 0), e(ACLUser, 0, 10), e(ACLUser, 7, 11), e(ACLGroupObj, 4, 0),
		e(ACLGroup, 0, 20), e(ACLGroup, 6, 21), e(ACLMask, 6, 0), e(ACLOther, 1, 0)}
	for _, c := range []struct {
		user Caller
		want uint16
		ok   bool
	}{
		{Caller{UID: 10}, ToRead, false}, // shut out by name
		{Caller{UID: 10, Groups: []uint32{21}}, ToRead, false},
		{Caller{UID: 11}, ToRead | ToWrite, true},
		{Caller{UID: 11}, ToExecute, false}, // the mask
		{Caller{UID: 12, GID: 5}, ToRead, true},
		{Caller{UID: 12, GID: 5}, ToWrite, false},
		{Caller{UID: 12, GID: 20}, ToExecute, false}, // a member of a group is not one of the others
		{Caller{UID: 12, GID: 20, Groups: []uint32{21}}, ToWrite, true},
		{Caller{UID: 12, GID: 30}, ToExecute, true},
		{Caller{UID: 12, GID: 30}, ToRead, false},
	} {
		if got := acl.Permits(&c.user, 5, c.want); got != c.ok {
			t.Errorf("%+v wants %d: %t", c.user, c.want, got)
		}
	}
}
