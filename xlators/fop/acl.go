package fop

import (
	"encoding/binary"
	"slices"
)

// ACLAccess and ACLDefault are the xattrs that hold POSIX ACLs, acl(5).
const (
	ACLAccess  = "system.posix_acl_access"
	ACLDefault = "system.posix_acl_default"
)

// Applications see a file's SELinux label as the xattr Label, but bricks store it as StoredLabel, like GlusterFS
// (features/selinux). A Label on the disk comes from the brick's own kernel, and is never shown.
const (
	Label       = "security.selinux"
	StoredLabel = "trusted.glusterfs.selinux"
)

// ACL is a POSIX ACL. In an xattr it is a version (2, LE32), and then for each entry its tag and permissions (LE16
// each) and an id (LE32).
type ACL []ACLEntry

// ACLEntry gives permissions, as in mode bits, to the users that its tag names.
type ACLEntry struct {
	Tag, Perm uint16
	ID        uint32 // of the user or group; without meaning for other tags
}

// Tags of ACL entries.
const (
	ACLUserObj  = 0x01 // the owner
	ACLUser     = 0x02
	ACLGroupObj = 0x04 // the file's group
	ACLGroup    = 0x08
	ACLMask     = 0x10 // bounds all entries but ACLUserObj and ACLOther
	ACLOther    = 0x20
)

const (
	aclVersion   = 2
	aclHeader    = 4
	aclEntrySize = 8
)

// ParseACL decodes the value of an xattr, and reports whether it is an ACL.
func ParseACL(v []byte) (ACL, bool) {
	if len(v) < aclHeader || (len(v)-aclHeader)%aclEntrySize != 0 || binary.LittleEndian.Uint32(v) != aclVersion {
		return nil, false
	}
	acl := make(ACL, 0, len(v)/aclEntrySize)
	for v = v[aclHeader:]; len(v) > 0; v = v[aclEntrySize:] {
		e := ACLEntry{binary.LittleEndian.Uint16(v), binary.LittleEndian.Uint16(v[2:]),
			binary.LittleEndian.Uint32(v[4:])}
		switch e.Tag {
		case ACLUserObj, ACLUser, ACLGroupObj, ACLGroup, ACLMask, ACLOther:
			acl = append(acl, e)
		default:
			return nil, false
		}
	}
	return acl, true
}

// Bytes encodes the ACL as the value of an xattr.
func (a ACL) Bytes() []byte {
	v := binary.LittleEndian.AppendUint32(make([]byte, 0, aclHeader+aclEntrySize*len(a)), aclVersion)
	for _, e := range a {
		v = binary.LittleEndian.AppendUint16(v, e.Tag)
		v = binary.LittleEndian.AppendUint16(v, e.Perm)
		v = binary.LittleEndian.AppendUint32(v, e.ID)
	}
	return v
}

// Extended reports whether the ACL has more than mode bits can express.
func (a ACL) Extended() bool {
	for _, e := range a {
		if e.Tag == ACLUser || e.Tag == ACLGroup || e.Tag == ACLMask {
			return true
		}
	}
	return false
}

// What a user wants to do with an inode, as in the permission bits.
const (
	ToExecute = 1 // or to look a name up
	ToWrite   = 2
	ToRead    = 4
)

// InGroup reports whether the caller is in a group.
func (c *Caller) InGroup(group uint32) bool {
	return c.GID == group || slices.Contains(c.Groups, group)
}

// EffectiveACL returns the ACL that decides for an inode with this mode and value of ACLAccess, which may be nil.
func EffectiveACL(value []byte, mode uint32) ACL {
	if acl, ok := ParseACL(value); ok && mode&0o070 != 0 { // Linux does not read an ACL with an empty mask
		return acl
	}
	return ACL{{Tag: ACLGroupObj, Perm: uint16(mode) >> 3 & 7}, {Tag: ACLOther, Perm: uint16(mode) & 7}}
}

// Permits applies the access check of acl(5) to a user who does not own the file. group is the file's group.
func (a ACL) Permits(user *Caller, group uint32, want uint16) bool {
	mask := uint16(7)
	for _, e := range a {
		if e.Tag == ACLMask {
			mask = e.Perm
		}
	}
	member, other := false, false
	for _, e := range a {
		ofGroup := e.Tag == ACLGroupObj && user.InGroup(group) || e.Tag == ACLGroup && user.InGroup(e.ID)
		switch {
		case e.Tag == ACLUser && e.ID == user.UID:
			return e.Perm&mask&want == want
		case ofGroup && e.Perm&mask&want == want:
			return true
		case ofGroup:
			member = true
		case e.Tag == ACLOther:
			other = e.Perm&want == want
		}
	}
	return !member && other
}
