package checksum

import (
	"encoding/binary"
	"math"
	"slices"

	"github.com/gofs/gofs/internal/disk/blocksum"
	"github.com/gofs/gofs/xlators/fop"
)

// Spans in this package count blocks, unless they come from or go to another package.

const (
	blockSize = fop.ChecksumBlock
	// endless is beyond the last block of any file.
	endless = math.MaxInt64/blockSize + 1
	// headBlocks is how many checksums are in the record. Smaller files need no table.
	headBlocks = 64
	// maxIntents bounds the ranges of an intent.
	maxIntents = 8
)

// A record is the value of fop.ChecksumXattr. It is kept short so that a small file's fits into the inode:
//
//	4 bytes   the CRC-32C of the rest, with the era as its initial value
//	uvarints  the format (1), flags (1: hasTable, 2: incomplete), and the file's size in bytes
//	uvarints  the number of ranges in the intent, and the first block and the end of each
//	4 bytes   for each of the first blocks: its checksum
type record struct {
	size       int64 // may be out of date if the intent is endless
	hasTable   bool
	incomplete bool // some data lacks checksums, until the whole file has been scrubbed
	intent     fop.Spans
	head       []uint32
}

func (r *record) encode(era uint32) []byte {
	b := append(make([]byte, 4, 32+4*len(r.head)), 1, 0)
	if r.hasTable {
		b[5] |= 1
	}
	if r.incomplete {
		b[5] |= 2
	}
	b = appendSpans(binary.AppendUvarint(b, uint64(r.size)), &r.intent)
	for _, sum := range r.head {
		b = binary.BigEndian.AppendUint32(b, sum)
	}
	return putCRC(b, era)
}

// decodeRecord reports false if b is damaged or belongs to another era.
func decodeRecord(b []byte, era uint32) (r record, ok bool) {
	d := checkCRC(b, era)
	format, flags := d.number(1), d.number(3)
	r.hasTable, r.incomplete = flags&1 != 0, flags&2 != 0
	r.size, r.intent = d.number(math.MaxInt64), d.spans(maxIntents)
	if !d.ok || format != 1 || len(d.rest)%4 != 0 || len(d.rest) > 4*headBlocks {
		return record{}, false
	}
	for sum := range slices.Chunk(d.rest, 4) {
		r.head = append(r.head, binary.BigEndian.Uint32(sum))
	}
	return r, true
}

// putCRC puts the CRC of the rest of b into its first four bytes.
func putCRC(b []byte, seed uint32) []byte {
	binary.BigEndian.PutUint32(b, blocksum.CRC(seed, b[4:]))
	return b
}

func appendSpans(b []byte, set *fop.Spans) []byte {
	b = binary.AppendUvarint(b, uint64(len(set.All())))
	for _, s := range set.All() {
		b = binary.AppendUvarint(binary.AppendUvarint(b, uint64(s.Off)), uint64(s.End))
	}
	return b
}

// A decoder reads what putCRC has returned. Once ok is false it returns zeros.
type decoder struct {
	rest []byte
	ok   bool
}

func checkCRC(b []byte, seed uint32) decoder {
	if len(b) < 4 {
		return decoder{}
	}
	return decoder{b[4:], binary.BigEndian.Uint32(b) == blocksum.CRC(seed, b[4:])}
}

func (d *decoder) number(most int64) int64 {
	v, n := binary.Uvarint(d.rest)
	if d.ok = d.ok && n > 0 && v <= uint64(most); !d.ok {
		return 0
	}
	d.rest = d.rest[n:]
	return int64(v)
}

func (d *decoder) spans(most int64) (set fop.Spans) {
	for range d.number(most) {
		set.Add(fop.Span{Off: d.number(endless), End: d.number(endless)})
	}
	return set
}

// blocksOf returns the blocks that the bytes from off to end are in.
func blocksOf(off, end int64) fop.Span {
	return fop.Span{Off: off / blockSize, End: blocksum.Count(end)}
}

func one(block int64) fop.Span { return fop.Span{Off: block, End: block + 1} }

func onward(block int64) fop.Span { return fop.Span{Off: block, End: endless} }

// widened rounds a span outwards to multiples of grain, a power of two.
func widened(s fop.Span, grain int64) fop.Span {
	return fop.Span{Off: s.Off &^ (grain - 1), End: (s.End + grain - 1) &^ (grain - 1)}
}

func covers(set *fop.Spans, s fop.Span) bool {
	for part := range set.Within(s) {
		return part == s
	}
	return false
}

// hull returns the smallest span that has all of set within s, or the zero Span.
func hull(set *fop.Spans, s fop.Span) (h fop.Span) {
	for part := range set.Within(s) {
		if h.End == 0 {
			h.Off = part.Off
		}
		h.End = part.End
	}
	return h
}

func without(set *fop.Spans, s fop.Span) (rest fop.Spans) {
	for _, side := range []fop.Span{{End: s.Off}, onward(s.End)} {
		for part := range set.Within(side) {
			rest.Add(part)
		}
	}
	return rest
}

func count(set *fop.Spans) (n int64) {
	for _, s := range set.All() {
		n += s.End - s.Off
	}
	return n
}
