package brick

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/internal/durable"
	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/xlators/fop"
)

// GlusterFS gives every directory a copy on every set, and knows nothing of the mark that says there is only one
// (fop.SoleXattr). A client that believed such a mark would leave the other copies behind. So a brick that has been
// with GlusterFS ends all its marks before it serves, and lookups then complete those directories.

// Two empty directories in .glusterfs tell when that is due: the first says that there may be marks, and GlusterFS
// deletes the second when it starts.
const (
	soleMarksDir   = "gofs-sole-marks"
	soleWitnessDir = "unlink/" + soleMarksDir
)

// endStaleSoleMarks ends the marks on the brick in dir if GlusterFS has served it since they were set.
func endStaleSoleMarks(dir string, log *slog.Logger) error {
	hidden := filepath.Join(dir, fop.HiddenDir)
	_, marked := os.Lstat(filepath.Join(hidden, soleMarksDir))
	_, watched := os.Lstat(filepath.Join(hidden, soleWitnessDir))
	if marked != nil || !errors.Is(watched, fs.ErrNotExist) {
		return nil
	}
	log.Info("GlusterFS has served this brick; checking all its directories")
	root, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	if err = endMarksIn(root, fop.HiddenDir); err == nil {
		err = durable.Syncfs(int(root.Fd()))
	}
	if err != nil {
		return fmt.Errorf("cannot check the directories that GlusterFS has served: %w", err)
	}
	return nil
}

// endMarksIn ends the marks of all directories below dir, except its entry skip. It uses no paths, which could be too
// long.
func endMarksIn(dir *os.File, skip string) error {
	entries, err := dir.ReadDir(-1)
	if err != nil {
		return err
	}
	const flags = unix.O_RDONLY | unix.O_DIRECTORY | unix.O_NOFOLLOW | unix.O_CLOEXEC
	for _, e := range slices.DeleteFunc(entries, func(e fs.DirEntry) bool { return !e.IsDir() || e.Name() == skip }) {
		fd, err := unix.Openat(int(dir.Fd()), e.Name(), flags, 0)
		if err != nil {
			return fmt.Errorf("%s: %w", e.Name(), err)
		}
		child := os.NewFile(uintptr(fd), e.Name())
		err = unix.Fsetxattr(fd, fop.SoleXattr, fop.SoleMark(false).Value, unix.XATTR_REPLACE)
		if err == nil || err == unix.ENODATA {
			err = endMarksIn(child, "")
		}
		if child.Close(); err != nil {
			return fmt.Errorf("%s/%w", e.Name(), err)
		}
	}
	return nil
}

// watchSoleMarks comes before the brick serves at a level, and after endStaleSoleMarks.
func (b *process) watchSoleMarks(level feature.Level) {
	if level < feature.SoleDirectories {
		return
	}
	for _, name := range []string{soleWitnessDir, soleMarksDir} {
		err := os.Mkdir(filepath.Join(b.cfg.Path, fop.HiddenDir, name), 0o700)
		if err != nil && !errors.Is(err, fs.ErrExist) {
			b.cfg.Log.Warn("the brick will not notice if GlusterFS serves it", "error", err)
			return
		}
	}
}
