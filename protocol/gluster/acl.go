package gluster

import (
	"cmp"
	"fmt"
	"math"
	"math/bits"
	"slices"
	"strconv"
	"strings"

	"github.com/gofs/gofs/xlators/fop"
)

// StoredACL returns the xattr that holds an ACL, given the name under which libgfapi gets and sets it as text. It
// returns "" for any other name.
func StoredACL(name string) string {
	switch name {
	case "glusterfs.posix.acl":
		return fop.ACLAccess
	case "glusterfs.posix.default_acl":
		return fop.ACLDefault
	}
	return ""
}

// aclTags has the letter for each bit of an entry's tag.
const aclTags = "uuggmo"

// ACLText returns the short text form of acl(5), with numeric IDs and a final NUL.
func ACLText(acl fop.ACL) []byte {
	var entries []string
	for _, e := range acl {
		id, perm := "", []byte("---")
		if e.Tag == fop.ACLUser || e.Tag == fop.ACLGroup {
			id = fmt.Sprint(e.ID)
		}
		for i := range perm {
			if e.Perm&(4>>i) != 0 {
				perm[i] = "rwx"[i]
			}
		}
		entries = append(entries, fmt.Sprintf("%c:%s:%s", aclTags[bits.TrailingZeros16(e.Tag)], id, perm))
	}
	return []byte(strings.Join(entries, ",") + "\x00")
}

// ParseACLText is the inverse of ACLText. It sorts the entries as Linux requires, and leaves further checks to Linux.
func ParseACLText(text []byte) (acl fop.ACL, ok bool) {
	for entry := range strings.FieldsFuncSeq(cString(text), func(r rune) bool { return r == ',' || r == '\n' }) {
		parts, tag := strings.Split(entry, ":"), strings.IndexByte(aclTags, entry[0])
		if len(parts) != 3 || tag < 0 || strings.Trim(parts[2], "rwx-") != "" {
			return nil, false
		}
		e := fop.ACLEntry{Tag: 1 << tag, ID: math.MaxUint32}
		if parts[1] != "" {
			id, err := strconv.ParseUint(parts[1], 10, 32)
			if err != nil || e.Tag >= fop.ACLMask {
				return nil, false
			}
			e.Tag, e.ID = e.Tag<<1, uint32(id)
		}
		for i, letter := range "rwx" {
			if strings.ContainsRune(parts[2], letter) {
				e.Perm |= 4 >> i
			}
		}
		acl = append(acl, e)
	}
	slices.SortStableFunc(acl, func(a, b fop.ACLEntry) int {
		return cmp.Or(cmp.Compare(a.Tag, b.Tag), cmp.Compare(a.ID, b.ID))
	})
	return acl, true
}
