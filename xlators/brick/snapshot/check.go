package snapshot

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
)

// CheckRestore changes nothing, and returns an error if Restore would find the snapshot damaged or the disk too full.
// With undoable, the present state is going to be a snapshot too, and there has to be space for going back to it.
func (b *Builder) CheckRestore(ctx context.Context, undoable bool) error {
	var need fop.Space
	var passing int64 // the most bytes that one file needs only while it is being restored
	changed, err := b.Target.ChangedInodes(b.ID, fop.Present)
	for _, g := range changed {
		kept, peak, err := b.checkInode(ctx, g, undoable)
		if err = cmp.Or(err, ctx.Err()); err != nil {
			return fmt.Errorf("inode %s: %w", g, err)
		}
		need.Inodes, need.Bytes, passing = need.Inodes+kept.Inodes, need.Bytes+kept.Bytes, max(passing, peak-kept.Bytes)
	}
	if need.Bytes += passing; err == nil && b.Target.disk.CheckSpace(own().Caller, need) != nil {
		advice := "free some space or delete newer snapshots"
		if undoable {
			advice += ", or use force, which needs less but cannot be cancelled"
		}
		return fmt.Errorf("its disk lacks the space for %d inodes and %d bytes; %s: %w", need.Inodes, need.Bytes,
			advice, syscall.ENOSPC)
	}
	return err
}

// checkInode returns the space that an inode takes in addition once it is restored, and the most bytes meanwhile.
func (b *Builder) checkInode(ctx context.Context, g fop.GFID, undoable bool) (kept fop.Space, peak int64, _ error) {
	s := b.Target
	old, errOld := s.Inode(ctx, b.ID, g)
	now, errNow := s.Inode(ctx, fop.Present, g)
	path, errPath := s.Locate(ctx, b.ID, g, fop.DataStream)
	if err := cmp.Or(errOld, errNow, errPath); err != nil {
		return kept, 0, err
	}
	if kept.Inodes = 1; old.IsDir() { // one for the inode or its record, and one for the record of each name
		names, err := s.ChangedNames(ctx, b.ID, fop.Present, g)
		kept.Inodes += int64(len(names))
		return kept, 0, err
	}
	if old.Length(fop.DataStream) > 0 {
		_, err := s.readAt(b.ID, old, fop.DataStream, make([]byte, 1), int64(old.Size)-1)
		if err != nil && err != fop.ErrRotten { // rot is repaired once the volume runs again
			return kept, 0, err
		}
	}
	// A file that has none of its old names is deleted and created again.
	stays := slices.ContainsFunc(now.Links, func(l fop.Link) bool { return slices.Contains(old.Links, l) })
	oldBytes, nowBytes := occupied(old), occupied(now)
	var unchanged, saved int64 // the length that the restore leaves alone, and the bytes that it has to save first
	if stays && path == s.livePath(g, fop.DataStream) {
		unchanged = int64(old.Size)
	}
	switch {
	case s.reflinks, unchanged == int64(old.Size) && old.Size == now.Size:
		return kept, 0, nil
	case undoable: // the present version is kept, next to a copy of either one
		kept.Bytes = max(oldBytes, nowBytes)
		return kept, kept.Bytes, nil
	case s.newestNeeds(ctx, g, unchanged):
		saved = nowBytes
	}
	if kept.Bytes = max(saved+oldBytes-nowBytes, 0); !stays { // a deleted file is saved without a copy
		return kept, kept.Bytes, nil
	}
	return kept, max(kept.Bytes, saved), nil
}

// newestNeeds reports whether the newest snapshot relies on a live file's data from an offset on.
func (s *Store) newestNeeds(ctx context.Context, g fop.GFID, off int64) bool {
	id := s.chain.Load().newest()[0].id
	in, errInode := s.Inode(ctx, id, g)
	path, errPath := s.Locate(ctx, id, g, fop.DataStream)
	return cmp.Or(errInode, errPath) != nil || path == s.livePath(g, fop.DataStream) && off < in.Length(fop.DataStream)
}

// occupied returns the bytes that a copy of a regular file takes, with its redo log.
func occupied(in *fop.InodeState) int64 {
	if in.Type != fop.TypeReg {
		return 0
	}
	return int64(in.Blocks)*512 + in.LogSize
}
