package fop

// An AppendID identifies an append, so that its client can ask for the outcome after a lost reply
// (docs/design/lost-replies.md). It is immutable.
type AppendID struct {
	Client GFID   // a secret, of which bricks store only a hash
	Number uint64 // rises with each of the client's appends to one file; merged appends have that of the last
	Length int64  // bytes by which the file grows
}

// Then returns the identity of id and the next append together, or nil if either is nil.
func (id *AppendID) Then(next *AppendID) *AppendID {
	if id == nil || next == nil {
		return nil
	}
	return &AppendID{next.Client, next.Number, id.Length + next.Length}
}

// The xattrs with a file's receipts, in the format of internal/rules/receipt. A Getxattr that is not Internal returns
// them as they stand at the file's present size, and an empty list rather than ENODATA.
const (
	// ReceiptsXattr is healed with the data. It has the same suffix as ChecksumXattr, for the same reason.
	ReceiptsXattr = "trusted.glusterfs.gofs-appends.stime"
	// ShardReceiptsXattr is for a sharded file. Its size is metadata, and so its receipts are too.
	ShardReceiptsXattr = ShardPrefix + "appends"
)

// IsReceipts reports whether an xattr holds receipts.
func IsReceipts(name string) bool { return name == ReceiptsXattr || name == ShardReceiptsXattr }

// ReceiptsOf returns a list with just the ReceiptsXattr of xs, or nil.
func ReceiptsOf(xs []Xattr) []Xattr {
	if value, ok := XattrOf(xs, ReceiptsXattr); ok {
		return []Xattr{{ReceiptsXattr, value}}
	}
	return nil
}
