package posix

import (
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
)

// inheritACL computes, as the kernel would, the permission bits and the access ACL of a new object in a directory with
// the default ACL def. The kernel cannot do it, because objects are made in .glusterfs and only then linked into their
// directory. access is nil if the mode says it all. EIO: def is malformed.
func inheritACL(def []byte, mode uint32) (newMode uint32, access []byte, err error) {
	acl, ok := fop.ParseACL(def)
	if !ok {
		return 0, nil, syscall.EIO
	}
	var user, group, mask, other *fop.ACLEntry
	for i := range acl {
		switch e := &acl[i]; e.Tag {
		case fop.ACLUserObj:
			user = e
		case fop.ACLGroupObj:
			group = e
		case fop.ACLMask:
			mask = e
		case fop.ACLOther:
			other = e
		}
	}
	if user == nil || group == nil || other == nil {
		return 0, nil, syscall.EIO
	}
	if mask != nil {
		group = mask
	}
	restrict := func(e *fop.ACLEntry, bits uint32) uint32 {
		e.Perm &= uint16(bits & 7)
		return uint32(e.Perm)
	}
	newMode = mode &^ 0777
	newMode |= restrict(user, mode>>6) << 6
	newMode |= restrict(group, mode>>3) << 3
	newMode |= restrict(other, mode)
	if acl.Extended() {
		access = acl.Bytes()
	}
	return newMode, access, nil
}
