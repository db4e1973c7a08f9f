package gluster

import "github.com/gofs/gofs/xlators/fop"

// callbacks is the program that a server calls on a client, which does not reply.
const callbacks Program = 52743234<<32 | 1

// callback encodes a call without credentials.
func callback(procedure int, fields ...any) Record {
	return newRecord([]any{1, 0, 2, uint64(callbacks), procedure, [4]uint32{}, fields}, nil)
}

// Invalidation tells a client that an inode's attributes, xattrs and contents may have changed.
func Invalidation(g fop.GFID) Record {
	const procedure, event, everything, seconds, oldAttrSize = 5, 1, 0x45f, 60, 100
	return callback(procedure, g.String(), event, everything, seconds, [3 * oldAttrSize]byte{}, "")
}

// FetchSpec tells a client to ask for its volfile again.
func FetchSpec() Record { return callback(1) }
