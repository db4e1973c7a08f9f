package fragment

import (
	"encoding/binary"
	"hash/crc32"
	"io"
	"slices"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
)

// A record is one change in a redo log. On disk it consists of big-endian numbers of 64 bits, followed by data:
//
//	the CRC-32C of the rest of the record, and its total length
//	the previous version's number and size, and the next one's
//	the number of extents, and for each its kind, offset, end, and the CRC-32C of data that was written in place
//	the data of the logged extents
type record struct {
	prev, next fop.Version
	extents    []extent
	start, end int64 // its place in the log
	// top is where the fragment's data ends in this version and all earlier ones. Later versions write in place from
	// there on, so for this one everything beyond it reads as zeros.
	top int64
}

// An extent is a range of the fragment that a change has replaced.
type extent struct {
	fop.Span
	kind kind
	sum  uint32 // inPlace: the checksum
	at   int64  // logged: where the data is in the log
	// chunks has the checksum of each chunk of logged data, so that reading a part needs no more of the record. It is
	// only in memory.
	chunks []uint32
}

type kind uint8

const (
	logged  kind = iota + 1 // the data is in the log
	inPlace                 // it is in the fragment already
	hole                    // zeros without disk space
	zeroed                  // zeros that keep their disk space
)

const (
	headerSize = 7 * 8
	extentSize = 4 * 8
	maxRecord  = 16 << 20
)

func checksum(b []byte) uint32 { return crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli)) }

// place computes the positions of a record that begins at start, and its top from that of the previous version.
func (r *record) place(start, top int64) {
	r.start, r.end, r.top = start, start+headerSize+extentSize*int64(len(r.extents)), top
	for k := range r.extents {
		switch e := &r.extents[k]; e.kind {
		case logged:
			e.at, r.end = r.end, r.end+e.End-e.Off
		case inPlace:
			r.top = max(r.top, e.End)
		}
	}
}

// encode fills b with a record that has been placed, and the data of its logged extents.
func (r *record) encode(b, data []byte) {
	rest := b
	put := func(numbers ...int64) {
		for _, n := range numbers {
			binary.BigEndian.PutUint64(rest, uint64(n))
			rest = rest[8:]
		}
	}
	put(0, r.end-r.start, int64(r.prev.Number), r.prev.Size, int64(r.next.Number), r.next.Size, int64(len(r.extents)))
	for _, e := range r.extents {
		put(int64(e.kind), e.Off, e.End, int64(e.sum))
	}
	copy(rest, data)
	r.sumChunks(b)
	binary.BigEndian.PutUint64(b, uint64(checksum(b[8:])))
}

// decode parses a record for a file of at most maxSize bytes. It returns nil if b is not a complete and valid one.
func decode(b []byte, maxSize int64) *record {
	if len(b) < headerSize || binary.BigEndian.Uint64(b) != uint64(checksum(b[8:])) {
		return nil
	}
	rest, valid := b[16:], true
	next := func(most int64) int64 {
		n := binary.BigEndian.Uint64(rest)
		rest, valid = rest[8:], valid && n <= uint64(most)
		return int64(min(n, uint64(most)))
	}
	version := func() fop.Version { return fop.Version{Number: uint64(next(fop.Rebuilding - 1)), Size: next(maxSize)} }
	r := &record{prev: version(), next: version()}
	for range next(int64(len(b)-headerSize) / extentSize) {
		e := extent{kind: kind(next(int64(zeroed)))}
		e.Off, e.End, e.sum = next(maxSize), next(maxSize), uint32(next(1<<32-1))
		valid = valid && e.kind != 0 && e.Off < e.End && (e.kind >= hole || e.End-e.Off <= maxRecord)
		r.extents = append(r.extents, e)
	}
	if r.place(0, 0); !valid || r.end != int64(len(b)) {
		return nil
	}
	r.sumChunks(b)
	return r
}

// sumChunks fills in the chunks of the extents from the bytes of the record, which has been placed.
func (r *record) sumChunks(b []byte) {
	for k := range r.extents {
		if e := &r.extents[k]; e.kind == logged {
			e.chunks = make([]uint32, (e.End-e.Off)/fop.ChunkSize)
			for n := range e.chunks {
				e.chunks[n] = checksum(b[e.at-r.start:][n*fop.ChunkSize:][:fop.ChunkSize])
			}
		}
	}
}

// intact verifies the whole chunks in logged data that was read for an offset of the fragment.
func (e *extent) intact(data []byte, off int64) bool {
	off -= e.Off
	for n := (off + fop.ChunkSize - 1) / fop.ChunkSize; (n+1)*fop.ChunkSize <= off+int64(len(data)); n++ {
		if checksum(data[n*fop.ChunkSize-off:][:fop.ChunkSize]) != e.chunks[n] {
			return false
		}
	}
	return true
}

// readRecord reads the record at off into buf, which it grows as needed. It returns nil at the end of the valid log.
func (in *inode) readRecord(off int64, buf *[]byte) (*record, error) {
	var head [16]byte
	err := in.x.logs.ReadAt(in.gfid, head[:], off)
	if n := binary.BigEndian.Uint64(head[8:]); err == nil && n <= maxRecord {
		*buf = slices.Grow((*buf)[:0], int(n))[:n]
		if err = in.x.logs.ReadAt(in.gfid, *buf, off); err == nil {
			return decode(*buf, in.x.MaxSize()), nil
		}
	}
	if err != nil && err != io.EOF {
		return nil, syscall.EIO
	}
	return nil, nil
}
