package checksum

import (
	"cmp"
	"math"
	"syscall"

	"github.com/gofs/gofs/internal/disk/blocksum"
	"github.com/gofs/gofs/xlators/fop"
)

// A Change describes what a system call is going to do to a file. Its fields count bytes.
type Change struct {
	off, end int64  // the range that is replaced
	data     []byte // what replaces it, or nil for zeros
	size     int64  // the file is extended to this size, or also cut if truncates is set

	truncates, appends bool
}

// Write describes pwrite(2).
func Write(off int64, data []byte) Change {
	if len(data) == 0 {
		return Change{}
	}
	end := off + int64(len(data))
	return Change{off: off, end: end, data: data, size: end}
}

// Append describes a write with O_APPEND.
func Append(data []byte) Change { return Change{data: data, appends: len(data) > 0} }

// Truncate describes truncate(2).
func Truncate(size int64) Change {
	return Change{off: size, end: math.MaxInt64, size: size, truncates: true}
}

// Replace describes new contents that we do not get to see. Import or the next scrub gives them checksums.
func Replace(size int64) Change { return Change{end: math.MaxInt64, size: size, truncates: true} }

// Fallocate describes fallocate(2), which may zero its range and may extend the file.
func Fallocate(off, n int64, zeros, extends bool) (c Change) {
	if zeros {
		c.off, c.end = off, off+n
	}
	if extends {
		c.size = off + n
	}
	return c
}

// Changes returns a number that rises before any change of the file's data.
func (f *File) Changes() uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.changes
}

// Change calls do, which makes the change, and updates the checksums. If do fails after changing anything, its error
// must satisfy fop.MayHaveChanged.
//
// A change to part of a corrupt block succeeds, and the block stays corrupt. Refusing it would make the whole copy
// stale, just when the other copies may need it for their own repair.
func (f *File) Change(c Change, do func() error) error {
	if c.off < 0 || c.end < c.off || c.size < 0 || c.off == c.end && c.size == 0 && !c.appends {
		return do() // it changes nothing, or the kernel is going to refuse it
	}
	l, size, err := f.lockFor(&c)
	if err != nil {
		return err
	}
	defer f.unlock(l)
	p := plan{Change: c, before: size, blocks: blocksOf(c.off, c.end)}
	if err := f.prepare(&p); err != nil {
		return err
	}
	return f.perform(&p, do)
}

// lockFor locks what a change affects, and turns an append into a write.
func (f *File) lockFor(c *Change) (*rangeLock, int64, error) {
	if c.data != nil && !c.appends || c.size == 0 && !c.truncates && !c.appends {
		return f.lock(blocksOf(c.off, c.end), true)
	}
	l, size, err := f.lockAll()
	if err != nil || !c.appends {
		return l, size, err
	}
	if d := f.store.damage.of(f.inode.GFID()); d != nil && d.wrongLength {
		err = fop.ErrRotten // the data would end up in the wrong place
	} else if *c = Write(size, c.data); c.end < size {
		err = syscall.EFBIG
	}
	if err != nil {
		f.unlock(l)
	}
	return l, size, err
}

// A plan is a change with the checksums that it results in.
type plan struct {
	Change
	before int64    // the size of the file
	blocks fop.Span // those that it touches
	whole  fop.Span // those of them that keep none of their old bytes
	// ends are the checksums of the first and the last block, where these are not in whole.
	ends [2]uint32
}

// prepare works out the blocks that change only in part. Their old contents are verified first, or the new checksum
// would vouch for rot.
func (f *File) prepare(p *plan) (err error) {
	p.whole = p.blocks
	size, d := p.before, f.store.damage.of(f.inode.GFID())
	if d != nil && d.wrongLength {
		size = math.MaxInt64
	}
	listed := d != nil && covers(&d.blocks, one(p.blocks.Off)) // Condemn can list a block before the file reaches it
	if p.off%blockSize != 0 && (p.data != nil || p.off-p.off%blockSize < size || listed) {
		p.ends[0], err = f.merged(p, p.blocks.Off)
		p.whole.Off++
	}
	if err == nil && p.end%blockSize != 0 && p.end < size && p.whole.Off < p.whole.End {
		p.whole.End--
		p.ends[1], err = f.merged(p, p.whole.End)
	}
	if err == nil && d != nil && d.unsaved && p.data != nil { // freeing space must work on a full disk
		err = f.store.damage.update(f.inode.GFID(), true, func(*damage) {})
	}
	return err
}

