package snapshot

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"math"
	"os"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/internal/disk/blocksum"
	"github.com/gofs/gofs/xlators/fop"
)

// If the Disk keeps checksums, they follow the data into a layer, and from there into a clone or a restored brick. They
// are copied and not computed again, so a corrupt block stays recognizable wherever it goes (TestRotFollowsTheData).
//
// A saved file carries its own checksums, so that moving or linking it cannot separate the two. They are not synced: a
// crash can only leave some of them unknown.

const (
	// sumsXattr consists of these big-endian fields:
	//
	//	8 bytes   the length of the data
	//	8 bytes   the offset of a blocksum table that follows the data in the same file, or 0
	//	4 bytes   without a table, for each block: its checksum
	//	4 bytes   the CRC-32C of all that
	sumsXattr = "trusted.gofs.saved-checksums"
	// inlineBlocks is the size up to which a file needs no table.
	inlineBlocks = 64
	// MostChecksums bounds the blocks in one call of Checksums.
	MostChecksums = 1024 * blocksum.PerPage
)

// savedSums are the checksums of an open file in a layer.
type savedSums struct {
	f             *os.File
	length, table int64
	inline        []uint32
}

// sumsOf returns nil if the file has no checksums, or if their description is damaged.
func sumsOf(f *os.File) *savedSums {
	var buf [20 + 4*inlineBlocks]byte
	n, err := unix.Fgetxattr(int(f.Fd()), sumsXattr, buf[:])
	if err != nil {
		return nil
	}
	return decodeSums(f, buf[:n])
}

func decodeSums(f *os.File, b []byte) *savedSums {
	end := len(b) - 4
	if end < 16 || end%4 != 0 || binary.BigEndian.Uint32(b[end:]) != blocksum.CRC(0, b[:end]) {
		return nil
	}
	v := &savedSums{f: f, length: int64(binary.BigEndian.Uint64(b)), table: int64(binary.BigEndian.Uint64(b[8:]))}
	for sum := range slices.Chunk(b[16:end], 4) {
		v.inline = append(v.inline, binary.BigEndian.Uint32(sum))
	}
	if v.length < 0 || v.table < 0 {
		return nil
	}
	return v
}

func (v *savedSums) describe() error {
	b := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, uint64(v.length)), uint64(v.table))
	for _, sum := range v.inline {
		b = binary.BigEndian.AppendUint32(b, sum)
	}
	return unix.Fsetxattr(int(v.f.Fd()), sumsXattr, binary.BigEndian.AppendUint32(b, blocksum.CRC(0, b)), 0)
}

// ReadAt and WriteAt access the table.
func (v *savedSums) ReadAt(b []byte, off int64) (int, error)  { return v.f.ReadAt(b, v.table+off) }
func (v *savedSums) WriteAt(b []byte, off int64) (int, error) { return v.f.WriteAt(b, v.table+off) }

func (v *savedSums) inlineFrom(block int64) []uint32 {
	return v.inline[min(block, int64(len(v.inline))):]
}

func (v *savedSums) get(blocks fop.Span) (sums []uint32, err error) {
	sums = make([]uint32, blocks.End-blocks.Off)
	if copy(sums, v.inlineFrom(blocks.Off)); v.table != 0 {
		_, err = blocksum.Read(v, blocks.Off, sums)
	}
	return sums, err
}

func (v *savedSums) set(block int64, sums []uint32) error {
	if v.table != 0 {
		return blocksum.Write(v, block, sums)
	}
	copy(v.inlineFrom(block), sums)
	return v.describe()
}

// around reads the whole blocks that contain n > 0 bytes at off, without verifying them.
func (v *savedSums) around(off int64, n int) (blocks fop.Span, data []byte, err error) {
	if off+int64(n) > v.length {
		return blocks, nil, io.EOF
	}
	blocks = fop.Span{Off: off / blockSize, End: blocksum.Count(off + int64(n))}
	data = make([]byte, min(blocks.End*blockSize, v.length)-blocks.Off*blockSize)
	_, err = v.f.ReadAt(data, blocks.Off*blockSize)
	return blocks, data, err
}

// read fills b, which is not empty, or returns fop.ErrRotten.
func (v *savedSums) read(b []byte, off int64) (int, error) {
	blocks, data, err := v.around(off, len(b))
	if err != nil {
		return 0, err
	}
	sums, err := v.get(blocks)
	for k, sum := range sums {
		if sum != blocksum.Unknown && sum != blocksum.Of(blocksum.Block(data, k)) {
			return 0, fop.ErrRotten
		}
	}
	return copy(b, data[off%blockSize:]), err
}

// lostIn returns where a hole from off to end has the first block that should have data, or else end.
func (v *savedSums) lostIn(off, end int64) (int64, error) {
	zeros := blocksum.Of(nil)
	hasData := func(sum uint32) bool { return sum != blocksum.Unknown && sum != zeros }
	for block, last := off/blockSize, blocksum.Count(min(end, v.length)); block < last; {
		page := block / blocksum.PerPage
		sums, err := v.get(fop.Span{Off: block, End: min((page+1)*blocksum.PerPage, last)})
		if k := slices.IndexFunc(sums, hasData); err != nil || k >= 0 {
			return max((block+int64(k))*blockSize, off), err
		}
		next, err := v.f.Seek(v.table+(page+1)*blocksum.PageSize, unix.SEEK_DATA)
		if v.table == 0 || errors.Is(err, syscall.ENXIO) {
			break
		} else if err != nil {
			return off, err
		}
		block = (next - v.table) / blocksum.PageSize * blocksum.PerPage
	}
	return end, nil
}

