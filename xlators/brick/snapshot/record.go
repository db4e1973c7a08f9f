package snapshot

import (
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
)

var errDamaged = fmt.Errorf("a snapshot's record on this brick is damaged: %w", syscall.EIO)

// recordFormat is the first number of an encoded inode.
const recordFormat = 1

// A codec writes or reads the fields of a record. Numbers are unsigned varints; strings and lists follow their length.
type codec struct {
	b            []byte
	reading, bad bool
}

func number[N ~uint8 | ~uint32 | ~uint64 | ~int64](c *codec, fields ...*N) {
	for _, n := range fields {
		if !c.reading {
			c.b = binary.AppendUvarint(c.b, uint64(*n))
		} else if v, size := binary.Uvarint(c.b); size > 0 {
			*n, c.b = N(v), c.b[size:]
		} else {
			c.bad = true
		}
	}
}

// length handles the length of a string or list, which cannot exceed the bytes that are left to read.
func (c *codec) length(n int) int {
	v := uint64(n)
	if number(c, &v); c.reading && v > uint64(len(c.b)) {
		c.bad, v = true, 0
	}
	return int(v)
}

func text[T string | []byte](c *codec, s *T) {
	if n := c.length(len(*s)); c.reading {
		*s, c.b = T(c.b[:n:n]), c.b[n:]
	} else {
		c.b = append(c.b, *s...)
	}
}

func list[T any](c *codec, items *[]T, each func(*T)) {
	for i, n := 0, c.length(len(*items)); i < n && !c.bad; i++ {
		if c.reading {
			*items = append(*items, *new(T))
		}
		each(&(*items)[i])
	}
}

// inode defines the order of the fields.
func (c *codec) inode(in *fop.InodeState) {
	format := uint8(recordFormat)
	number(c, &format)
	number(c, &in.Type)
	number(c, &in.Flags)
	number(c, &in.Mode, &in.Nlink, &in.UID, &in.GID, &in.Blksize, &in.Atime.Nsec, &in.Mtime.Nsec, &in.Ctime.Nsec)
	number(c, &in.Rdev, &in.Size, &in.Blocks)
	number(c, &in.Atime.Sec, &in.Mtime.Sec, &in.Ctime.Sec, &in.LogSize)
	text(c, &in.Target)
	list(c, &in.Links, func(l *fop.Link) {
		parent := l.Parent[:]
		text(c, &parent)
		copy(l.Parent[:], parent)
		text(c, &l.Name)
	})
	list(c, &in.Xattrs, func(x *fop.Xattr) {
		text(c, &x.Name)
		text(c, &x.Value)
	})
	c.bad = c.bad || format != recordFormat || !in.Known() || int64(in.Size) < 0 || in.LogSize < 0
}

// encodeInode returns the value of an inode key: the fields and their big-endian CRC-32 (IEEE), in unpadded base64url.
func encodeInode(in *fop.InodeState) string {
	if !in.Known() {
		return absent
	}
	c := codec{b: make([]byte, 0, 256)}
	c.inode(in)
	return base64.RawURLEncoding.EncodeToString(binary.BigEndian.AppendUint32(c.b, crc32.ChecksumIEEE(c.b)))
}

func decodeInode(g fop.GFID, value string) (*fop.InodeState, error) {
	in := noInode(g)
	if value == absent {
		return in, nil
	}
	b, err := base64.RawURLEncoding.DecodeString(value)
	end := len(b) - crc32.Size
	if err != nil || end < 0 || crc32.ChecksumIEEE(b[:end]) != binary.BigEndian.Uint32(b[end:]) {
		return nil, errDamaged
	}
	c := codec{b: b[:end], reading: true}
	if c.inode(in); c.bad || len(c.b) > 0 {
		return nil, errDamaged
	}
	in.Sharding = fop.ShardingOf(in.Xattrs)
	return in, nil
}

func noInode(g fop.GFID) *fop.InodeState { return &fop.InodeState{Iatt: fop.Iatt{GFID: g}} }

func encodeName(g fop.GFID) string {
	if g.IsZero() {
		return absent
	}
	return g.String()
}

func decodeName(value string) (fop.GFID, error) {
	g, err := fop.ParseGFID(value)
	if err != nil && value != absent {
		return g, errDamaged
	}
	return g, nil
}
