package bricks

import (
	"context"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/pkg/xattr"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/xlators/fop"
)

// mostSamples is how many files of a brick are sampled.
const mostSamples = 24

// sampleFragments returns the last chunk of the brick's files with the lowest GFIDs, so that all bricks of a set pick
// much the same ones. It skips empty files, and those that it cannot read.
func sampleFragments(ctx context.Context, brick string) (samples []mgmt.FragmentSample) {
	handles := filepath.Join(brick, fop.HiddenDir)
	_ = filepath.WalkDir(handles, func(path string, e fs.DirEntry, err error) error {
		switch {
		case len(samples) == mostSamples || ctx.Err() != nil:
			return fs.SkipAll
		case err != nil || path == handles:
		case e.IsDir() && len(e.Name()) != 2:
			return fs.SkipDir
		case e.Type().IsRegular():
			if s, ok := sampleFragment(path); ok {
				samples = append(samples, s)
			}
		}
		return nil
	})
	return samples
}

func sampleFragment(handle string) (s mgmt.FragmentSample, ok bool) {
	get := func(name string) []byte { value, _ := xattr.LGet(handle, name); return value }
	s = mgmt.FragmentSample{GFID: filepath.Base(handle), Config: get(fop.FragmentXattr),
		Last:    make([]byte, fop.ChunkSize),
		Version: fop.ParsePair(get(fop.FragmentVersionXattr)).Data,
		Size:    fop.ParsePair(get(fop.FragmentSizeXattr)).Data}
	f, err := os.Open(handle)
	if err != nil {
		return s, false
	}
	defer f.Close()
	if len(s.Config) != 8 || s.Config[3] <= s.Config[4] || s.Size == 0 || s.Version >= fop.Rebuilding {
		return s, false
	}
	written := fop.Geometry{Bricks: int(s.Config[3]), Data: int(s.Config[3] - s.Config[4])}
	_, err = f.ReadAt(s.Last, written.Length(int64(s.Size))-fop.ChunkSize)
	return s, err == nil
}

// findPlainFile returns the first file with data on a brick if that is not a fragment, and otherwise "".
func findPlainFile(ctx context.Context, brick string) (plain string) {
	_ = filepath.WalkDir(brick, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.Name() == fop.HiddenDir {
			return fs.SkipDir
		}
		if info, err := e.Info(); err != nil || !e.Type().IsRegular() || info.Size() == 0 {
			return ctx.Err()
		}
		if _, err := xattr.LGet(path, fop.FragmentXattr); err != nil {
			plain = path
		}
		return fs.SkipAll
	})
	return plain
}
