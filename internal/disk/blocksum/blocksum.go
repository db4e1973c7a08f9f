// Package blocksum computes the checksums of a file's blocks, and stores them in a table. Bricks maintain the tables,
// and mounts that read a local brick's page cache verify against them.
//
// A table is a sparse file of 512-byte pages. Page n has the checksums of blocks 127n to 127n+126, followed by the
// CRC-32C of these with n as its initial value, all big-endian. A page is one sector, so a crash does not tear it. A
// page that is missing or fails its own CRC counts as Unknown, so damage to a table never condemns good data.
package blocksum

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"slices"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
)

const (
	// Size is the number of bytes that one checksum covers.
	Size = fop.ChecksumBlock
	// PageSize is the size of a table's pages in bytes, and PerPage the number of checksums in each.
	PageSize = 512
	PerPage  = PageSize/4 - 1
	// Unknown stands for a block that has no checksum, such as a hole.
	Unknown = 0
	// Corrupt stands in for the checksum of a block that is known to be bad, which will almost certainly not match it.
	Corrupt = 0xbadb10c5
)

var zeros [Size]byte // never modified

// CRC continues a CRC-32C.
func CRC(crc uint32, b []byte) uint32 { return crc32.Update(crc, crc32.MakeTable(crc32.Castagnoli), b) }

// Of returns the checksum of a block, which is never Unknown. A short block is padded with zeros, so that extending a
// file changes no checksum.
func Of(block []byte) uint32 {
	sum := CRC(0, block)
	if len(block) < Size {
		sum = CRC(sum, zeros[len(block):])
	}
	return max(sum, 1)
}

// Block returns block k of data, which is short or empty where data ends.
func Block(data []byte, k int) []byte { return data[min(k*Size, len(data)):min((k+1)*Size, len(data))] }

// Count returns how many blocks it takes to hold n bytes.
func Count(n int64) int64 { return n/Size + min(n%Size, 1) }

// pages are consecutive pages of a table.
type pages struct {
	first   int64
	bytes   []byte
	damaged bool // some were unreadable or invalid, and have been cleared
}

// load reads the pages for n > 0 blocks.
func load(table io.ReaderAt, block int64, n int) (pages, error) {
	p := pages{first: block / PerPage}
	p.bytes = make([]byte, ((block+int64(n)-1)/PerPage-p.first+1)*PageSize)
	_, err := table.ReadAt(p.bytes, p.first*PageSize)
	if p.damaged = errors.Is(err, syscall.EIO); err != nil && err != io.EOF && !p.damaged {
		return p, err
	}
	p.each(func(page []byte, crc uint32) {
		if crc != binary.BigEndian.Uint32(page[4*PerPage:]) && !slices.Equal(page, zeros[:PageSize]) {
			clear(page)
			p.damaged = true
		}
	})
	return p, nil
}

// each calls do with every page and the CRC that it should have.
func (p *pages) each(do func(page []byte, crc uint32)) {
	for k := range len(p.bytes) / PageSize {
		page := p.bytes[k*PageSize:][:PageSize]
		do(page, CRC(uint32(p.first)+uint32(k), page[:4*PerPage]))
	}
}

func (p *pages) entry(block int64) []byte {
	return p.bytes[(block/PerPage-p.first)*PageSize+block%PerPage*4:]
}

// Read fills sums, which must not be empty, with the checksums from a block on. It reports whether any were Unknown
// because the table is damaged.
func Read(table io.ReaderAt, block int64, sums []uint32) (damaged bool, err error) {
	p, err := load(table, block, len(sums))
	for k := range sums {
		sums[k] = binary.BigEndian.Uint32(p.entry(block + int64(k)))
	}
	return p.damaged, err
}

// Write stores sums from a block on. It must not run concurrently with other accesses to the table.
func Write(table interface {
	io.ReaderAt
	io.WriterAt
}, block int64, sums []uint32) error {
	if len(sums) == 0 {
		return nil
	}
	p, err := load(table, block, len(sums))
	if err != nil {
		return err
	}
	for k, sum := range sums {
		binary.BigEndian.PutUint32(p.entry(block+int64(k)), sum)
	}
	p.each(func(page []byte, crc uint32) { binary.BigEndian.PutUint32(page[4*PerPage:], crc) })
	_, err = table.WriteAt(p.bytes, p.first*PageSize)
	return err
}

// Proves reports whether the table has a matching checksum for all of data, which was read at the byte offset off.
func Proves(table io.ReaderAt, off int64, data []byte) bool {
	if off%Size != 0 || len(data) == 0 {
		return false
	}
	sums := make([]uint32, Count(int64(len(data))))
	_, err := Read(table, off/Size, sums)
	return err == nil && Match(sums, data)
}

// Match reports whether sums are those of the first blocks of data.
func Match(sums []uint32, data []byte) bool {
	for k, sum := range sums {
		if sum != Of(Block(data, k)) {
			return false
		}
	}
	return true
}
