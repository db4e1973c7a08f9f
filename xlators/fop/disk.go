package fop

import (
	"path/filepath"
	"strings"
)

// The names on a brick's disk that several packages use. docs/design/disk-format.md has the layouts of their values.
// TestDiskNames (tests/arch) keeps other packages from spelling them again.
const (
	// HiddenDir is in a brick's root, and has its handles and its index.
	HiddenDir = ".glusterfs"

	// GFIDXattr is an inode's GFID, 16 bytes.
	GFIDXattr = "trusted.gfid"
	// PathXattrPrefix begins an xattr for each name of a file. The value is its directory's GFID, and the name.
	PathXattrPrefix = "trusted.gfid2path."
	// TimesXattr has an inode's times, as the clients' clocks gave them.
	TimesXattr = "trusted.glusterfs.mdata"
	// VolumeIDXattr is on a brick's root: the ID of its volume, 16 bytes.
	VolumeIDXattr = "trusted.glusterfs.volume-id"

	// MarkPrefix begins each mark of replication: three counters of 32 bits, for data, metadata and names.
	MarkPrefix = "trusted.afr."
	// DirtyXattr is the mark that replication stores with a lock: a change may be under way on this copy.
	DirtyXattr = MarkPrefix + "dirty"

	// LayoutXattr is a directory's hash range on one subvolume: 16 bytes, of which the last 8 are zero if it has none.
	// The names of distribution's other xattrs begin with it.
	LayoutXattr = "trusted.glusterfs.dht"
	// LinktoXattr is on a linkto file, and names the subvolume with the data. Bricks know such a file by it,
	// and by its mode.
	LinktoXattr = LayoutXattr + ".linkto"
	// SoleXattr is gofs's mark on a directory that was created with a single copy. Its one byte is 1 while no other
	// subvolume may have a copy, and 0 from then on.
	SoleXattr = LayoutXattr + ".gofs-sole"
	// HiddenPrefix begins the names that gofs's distribution keeps on bricks, and that programs do not see.
	HiddenPrefix = ".gofs-dht-"
	// HealerPrefix starts the temporary names of the healer.
	HealerPrefix = ".gofs-heal-"
	// MissingNames ends a listing that lacks the entries of an offline set.
	MissingNames = ".gofs-names-are-missing"
)

// SoleMark encodes SoleXattr.
func SoleMark(sole bool) Xattr {
	x := Xattr{Name: SoleXattr, Value: []byte{0}}
	if sole {
		x.Value[0] = 1
	}
	return x
}

// ReadSoleMark finds SoleXattr among xs. A malformed one counts as 0.
func ReadSoleMark(xs []Xattr) (sole, present bool) {
	v, present := XattrOf(xs, SoleXattr)
	return SaysSole(v), present
}

// SaysSole decodes the value of SoleXattr.
func SaysSole(v []byte) bool { return len(v) == 1 && v[0] == 1 }

// HandlePath returns the path of g's handle in the brick whose root is the directory brick.
func HandlePath(brick string, g GFID) string {
	s := g.String()
	return filepath.Join(brick, HiddenDir, s[:2], s[2:4], s)
}

// UploadMark is in the names under which the S3 server keeps unfinished uploads, such as ".NAME.gofs-s3-ID".
const UploadMark = ".gofs-s3-"

// LockedMark begins the name under which the S3 server creates a copy of an object that WORM is to protect.
const LockedMark = UploadMark + "locked-"

// IsUpload reports whether a name has the UploadMark.
func IsUpload(name string) bool {
	return strings.HasPrefix(name, ".") && strings.Contains(name, UploadMark)
}

// IsReserved reports whether applications may not create a name. That holds for every kind of volume, since any of them
// may get more bricks, or be geo-replicated to another kind.
func IsReserved(name string) bool {
	return strings.HasPrefix(name, HiddenPrefix) || strings.HasPrefix(name, HealerPrefix) || name == MissingNames
}