// recompute updates the checksums after n > 0 bytes have been written at off.
func (v *savedSums) recompute(off int64, n int) error {
	blocks, data, err := v.around(off, n)
	if err != nil {
		return err
	}
	var sums []uint32
	for block := range slices.Chunk(data, blockSize) {
		sums = append(sums, blocksum.Of(block))
	}
	return v.set(blocks.Off, sums)
}

// truncatedTo returns the checksums that some blocks would have if the file ended at length.
func (v *savedSums) truncatedTo(length int64, blocks fop.Span) ([]uint32, error) {
	sums, err := v.get(blocks)
	last := &sums[len(sums)-1]
	if err == nil && length < min(v.length, blocks.End*blockSize) && *last != blocksum.Unknown {
		tail := make([]byte, length%blockSize)
		_, err = v.read(tail, length-length%blockSize)
		if *last = blocksum.Of(tail); err == fop.ErrRotten {
			*last, err = blocksum.Corrupt, nil
		}
	}
	return sums, err
}

// A sumsFunc returns the checksums of at most MostChecksums blocks, or nil if the file has none.
type sumsFunc func(blocks fop.Span) ([]uint32, error)

// copySums passes on the checksums for the first length bytes of f. It skips large holes.
func copySums(f *os.File, length int64, get sumsFunc, set func(block int64, sums []uint32) error) error {
	for block, end := int64(0), blocksum.Count(length); block < end; {
		blocks := fop.Span{Off: block, End: min(block+MostChecksums, end)}
		sums, err := get(blocks)
		if err == nil && sums != nil {
			err = set(block, sums)
		}
		if err != nil || sums == nil || blocks.End == end {
			return err
		}
		next, err := unix.Seek(int(f.Fd()), blocks.End*blockSize, unix.SEEK_DATA)
		if err == unix.ENXIO {
			break
		}
		block = max(blocks.End, next/blockSize)
	}
	return nil
}

// attachSums gives checksums to a file that is about to enter a layer, whose data is its first length bytes. get has
// them for the first known bytes.
func attachSums(f *os.File, length, known int64, get sumsFunc) error {
	size, err := f.Seek(0, io.SeekEnd)
	if err != nil || size > math.MaxInt64/2 {
		return cmp.Or(err, error(syscall.EFBIG))
	}
	v := &savedSums{f: f, length: min(length, size)}
	if n := blocksum.Count(v.length); n <= inlineBlocks {
		v.inline = make([]uint32, n)
	} else {
		v.table = blocksum.Count(size) * blockSize
	}
	if v.table != 0 || known == 0 { // otherwise set does it
		if err := v.describe(); err != nil {
			return err
		}
	}
	return copySums(f, min(known, v.length), get, v.set)
}

// saveSums gives f, which has the first length bytes of a live file, that file's checksums. A change does not fail for
// lack of them, least of all one that a client has already acknowledged. The inode's lock is held.
func (s *Store) saveSums(f *os.File, g fop.GFID, length int64) {
	err := attachSums(f, length, length, func(blocks fop.Span) ([]uint32, error) {
		if n := blocks.End - blocks.Off; n > inlineBlocks {
			if err := s.disk.CheckSpace(own().Caller, fop.Space{Bytes: 4 * n}); err != nil {
				return nil, err
			}
		}
		return s.disk.Checksums(g, length, blocks)
	})
	if err != nil {
		s.log.Warn("the old version of a file is saved for a snapshot without its checksums", "gfid", g, "error", err)
	}
}

// Checksums returns those of at most MostChecksums blocks of a file in a snapshot, as if it ended after length bytes.
// It returns nil if the file has none.
func (s *Store) Checksums(_ context.Context, id fop.SnapshotID, g fop.GFID, length int64, blocks fop.Span) ([]uint32,
	error) {
	n := blocks.End - blocks.Off
	if blocks.Off < 0 || n < 1 || n > MostChecksums || blocks.End > blocksum.Count(length) {
		return nil, syscall.EINVAL
	}
	return withStream(s, id, g, fop.DataStream, func(f *os.File) ([]uint32, error) {
		if f.Name() == s.livePath(g, fop.DataStream) {
			return s.disk.Checksums(g, length, blocks)
		} else if sums := sumsOf(f); sums != nil {
			return sums.truncatedTo(length, blocks)
		}
		return nil, nil
	})
}

// readSaved reads from a file in a layer, and verifies the data if it has checksums.
func (s *Store) readSaved(f *os.File, id fop.SnapshotID, g fop.GFID, b []byte, off int64) (int, error) {
	sums := sumsOf(f)
	if sums == nil || len(b) == 0 {
		return f.ReadAt(b, off)
	}
	n, err := sums.read(b, off)
	if err == fop.ErrRotten {
		s.noteCorrupt(f, OldVersion{id, g}, sums.corrupt(off, int64(len(b))))
	}
	return n, err
}

// Rotten returns the paths, as of their snapshots, of some of the old versions that Corrupt lists.
func (s *Store) Rotten(ctx context.Context) (paths []string) {
	const most = 32
	for of := range s.Corrupt() {
		if len(paths) == most {
			break
		}
		paths = append(paths, s.pathIn(ctx, of.ID, of.GFID))
	}
	slices.Sort(paths)
	return slices.Compact(paths)
}
