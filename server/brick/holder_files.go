package brick

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/gofs/gofs/internal/durable"
	"github.com/gofs/gofs/xlators/fop"
)

// holderFiles is the locks.HolderList of a brick: an empty file for each mount, named after it in hexadecimal. The
// files are beside the journal, in a directory that every brick process empties when it starts. So those that we find
// are from the very last process that served the brick.
type holderFiles struct {
	dir string
	log *slog.Logger
}

const holderPrefix = "gofs-lock-holder-"

func newHolderFiles(brick string, log *slog.Logger) *holderFiles {
	return &holderFiles{dir: filepath.Dir(filepath.Join(brick, fop.HiddenDir, fop.JournalFile)), log: log}
}

// read returns the mounts that the last process left on the list.
func (h *holderFiles) read() (mounts []uint64) {
	entries, _ := os.ReadDir(h.dir) // without them, nobody can reclaim
	for _, e := range entries {
		if name, ok := strings.CutPrefix(e.Name(), holderPrefix); ok {
			if mount, err := strconv.ParseUint(name, 16, 64); err == nil && mount != 0 {
				mounts = append(mounts, mount)
			}
		}
	}
	return mounts
}

func (h *holderFiles) path(mount uint64) string {
	return filepath.Join(h.dir, fmt.Sprintf("%s%x", holderPrefix, mount))
}

func (h *holderFiles) Add(mount uint64) {
	err := os.WriteFile(h.path(mount), nil, 0o600)
	// The sync is due even after a failure: a power loss must not bring back the last process's list.
	if err = errors.Join(err, durable.SyncDir(h.dir)); err != nil {
		h.log.Warn("cannot record that a mount has locks; it cannot reclaim them if this brick restarts", "error", err)
	}
}

func (h *holderFiles) Remove(mount uint64) {
	err := os.Remove(h.path(mount))
	if err == nil {
		err = durable.SyncDir(h.dir)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		h.log.Error("cannot record that a mount has lost its locks; delete the file before the brick restarts",
			"file", h.path(mount), "error", err)
	}
}
