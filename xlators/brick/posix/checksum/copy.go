package checksum

import (
	"cmp"
	"math"
	"slices"

	"github.com/gofs/gofs/internal/disk/blocksum"
	"github.com/gofs/gofs/xlators/fop"
)

// Export returns the checksums that some blocks have in a copy of the file's first length bytes. The blocks must be
// within that length. A block that is known to be corrupt keeps a checksum that it contradicts.
func (f *File) Export(length int64, s fop.Span) ([]uint32, error) {
	l, size, err := f.lock(s, false)
	if err != nil {
		return nil, err
	}
	defer f.unlock(l)
	f.mu.Lock()
	sums, err := f.get(s)
	f.mu.Unlock()
	if last := len(sums) - 1; err == nil && length < min(size, s.End*blockSize) && sums[last] != blocksum.Unknown {
		sums[last], err = f.merged(&plan{Change: Truncate(length), before: size}, s.End-1)
	}
	if d := f.store.damage.of(f.inode.GFID()); d != nil {
		for bad := range d.blocks.Within(s) {
			for k := bad.Off - s.Off; k < bad.End-s.Off; k++ {
				sums[k] = cmp.Or(sums[k], blocksum.Corrupt)
			}
		}
	}
	return sums, err
}

// Import stores the checksums that Export has returned for the file's original, after a Replace.
func (f *File) Import(block int64, sums []uint32) error {
	s := fop.Span{Off: block, End: block + int64(len(sums))}
	l, _, err := f.lock(s, true)
	if err != nil {
		return err
	}
	defer f.unlock(l)
	return f.vouch(s, sums)
}

// CopyTo has do copy up to n bytes from the offset src of this file to the offset dst of another, and gives that the
// same checksums. Nothing is read. A block that has rotted unnoticed contradicts its checksum in both files.
//
// It returns the number of bytes that do was called with, all of which do must copy; its errors are as for Change. The
// number is 0 if the first block has to be read to get its checksum, or if either file is known to be damaged.
func (f *File) CopyTo(to *File, src, dst, n int64, do func(n int64) error) (int64, error) {
	if f == to || src%blockSize != 0 || dst%blockSize != 0 || n <= 0 || max(src, dst) > math.MaxInt64-blockSize-n {
		return 0, nil
	}
	from, into := &side{File: f, blocks: blocksOf(src, src+n)}, &side{File: to, blocks: blocksOf(dst, dst+n)}
	sides := []*side{from, into}
	if to.inode.GFID().Compare(f.inode.GFID()) < 0 { // or two copies could wait for each other
		slices.Reverse(sides)
	}
	for _, s := range sides {
		l, size, err := s.lock(s.blocks, s == into)
		if err != nil {
			return 0, err
		}
		defer s.unlock(l)
		if s.size = size; s.store.damage.of(s.inode.GFID()) != nil {
			return 0, nil
		}
	}
	// A part of a block has the same checksum only if both files end with it.
	if n = min(n, from.size-src); src+n < from.size || dst+n < into.size {
		n -= n % blockSize
	}
	if actual, err := f.inode.Size(); err != nil || n <= 0 || actual < src+n {
		return 0, err
	}
	f.mu.Lock()
	sums, err := f.get(blocksOf(src, src+n))
	incomplete := f.incomplete
	f.mu.Unlock()
	if err != nil {
		return 0, err
	}
	blocks := blocksOf(dst, dst+n)
	p := &plan{Change: Change{off: dst, end: dst + n, size: dst + n}, before: into.size, blocks: blocks, whole: blocks}
	if err := to.perform(p, func() error { return do(n) }); err != nil {
		return 0, err
	}
	if incomplete {
		to.mu.Lock()
		to.incomplete = true
		to.wantCheck()
		to.mu.Unlock()
	}
	return n, to.vouch(blocks, sums)
}

// A side is one of the two files of CopyTo.
type side struct {
	*File
	blocks fop.Span // that are locked
	size   int64    // in bytes, under that lock
}

// vouch stores checksums for data that some locked blocks already have. That counts as a change, since the data may not
// be durable.
func (f *File) vouch(s fop.Span, sums []uint32) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.intend(s, s.End > headBlocks); err != nil {
		return err
	}
	return f.set(s.Off, sums)
}