// merged returns the checksum that a block has after the change, or Unknown if it is corrupt.
func (f *File) merged(p *plan, block int64) (uint32, error) {
	buf, start, n := f.store.buffers.Get(blockSize), block*blockSize, 0
	defer buf.Free()
	if start < p.before {
		data, err := f.descriptor()
		if err == nil {
			n, err = readAt(data, buf.B[:min(blockSize, p.before-start)], start)
		}
		if err != nil {
			return 0, err
		}
	}
	clear(buf.B[n:])
	if _, bad, err := f.verify(one(block), buf.B); err != nil {
		return 0, err
	} else if len(bad) > 0 {
		return blocksum.Unknown, f.condemn(false, bad...)
	}
	if part := buf.B[max(p.off-start, 0):min(p.end-start, blockSize)]; p.data == nil {
		clear(part)
	} else {
		copy(part, p.data[max(start-p.off, 0):])
	}
	return blocksum.Of(buf.B), nil
}

// perform announces a change, makes it and records it.
func (f *File) perform(p *plan, do func() error) error {
	if err := f.announce(p); err != nil {
		return err
	}
	err := do()
	if err != nil && !fop.MayHaveChanged(err) {
		return err
	}
	sums := p.sums()
	f.mu.Lock()
	defer f.mu.Unlock()
	if err != nil { // as after a crash, each block may be old or new
		if size, err := f.inode.Size(); err == nil && (p.truncates || p.size > p.before && size > f.size) {
			f.size = size
		}
		return cmp.Or(f.forget(p.blocks), err)
	}
	if f.size = max(f.size, p.size); p.truncates {
		f.size = p.size
	}
	if err := f.commit(p, sums); err != nil {
		return err
	}
	if d := f.store.damage.of(f.inode.GFID()); d != nil && hull(&d.blocks, p.whole).End > 0 {
		if err := f.sync(); err != nil { // or a power failure could bring back rot that is no longer listed
			return err
		}
		_ = f.store.damage.remove(f.inode.GFID(), p.whole, true) // it stays unsaved
	}
	return nil
}

func (p *plan) empties() bool { return p.truncates && p.size == 0 }

func (f *File) announce(p *plan) error {
	s, replaces := p.blocks, p.off < p.end
	if p.truncates || p.size > p.before {
		if s = onward(p.before / blockSize); replaces {
			s.Off = min(s.Off, p.blocks.Off)
		}
	}
	if s.Off == s.End {
		return nil
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.changes++
	return f.intend(s, replaces && p.off < p.before && !p.empties() || p.data != nil && p.blocks.End > headBlocks)
}

// sums returns the checksums of p.blocks for a write, and otherwise nil.
func (p *plan) sums() []uint32 {
	if p.data == nil {
		return nil
	}
	sums := make([]uint32, p.blocks.End-p.blocks.Off)
	if sums[0] = p.ends[0]; p.whole.End < p.blocks.End {
		sums[len(sums)-1] = p.ends[1]
	}
	for block := p.whole.Off; block < p.whole.End; block++ {
		sums[block-p.blocks.Off] = blocksum.Of(blocksum.Block(p.data[block*blockSize-p.off:], 0))
	}
	return sums
}

// commit stores the checksums after a change. f.mu is held.
func (f *File) commit(p *plan, sums []uint32) error {
	switch {
	case p.empties(): // like a new file, it can now be written without syncs
		f.incomplete = false
		return f.reset()
	case sums != nil:
		return f.set(p.blocks.Off, sums)
	}
	err := f.forget(p.whole)
	if p.whole.Off > p.blocks.Off {
		err = cmp.Or(err, f.set(p.blocks.Off, p.ends[:1]))
	}
	if p.whole.End < p.blocks.End {
		err = cmp.Or(err, f.set(p.whole.End, p.ends[1:]))
	}
	return err
}
