package snapshot

import (
	"bytes"
	"cmp"
	"context"
	"math"
	"os"
	"slices"

	"github.com/gofs/gofs/xlators/fop"
)

// ChangedInodes returns the inodes that may differ between snapshot from and the later snapshot to, sorted. Its cost
// depends only on their number. The caller must not modify them, unless to is fop.Present.
func (s *Store) ChangedInodes(from, to fop.SnapshotID) ([]fop.GFID, error) {
	return cached(s.changes, listingKey{from: from, to: to}, func() (inodes []fop.GFID, _ error) {
		keys, err := s.changedKeys(from, to, inodesDir, nil)
		for _, key := range keys {
			if g, err := fop.ParseGFID(key); err == nil {
				inodes = append(inodes, g)
			}
		}
		return inodes, err
	})
}

// AllInodes is ChangedInodes since the beginning of time, and walks the whole tree.
func (s *Store) AllInodes(ctx context.Context, id fop.SnapshotID) ([]fop.GFID, error) {
	return cached(s.changes, listingKey{to: id}, func() ([]fop.GFID, error) {
		all := []fop.GFID{fop.RootGFID}
		for i := 0; i < len(all); i++ {
			var entries []fop.Binding
			in, err := s.Inode(ctx, id, all[i])
			if err == nil && in.IsDir() {
				entries, err = s.List(ctx, id, all[i])
			}
			if err != nil {
				return nil, err
			}
			for _, e := range entries {
				all = append(all, e.GFID)
			}
		}
		slices.SortFunc(all, fop.GFID.Compare)
		return slices.Compact(all), nil
	})
}

// ChangedNames is ChangedInodes for the names in a directory, and returns their bindings in snapshot from.
func (s *Store) ChangedNames(ctx context.Context, from, to fop.SnapshotID, dir fop.GFID) ([]fop.Binding, error) {
	return cached(s.listings, listingKey{from, to, dir}, func() ([]fop.Binding, error) {
		return s.bindings(ctx, from, to, dir, nil)
	})
}

// ChangedRanges returns a superset of the bytes in which a file's data differs between two snapshots. A file counts as
// zeros beyond its end, and where it does not exist. Only blocks that the two versions do not share are read.
func (s *Store) ChangedRanges(ctx context.Context, from, to fop.SnapshotID, g fop.GFID) (*fop.Spans, error) {
	for {
		a, errA := openVersion(ctx, s, from, g)
		b, errB := openVersion(ctx, s, to, g)
		changed, err := &fop.Spans{}, cmp.Or(errA, errB)
		if err == nil {
			err = compare(ctx, a, b, changed)
		}
		if movedA, movedB := a.close(ctx), b.close(ctx); !movedA && !movedB {
			return changed, err
		}
	}
}

// A version is a file's data in one snapshot, open without a lock so that writers do not wait for a comparison.
type version struct {
	s       *Store
	id      fop.SnapshotID
	gfid    fop.GFID
	path    string   // "" if there is no data
	file    *os.File // nil likewise
	extents []extent // those that have not been passed yet
}

// openVersion returns a version that must be closed even after an error.
func openVersion(ctx context.Context, s *Store, id fop.SnapshotID, g fop.GFID) (*version, error) {
	v := &version{s: s, id: id, gfid: g}
	in, err := s.Inode(ctx, id, g)
	if err != nil || in.Length(fop.DataStream) == 0 {
		return v, err
	}
	if v.path, err = s.Locate(ctx, id, g, fop.DataStream); err == nil {
		v.file, err = openStream(v.path)
	}
	if err == nil {
		v.extents, err = mappedExtents(v.file, in.Length(fop.DataStream))
	}
	return v, err
}

// close reports whether the data has moved, in which case what was read is not valid.
func (v *version) close(ctx context.Context) (moved bool) {
	if v.path == "" {
		return false
	}
	v.file.Close()
	now, _ := v.s.Locate(ctx, v.id, v.gfid, fop.DataStream)
	return now != v.path
}

// at describes the extent or hole at an offset, which must not decrease between calls.
func (v *version) at(off int64) (isData bool, physical, end int64) {
	for len(v.extents) > 0 && v.extents[0].End <= off {
		v.extents = v.extents[1:]
	}
	if len(v.extents) == 0 {
		return false, 0, math.MaxInt64
	}
	switch e := v.extents[0]; {
	case off < e.Off:
		return false, 0, e.Off
	case e.physical == 0:
		return true, 0, e.End
	default:
		return true, e.physical + off - e.Off, e.End
	}
}

// blockSize is the unit in which data is compared and verified.
const blockSize = fop.ChecksumBlock

func compare(ctx context.Context, a, b *version, changed *fop.Spans) error {
	var x, y []byte
	for off, end := int64(0), int64(0); off < math.MaxInt64; off = end {
		inA, physicalA, endA := a.at(off)
		inB, physicalB, endB := b.at(off)
		if end = min(endA, endB); inA != inB {
			changed.Add(fop.Span{Off: off, End: end})
		}
		if !inA || !inB || a.path == b.path || physicalA != 0 && physicalA == physicalB {
			continue
		}
		n := int(min(end-off, 1<<20))
		x, y, end = slices.Grow(x[:0], n)[:n], slices.Grow(y[:0], n)[:n], off+int64(n)
		_, errA := a.file.ReadAt(x, off)
		_, errB := b.file.ReadAt(y, off)
		if err := cmp.Or(errA, errB, ctx.Err()); err != nil {
			return err
		}
		for i := 0; i < n; i += blockSize {
			if j := min(i+blockSize, n); !bytes.Equal(x[i:j], y[i:j]) {
				changed.Add(fop.Span{Off: off + int64(i), End: off + int64(j)})
			}
		}
	}
	return nil
}
