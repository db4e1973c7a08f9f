package rebalance

import (
	"context"
	"path"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/xlators/fop"
)

// One large file may take as long as a million small ones. So the time left has two parts. The copying of large files
// goes on at its pace for the bytes that were not looked at yet. All other work goes on at its pace for the files.

const (
	// fewEntries is how many files and directories are counted before the work begins, at most.
	fewEntries = 1000
	// countFor bounds that count, as a single directory may have millions of names.
	countFor = 3 * time.Second
	// inodeSpace is how many bytes a brick with a size limit counts for an inode, besides its data.
	inodeSpace = 4096
)

// An extent is how much there is to look at on a node's subvolumes. Zero means that it is not known.
type extent struct {
	files uint64
	space uint64 // bytes that they take on the disks
}

// measure finds out how much there is to look at. The disks may hold other things, too, and tell nothing about one
// directory. So their figures are used only for a whole volume that is too large to count.
func (w *walker) measure(ctx context.Context, top fop.GFID, names []string) (all extent) {
	if all, ok := w.countFew(ctx, top, path.Join(names...)); ok {
		return all
	}
	if len(names) == 0 {
		all.files, all.space = w.volume.Used(ctx, w.cfg.Subvolumes)
	}
	if w.cfg.Sized {
		all.files = 0 // a brick with a size limit reports each block as an inode
	}
	return all
}

// countFew counts what is in and below a directory. ok is false if that is much, or cannot be read now.
func (w *walker) countFew(ctx context.Context, top fop.GFID, topPath string) (all extent, ok bool) {
	ctx, cancel := context.WithTimeout(ctx, countFor)
	defer cancel()
	type directory struct {
		gfid fop.GFID
		path string
	}
	dirs := []directory{{top, topPath}}
	for i := 0; i < len(dirs); i++ {
		in, _, err := w.volume.Plan(ctx, dirs[i].gfid, dirs[i].path, w.cfg.Subvolumes)
		if err != nil || int(all.files)+in.Files+len(dirs)+len(in.Dirs) > fewEntries {
			return extent{}, false
		}
		all.files += uint64(in.Files)
		all.space += in.Space
		for _, d := range in.Dirs {
			dirs = append(dirs, directory{d.GFID, path.Join(dirs[i].path, d.Name)})
		}
	}
	return all, true
}

// isMeasured reports whether an earlier process has begun the walk. Files have left since, and a new count would lack
// those that the state has counted as done.
func (s *state) isMeasured() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.saved.Total > 0 || s.saved.Space > 0 || s.saved.Scanned > 0
}

// setExtent notes how much there is to look at.
func (s *state) setExtent(all extent) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.saved.Total, s.saved.Space = all.files, all.space
}

// beginPlanning keeps the time until end is called out of the pace of the files.
func (s *state) beginPlanning() (end func()) {
	began := s.progress().Took
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.countTimeLocked()
		s.saved.Planned, s.saved.Planning = s.saved.Planned+s.saved.Took-began, 0
	}
}

// beginLarge counts the time as that of copying, until end is called. Else one image's hour would be expected again for
// each small file that is left.
func (s *state) beginLarge() (end func()) {
	add := func(n int) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.countTimeLocked()
		s.large += n
	}
	add(1)
	return func() { add(-1) }
}

// countCopied counts a piece of a large file, or no time left could be told before its directory is done. The piece
// stands for its part of the directory's files that stay, too.
func (s *state) countCopied(h *share, bytes uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if h.spaceToMove > 0 {
		seen := min(uint64(float64(bytes)*float64(h.space)/float64(h.spaceToMove)), h.space-h.spaceSeen)
		h.spaceSeen += seen
		s.saved.SpaceSeen += seen
	}
}

// timeLeftLocked is how long the work will take, when so many files were looked at; 0: not known. mu is held.
func (s *state) timeLeftLocked(scanned uint64) time.Duration {
	v, took := &s.saved, s.saved.Took-s.saved.Planned
	if v.Total == 0 { // only the space is known
		seen := v.SpaceSeen + scanned*inodeSpace
		for h := range s.shares {
			tried := h.part(h.space)
			seen += tried - min(tried, h.spaceSeen)
		}
		return mgmt.TimeLeft(took, seen, v.Space)
	}
	return mgmt.TimeLeft(v.Copying, v.SpaceSeen, v.Space) + mgmt.TimeLeft(took-v.Copying, scanned, v.Total)
}
