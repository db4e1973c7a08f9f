package bricks

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/internal/disk/usagefile"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/xlators/fop"
)

// Estimate returns about how many inodes and bytes a brick of this node has.
func Estimate(v *store.Volume, b store.Brick) (files, bytes uint64) {
	files, bytes = sampleHandles(b.Path)
	var st unix.Statfs_t
	switch {
	case v.IsArbiter(v.Index(b.Holder())):
		bytes = 0
	case v.Provision != nil:
		bytes = usagefile.Total(b.Path)
	case unix.Statfs(b.Path, &st) == nil: // one huge file in the sample counts many times
		bytes = min(bytes, (st.Blocks-st.Bfree)*uint64(st.Frsize))
	}
	return files, bytes
}

// sampleHandles extrapolates from a part of a brick's handles, since GFIDs are random. It is exact for a small brick.
func sampleHandles(brick string) (files, bytes uint64) {
	const enough = 2000
	hidden, first := filepath.Join(brick, fop.HiddenDir), uint64(0)
	for ; first < 256 && files < enough; first++ {
		handles, _ := fs.Glob(os.DirFS(hidden), fmt.Sprintf("%02x/??/*", first)) // the pattern is valid
		for _, handle := range handles {
			var st unix.Stat_t
			if files++; unix.Lstat(filepath.Join(hidden, handle), &st) == nil && st.Mode&unix.S_IFMT == unix.S_IFREG {
				bytes += uint64(min(st.Size, st.Blocks*512))
			}
		}
	}
	return files * 256 / first, bytes * 256 / first
}
