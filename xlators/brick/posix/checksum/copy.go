package checksum

import (
	"cmp"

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
