package checksum

import (
	"errors"
	"math"
	"os"
	"slices"
	"sync/atomic"
	"syscall"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/internal/disk/blocksum"
	"github.com/gofs/gofs/xlators/fop"
)

// A ReadFunc reads until buf is full or the file ends.
type ReadFunc func(buf []byte, off int64) (int, error)

// errLength says that a read has found the end of the file in an unexpected place.
var errLength = errors.New("unexpected length")

// Read is read with verification. It returns fop.ErrRotten if the range includes part of a corrupt block.
func (f *File) Read(buf []byte, off int64, read ReadFunc) (int, error) {
	if len(buf) == 0 || off > math.MaxInt64-blockSize-int64(len(buf)) {
		return read(buf, off)
	}
	s := blocksOf(off, off+int64(len(buf)))
	length := int(s.End-s.Off) * blockSize
	if length == len(buf) {
		return f.readBlocks(buf, s, read)
	}
	whole := f.store.buffers.Get(length)
	defer whole.Free()
	n, err := f.readBlocks(whole.B, s, read)
	return copy(buf, whole.B[min(int(off%blockSize), n):n]), err
}

func (f *File) readBlocks(buf []byte, s fop.Span, read ReadFunc) (int, error) {
	attempt := func(l *rangeLock, size int64, err error) (int, error) {
		if err != nil {
			return 0, err
		}
		defer f.unlock(l)
		n, err := read(buf, s.Off*blockSize)
		if err != nil {
			return 0, err
		}
		if int64(n) != min(max(size-s.Off*blockSize, 0), int64(len(buf))) {
			return 0, errLength
		}
		// The block after the data is on the damage list if the file has been truncated.
		_, bad, err := f.verify(fop.Span{Off: s.Off, End: min(s.End, s.Off+int64(n)/blockSize+1)}, buf[:n])
		if len(bad) > 0 {
			_ = f.condemn(false, bad...) // the list is saved before the next change at the latest
			return 0, fop.ErrRotten
		}
		return n, err
	}
	n, err := attempt(f.lock(s, false))
	if err == errLength { // either a write further on has extended the file, or it is damaged
		n, err = attempt(f.lockAll())
	}
	if fop.Errno(err) == syscall.EIO { // a scrub finds the bad sectors
		f.mu.Lock()
		defer f.mu.Unlock()
		f.wantCheck()
	}
	return n, err
}

// verify returns the checksums of some locked blocks, and which of them are corrupt if they contain data.
func (f *File) verify(s fop.Span, data []byte) (sums []uint32, bad []fop.Span, err error) {
	f.mu.Lock()
	sums, err = f.get(s)
	f.mu.Unlock()
	if err != nil {
		return nil, nil, err
	}
	d := f.store.damage.of(f.inode.GFID())
	for k, sum := range sums {
		block := one(s.Off + int64(k))
		if sum != blocksum.Unknown && sum != blocksum.Of(blocksum.Block(data, k)) ||
			d != nil && (sum == blocksum.Unknown || d.wrongLength) && covers(&d.blocks, block) {
			bad = append(bad, block)
		}
	}
	return sums, bad, nil
}

