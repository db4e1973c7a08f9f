package fop

// The trash (docs/manual/trash.md) is made of ordinary directories and files. Those that gofs has created for it can be
// told by their GFIDs, so that no layer has to ask where an inode is.

// TrashName is the name of a trash can.
const TrashName = ".trashcan"

// DeleterXattr says of a file in the trash who has deleted it.
const DeleterXattr = "trusted.glusterfs.gofs-deleter"

// These virtual xattrs of directories let users list and restore their own deleted files (client/volume/own_trash.go).
const (
	TrashListPrefix   = "glusterfs.gofs.trash:"
	TrashRestoreXattr = "glusterfs.gofs.restore"
)

// TrashCan is the can in the volume's root. GlusterFS gives it the same GFID.
var TrashCan = GFID{15: 5}

const (
	// trashVersion is in the place of a UUID's version, which is 4 in other GFIDs.
	trashVersion = 0xd0
	// canPrefix begins the GFIDs of the other cans, which belong to clients that may not use TrashCan.
	canPrefix = "tcan"
)

// NewTrashGFID returns a random GFID for a directory or a note in a can.
func NewTrashGFID() GFID {
	g := NewGFID()
	g[6] = g[6]&0x0f | trashVersion
	return g
}

// NewCanGFID returns a random GFID for a can other than TrashCan.
func NewCanGFID() GFID {
	g := NewTrashGFID()
	copy(g[:], canPrefix)
	return g
}

// OutsideTrash returns an ordinary GFID that corresponds to one from NewTrashGFID.
func (g GFID) OutsideTrash() GFID {
	g[6] = g[6]&0x0f | 0x40
	return g
}

// IsTrash reports whether g is a can, or a directory or note that gofs has made in one. Deleted files keep their GFIDs.
func (g GFID) IsTrash() bool { return g[6]&0xf0 == trashVersion || g == TrashCan }

// IsCan reports whether g is a trash can.
func (g GFID) IsCan() bool {
	return g == TrashCan || g.IsTrash() && string(g[:len(canPrefix)]) == canPrefix
}

// FindCans returns the request whose reply includes all cans other than TrashCan.
func FindCans(h Req) *FindReq { return &FindReq{Req: h, Head: NewCanGFID().Head(), Short: true} }
