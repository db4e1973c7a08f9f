package fop

import "encoding/binary"

// GenerationXattr holds the Generation of an inode, as 8 big-endian bytes.
const GenerationXattr = "trusted.glusterfs.gofs-gen"

// A Generation tells apart the inodes that a replica set has had under one GFID. Those created by applications and by
// GlusterFS have generation 0, which is not stored. All others get a random one, so generations have no order.
type Generation uint64

// NewGeneration returns a random generation other than 0.
func NewGeneration() Generation {
	random := NewGFID() // the variant bits make it non-zero
	return ParseGeneration(random[8:])
}

// ParseGeneration decodes GenerationXattr. A missing or malformed value is generation 0.
func ParseGeneration(value []byte) Generation {
	if len(value) != 8 {
		return 0
	}
	return Generation(binary.BigEndian.Uint64(value))
}

// GenerationOf returns the generation among an inode's or a request's xattrs.
func GenerationOf(xs []Xattr) Generation {
	value, _ := XattrOf(xs, GenerationXattr)
	return ParseGeneration(value)
}

// Xattr encodes g.
func (g Generation) Xattr() Xattr {
	return Xattr{Name: GenerationXattr, Value: binary.BigEndian.AppendUint64(nil, uint64(g))}
}

// Exclusive reports whether the request must create a new inode, rather than link an existing one with its GFID.
func (q *MknodReq) Exclusive() bool {
	return q.Copy != nil || !q.Existing && GenerationOf(q.Xattrs) != 0
}
