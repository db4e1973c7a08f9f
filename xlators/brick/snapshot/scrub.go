package snapshot

import (
	"cmp"
	"context"
	"errors"
	"os"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/internal/disk/blocksum"
	"github.com/gofs/gofs/internal/durable"
	"github.com/gofs/gofs/xlators/fop"
)

// Reads and scrubs find the corrupt blocks of old versions, and the daemon offers replacements from the other bricks.
// A block is replaced only by data that matches its checksum, so in effect a saved value is still never modified. The
// list of corrupt blocks is in memory only: after a restart the next scrub finds them again.

// An OldVersion is a file as of a snapshot.
type OldVersion struct {
	ID   fop.SnapshotID
	GFID fop.GFID
}

// scrubPiece is how many bytes a scrub reads while it holds an inode's lock.
const scrubPiece = 1 << 20

// corrupt returns the byte offsets of the blocks among n > 0 bytes at off that fail their checksums or cannot be read.
func (v *savedSums) corrupt(off, n int64) (bad []int64) {
	if _, err := v.read(make([]byte, n), off); err != fop.ErrRotten && !errors.Is(err, syscall.EIO) {
		return nil
	}
	first, end := off/blockSize, blocksum.Count(off+n)
	if end-first == 1 {
		return []int64{first * blockSize}
	}
	middle := (first + end) / 2 * blockSize
	return append(v.corrupt(off, middle-off), v.corrupt(middle, off+n-middle)...)
}

// noteCorrupt adds the blocks at some byte offsets to the list.
func (s *Store) noteCorrupt(f *os.File, of OldVersion, bad []int64) {
	if bad == nil {
		return
	}
	s.rottenMu.Lock()
	defer s.rottenMu.Unlock()
	blocks, known := s.rotten.Get(of)
	if !known {
		s.log.Error("a snapshot's file is corrupt on this brick; check its disk", "file", f.Name(), "offset", bad[0])
	}
	blocks = blocks.Clone()
	for _, off := range bad {
		blocks.Add(fop.Span{Off: off, End: off + blockSize})
	}
	s.rotten.Add(of, blocks)
}

// Scrub verifies the old versions that have checksums. After each piece it calls step, without any lock, with the
// number of bytes read; an error from that ends the scrub. It returns how many versions are corrupt, and how many could
// not be checked.
func (s *Store) Scrub(ctx context.Context, step func(n int64) error) (rotten, skipped uint64, err error) {
	// From the newest layer to the oldest, which is the direction in which Sweep moves values.
	for _, l := range slices.Backward(*s.chain.Load()) {
		if l.deleted || err != nil {
			continue
		}
		err = eachName(l.dir+streamDir(fop.DataStream), func(name string) (stop error) {
			g, err := fop.ParseGFID(name)
			if err != nil {
				return nil
			}
			of := OldVersion{l.id, g}
			err = s.scrubVersion(ctx, of, func(n int64) error { stop = step(n); return stop })
			if s.rotten.Contains(of) {
				rotten++
			} else if err != nil && stop == nil && !errors.Is(err, errNoSnapshot) {
				s.log.Warn("cannot scrub a snapshot's file", "snapshot", l.id, "gfid", g, "error", err)
				skipped++
			}
			return stop
		})
	}
	return rotten, skipped, err
}

func (s *Store) scrubVersion(ctx context.Context, of OldVersion, step func(n int64) error) error {
	in, err := s.Inode(ctx, of.ID, of.GFID)
	for off := int64(0); err == nil && off < in.Length(fop.DataStream); {
		end, read := in.Length(fop.DataStream), int64(0)
		off, err = withStream(s, of.ID, of.GFID, fop.DataStream, func(f *os.File) (next int64, _ error) {
			sums := sumsOf(f)
			if sums == nil {
				return end, nil
			}
			if read = min(scrubPiece, end-off, sums.length-off); read <= 0 {
				return end, errDamaged
			}
			// The page cache would hide what is on the disk, and a scrub should not fill it.
			_ = unix.Fadvise(int(f.Fd()), off, read, unix.FADV_DONTNEED)
			s.noteCorrupt(f, of, sums.corrupt(off, read))
			_ = unix.Fadvise(int(f.Fd()), off, read, unix.FADV_DONTNEED)
			const largeHole = 64 * scrubPiece // smaller ones are read, since they may be extents that were lost
			if next, err := f.Seek(off+read, unix.SEEK_DATA); err == nil && next-off > largeHole {
				return next - next%blockSize, nil
			}
			return off + read, nil
		})
		err = cmp.Or(err, step(read))
	}
	return err
}

// Corrupt returns the byte ranges of old versions that are known to be corrupt.
func (s *Store) Corrupt() map[OldVersion][]fop.Span {
	all, ids := map[OldVersion][]fop.Span{}, s.IDs()
	for _, of := range s.rotten.Keys() {
		if blocks, ok := s.rotten.Peek(of); ok && slices.Contains(ids, of.ID) {
			all[of] = blocks.All()
		} else {
			s.rotten.Remove(of)
		}
	}
	return all
}

// Repair offers data for the block of an old version at byte offset off. It returns fop.ErrRotten if the block is
// corrupt and data does not match its checksum. keep is called before the corrupt bytes are overwritten.
func (s *Store) Repair(of OldVersion, off int64, data []byte, keep func(*os.File, fop.Span)) error {
	if off < 0 || off%blockSize != 0 || len(data) > blockSize {
		return syscall.EINVAL
	}
	_, err := withStream(s, of.ID, of.GFID, fop.DataStream, func(f *os.File) (none struct{}, _ error) {
		sums := sumsOf(f)
		if sums == nil || off >= sums.length || sums.corrupt(off, 1) == nil {
			return none, nil
		}
		// The saved file may be longer than this snapshot's version, and its checksum then covers the rest too.
		block := make([]byte, min(blockSize, sums.length-off))
		_, _ = f.ReadAt(block, off)
		copy(block, data)
		want, err := sums.get(fop.Span{Off: off / blockSize, End: off/blockSize + 1})
		if err != nil || !blocksum.Match(want, block) {
			return none, cmp.Or(err, error(fop.ErrRotten))
		}
		keep(f, fop.Span{Off: off, End: off + int64(len(block))})
		w, err := os.OpenFile(f.Name(), os.O_WRONLY|unix.O_NOFOLLOW, 0)
		if err != nil {
			return none, err
		}
		_, err = w.WriteAt(block, off)
		return none, cmp.Or(err, durable.Sync(w), w.Close())
	})
	if err == nil {
		s.noteIntact(of, fop.Span{Off: off, End: off + blockSize})
	}
	return err
}

func (s *Store) noteIntact(of OldVersion, block fop.Span) {
	s.rottenMu.Lock()
	defer s.rottenMu.Unlock()
	var left fop.Spans
	blocks, _ := s.rotten.Peek(of)
	for _, b := range blocks.All() {
		left.Add(fop.Span{Off: b.Off, End: min(b.End, block.Off)})
		left.Add(fop.Span{Off: max(b.Off, block.End), End: b.End})
	}
	if len(left.All()) == 0 {
		s.rotten.Remove(of)
	} else {
		s.rotten.Add(of, left)
	}
}
