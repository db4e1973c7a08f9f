package fop

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"uuid"
)

// GFID is the identity of an inode in a volume: 16 raw bytes in RFC 4122 textual order. Every brick stores it as the
// xattr trusted.gfid. The client that creates the inode chooses it, so that all replicas agree.
type GFID [16]byte

// RootGFID is the GFID of every volume's root directory.
var RootGFID = GFID{15: 1}

// NewGFID returns a random version 4 UUID.
func NewGFID() GFID { return GFID(uuid.NewV4()) }

// IsZero reports whether g is the null GFID, which names nothing.
func (g GFID) IsZero() bool { return g == GFID{} }

// Compare orders GFIDs by their bytes: it is -1 if g comes before h, 1 if after it, and 0 if they are equal. All
// clients lock several inodes in this order, so that none waits for another one that waits for it.
func (g GFID) Compare(h GFID) int { return bytes.Compare(g[:], h[:]) }

// Ino is the inode number shown to users: the last 8 bytes, big-endian. It is the
// same on every brick and every client.
func (g GFID) Ino() uint64 { return binary.BigEndian.Uint64(g[8:]) }

// Head is the first 8 bytes, big-endian: what the kernel can keep of a GFID to find its inode again. See FindReq.
func (g GFID) Head() uint64 { return binary.BigEndian.Uint64(g[:8]) }

// GFIDOfHead returns the GFID that begins with head and has zeros behind it.
func GFIDOfHead(head uint64) GFID {
	var g GFID
	binary.BigEndian.PutUint64(g[:], head)
	return g
}

// String returns the canonical form: lower case, 8-4-4-4-12.
func (g GFID) String() string {
	var b [36]byte
	g.Canon(&b)
	return string(b[:])
}

// Canon writes the canonical form into b without allocating.
func (g GFID) Canon(b *[36]byte) {
	hex.Encode(b[0:8], g[0:4])
	b[8] = '-'
	hex.Encode(b[9:13], g[4:6])
	b[13] = '-'
	hex.Encode(b[14:18], g[6:8])
	b[18] = '-'
	hex.Encode(b[19:23], g[8:10])
	b[23] = '-'
	hex.Encode(b[24:36], g[10:16])
}

// ParseGFID reads the canonical form.
func ParseGFID(s string) (GFID, error) {
	var g GFID
	if len(s) != 36 || s[8] != '-' || s[13] != '-' || s[18] != '-' || s[23] != '-' {
		return g, fmt.Errorf("%q is not a GFID: want 8-4-4-4-12 hexadecimal digits", s)
	}
	hexOnly := s[0:8] + s[9:13] + s[14:18] + s[19:23] + s[24:36]
	if _, err := hex.Decode(g[:], []byte(hexOnly)); err != nil {
		return GFID{}, fmt.Errorf("%q is not a GFID: want 8-4-4-4-12 hexadecimal digits", s)
	}
	return g, nil
}