// Scrub reads the file from the disk, starting at a byte offset. It lists the corrupt blocks, and gives the blocks
// without a checksum one. After each piece it calls step, without any lock, with the offset reached and the number of
// bytes read; an error from that ends the scrub. buf must be aligned for O_DIRECT.
func (f *File) Scrub(off int64, buf []byte, step func(off int64, n int) error) (rotten bool, _ error) {
	f.setReported(true) // or loading it could ask for another scrub
	l, size, err := f.lockAll()
	if f.setReported(false); err != nil {
		return false, err
	}
	f.unlock(l)
	rotten = f.store.damage.of(f.inode.GFID()) != nil
	if size == 0 {
		return rotten, nil
	}
	// The page cache would hide what is on the disk, and a scrub should not displace what applications use.
	disk, err := f.inode.Open(syscall.O_DIRECT)
	if errors.Is(err, syscall.EINVAL) {
		disk, err = f.inode.Open(0)
	}
	if err != nil {
		return rotten, err
	}
	defer disk.Close()
	end := min(blocksum.Count(size), endless-1)
	for block := f.pastHoles(disk, off/blockSize); block < end; {
		s := fop.Span{Off: block, End: min(block+int64(len(buf))/blockSize, end)}
		n, bad, err := f.scrubTogether(disk, s, buf)
		if rotten = rotten || bad; err == nil {
			err = step(s.End*blockSize, n)
		}
		if err != nil {
			return rotten, err
		}
		block = f.pastHoles(disk, s.End)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.reported = false; f.incomplete && off == 0 {
		f.incomplete = false
		f.store.enqueue(f)
	}
	return rotten, nil
}

// pastHoles returns the next block that may have data or a checksum.
func (f *File) pastHoles(disk *os.File, block int64) int64 {
	if block < headBlocks {
		return block
	}
	data := nextData(disk, block, blockSize, 1)
	if data == block {
		return block
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	defer f.closeIfIdle()
	return min(data, f.nextSum(block))
}

// nextSum returns the next block for which the table may have a checksum. f.mu is held.
func (f *File) nextSum(block int64) int64 {
	if f.openTable() != nil || !f.hasTable {
		return endless
	}
	return nextData(f.table, block, blocksum.PageSize, blocksum.PerPage)
}

// nextData skips the holes of a file in which each unit of bytes stands for so many blocks.
func nextData(in *os.File, block, unit, blocks int64) int64 {
	off, err := in.Seek(block/blocks*unit, unix.SEEK_DATA)
	if errors.Is(err, syscall.ENXIO) {
		return endless
	}
	return max(block, off/unit*blocks)
}

// scrubRead is the size of a scrub's reads, in blocks.
const scrubRead = 2 << 20 / blockSize

// scrubTogether is scrubBlocks with several reads in flight, so that the disk is not idle while data is verified.
func (f *File) scrubTogether(disk *os.File, s fop.Span, buf []byte) (int, bool, error) {
	if s.End-s.Off <= scrubRead {
		return f.scrubBlocks(disk, s, buf)
	}
	var reads errgroup.Group
	var total atomic.Int64
	var rotten atomic.Bool
	for block := s.Off; block < s.End; block += scrubRead {
		reads.Go(func() error {
			part := fop.Span{Off: block, End: min(block+scrubRead, s.End)}
			n, bad, err := f.scrubBlocks(disk, part, buf[(block-s.Off)*blockSize:])
			total.Add(int64(n))
			rotten.CompareAndSwap(false, bad)
			return err
		})
	}
	err := reads.Wait()
	return int(total.Load()), rotten.Load(), err
}

func (f *File) scrubBlocks(disk *os.File, s fop.Span, buf []byte) (n int, rotten bool, _ error) {
	l, size, err := f.lock(s, false)
	if err != nil {
		return 0, false, err
	}
	defer f.unlock(l)
	if s.End = min(s.End, blocksum.Count(size)); s.End <= s.Off {
		return 0, false, nil
	}
	buf = buf[:(s.End-s.Off)*blockSize]
	unreadable, err := readDisk(disk, buf, s.Off)
	if err != nil {
		return 0, false, err
	}
	n = int(min(int64(len(buf)), size-s.Off*blockSize))
	sums, bad, err := f.verify(s, buf[:n])
	if bad = append(bad, unreadable...); err == nil && len(bad) > 0 {
		err = f.condemn(false, bad...)
	}
	if err == nil {
		err = f.acquit(s, bad)
	}
	if err == nil {
		err = f.sign(s, sums, buf[:n], bad)
	}
	return n, len(bad) > 0, err
}

// readDisk fills buf from a block on, with zeros after the end of the file. It returns the blocks with bad sectors.
func readDisk(disk *os.File, buf []byte, block int64) (unreadable []fop.Span, _ error) {
	n, err := unix.Pread(int(disk.Fd()), buf, block*blockSize)
	switch bad := err == unix.EIO || err == unix.ENODATA || err == unix.EILSEQ; {
	case err == unix.EINTR:
		return readDisk(disk, buf, block)
	case bad && len(buf) == blockSize:
		return []fop.Span{one(block)}, nil
	case bad:
		n = len(buf) / blockSize / 2 * blockSize
		if unreadable, err = readDisk(disk, buf[:n], block); err != nil {
			return nil, err
		}
	case err != nil:
		return nil, err
	case n == len(buf) || n == 0 || n%blockSize != 0:
		clear(buf[n:])
		return nil, nil
	}
	more, err := readDisk(disk, buf[n:], block+int64(n/blockSize))
	return append(unreadable, more...), err
}

// sign computes the checksums that some locked blocks lack.
func (f *File) sign(s fop.Span, sums []uint32, data []byte, bad []fop.Span) error {
	signed := false
	for k, sum := range sums {
		if sum == blocksum.Unknown && !slices.Contains(bad, one(s.Off+int64(k))) {
			sums[k], signed = blocksum.Of(blocksum.Block(data, k)), true
		}
	}
	if !signed {
		return nil
	}
	return f.vouch(s, sums)
}

// LostIn returns the offset of the first block between off and end that should have data, or else end. The caller has
// found a hole there. Such a block must be reported as data, so that whoever copies the file reads it and is refused.
func (f *File) LostIn(off, end int64) int64 {
	s, zeros := blocksOf(off, end), blocksum.Of(nil)
	if d := f.store.damage.of(f.inode.GFID()); d != nil && hull(&d.blocks, s).End > 0 {
		s.End = hull(&d.blocks, s).Off
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	defer f.closeIfIdle()
	if f.load() != nil {
		return off
	}
	for ; s.Off < s.End; s.Off = f.nextSum(s.Off + scrubRead) {
		sums, err := f.get(fop.Span{Off: s.Off, End: min(s.End, s.Off+scrubRead)})
		k := slices.IndexFunc(sums, func(sum uint32) bool { return sum != blocksum.Unknown && sum != zeros })
		if err != nil || k >= 0 {
			s.End = s.Off + int64(max(k, 0))
		}
	}
	if s.End == blocksum.Count(end) {
		return end
	}
	return max(s.End*blockSize, off)
}
