package fop

import "slices"

// UnlistedXattr is on the copy of an inode that had more xattrs than can be listed, which GlusterFS allowed. The copy
// has only EssentialXattrs, and asking for others gives E2BIG until root accepts the loss by removing this one. It is
// not internal, so it follows the file like any other.
const UnlistedXattr = "trusted.gofs.unlisted-xattrs"

// EssentialXattrs returns the xattrs that such a copy has, if its original did.
func EssentialXattrs() []string {
	return []string{ACLAccess, ACLDefault, "security.capability", StoredLabel, LayoutXattr, LinktoXattr, FragmentXattr,
		ShardXattr, ShardSizeXattr}
}

// MayBeUnlisted reports whether such a copy may have lost an xattr. "" stands for all.
func MayBeUnlisted(name string) bool {
	return name != Label && !slices.Contains(EssentialXattrs(), name)
}
