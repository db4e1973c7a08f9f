// Package healindex looks at a brick's indexes on its disk, without the brick's process (docs/design/disk-format.md).
package healindex

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
)

// Pending returns the directory that lists the inodes for which the brick at this path blames some brick.
func Pending(brick string) string { return filepath.Join(brick, fop.HiddenDir, "indices", "xattrop") }

// Dirty returns the directory that lists the brick's inodes with a dirty mark.
func Dirty(brick string) string { return filepath.Join(brick, fop.HiddenDir, "indices", "dirty") }

// ListsInodes reports whether an index has more than its base files, or cannot be read.
func ListsInodes(dir string) bool {
	f, err := os.OpenFile(dir, syscall.O_DIRECTORY, 0)
	if err != nil {
		return !errors.Is(err, fs.ErrNotExist)
	}
	defer f.Close()
	for {
		names, err := f.Readdirnames(1)
		if err != nil {
			return !errors.Is(err, io.EOF)
		}
		if _, err := fop.ParseGFID(names[0]); err == nil {
			return true
		}
	}
}
