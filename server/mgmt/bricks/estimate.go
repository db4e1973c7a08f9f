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

// Occupied estimates the bytes on a brick of this node. Nobody counts those of one without a size limit, so it returns
// all that is used of its filesystem.
func Occupied(v *store.Volume, b store.Brick) uint64 {
	var st unix.Statfs_t
	switch {
	case v.IsArbiter(v.Index(b.Holder())):
		return 0
	case v.Provision != nil:
		return usagefile.Total(b.Path)
	case unix.Statfs(b.Path, &st) != nil:
		return 0
	}
	return (st.Blocks - st.Bfree) * uint64(st.Frsize)
}

// CountFiles estimates the inodes of a brick of this node from a sample of their handles, since GFIDs are random.
func CountFiles(b store.Brick) uint64 {
	const enough = 2000
	hidden, first, files := os.DirFS(filepath.Join(b.Path, fop.HiddenDir)), 0, 0
	for ; first < 256 && files < enough; first++ {
		handles, _ := fs.Glob(hidden, fmt.Sprintf("%02x/??/*", first)) // the pattern is valid
		files += len(handles)
	}
	return uint64(files) * 256 / uint64(first)
}
