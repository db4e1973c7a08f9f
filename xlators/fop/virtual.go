package fop

import (
	"bytes"
	"strings"
)

// Virtual xattrs that users of GlusterFS and their tools ask a mount for. Their values end with a NUL, as GlusterFS's
// do.
const (
	// PathinfoXattr tells on which bricks an inode is: <POSIX(BRICK):HOST:PATH>, nested as the translators are.
	PathinfoXattr = "trusted.glusterfs.pathinfo"
	pathinfoShort = "glusterfs.pathinfo"
	// NodeXattr tells the UUIDs of the nodes that serve it, with spaces between them.
	NodeXattr = "trusted.glusterfs.node-uuid"
	// PathsXattr tells an inode's paths in the volume, with colons between them.
	PathsXattr = "glusterfs.gfidtopath"
	// RetentionXattr tells whether WORM protects a file, and until when. GlusterFS does not have it.
	RetentionXattr = "glusterfs.retention"
	// RealNamePrefix, followed by a name, asks a directory which of its names equals that one but for the case. Samba
	// asks this, and would have to list the directory otherwise. ENODATA: none.
	RealNamePrefix = "glusterfs.get_real_filename:"
)

// IsVirtual reports whether an xattr is computed rather than stored, so that knowing an inode to have none says nothing
// about it.
func IsVirtual(name string) bool {
	return strings.HasPrefix(name, "glusterfs.") || strings.HasPrefix(name, "trusted.glusterfs.") ||
		strings.HasPrefix(name, "replica.")
}

// IsPathinfo reports whether name is one of PathinfoXattr's names.
func IsPathinfo(name string) bool { return name == PathinfoXattr || name == pathinfoShort }

// IsRealName reports whether name asks for a name without regard to case.
func IsRealName(name string) bool { return strings.HasPrefix(name, RealNamePrefix) }

// VirtualReply answers with a text.
func VirtualReply(name, text string) *GetxattrReply {
	return &GetxattrReply{Xattrs: []Xattr{{Name: name, Value: append([]byte(text), 0)}}}
}

// Text returns the answer to a virtual xattr without the NUL.
func (r *GetxattrReply) Text() string {
	if len(r.Xattrs) == 0 {
		return ""
	}
	return string(bytes.TrimRight(r.Xattrs[0].Value, "\x00"))
}
