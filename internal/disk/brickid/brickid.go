// Package brickid tells which brick of its volume a directory is.
//
// All bricks of a volume have the same volume-id, and those of a replica set have the same files. So if the disks of
// two bricks were exchanged, nothing else would show it. The marks that bricks keep against each other would then blame
// the wrong copy.
//
// The ID is in the file .glusterfs/gofs-brick on the brick's disk, so that it goes where the disk goes. It is no xattr
// of the root, because GlusterFS copies those from brick to brick when it heals. Unknown files in .glusterfs it leaves
// alone. A brick of GlusterFS has no such file, and gets one when it first serves.
package brickid

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/gofs/gofs/internal/durable"
)

// File is its name in .glusterfs.
const File = "gofs-brick"

// ServesFile is beside it while the brick serves, and stays if the brick does not stop in order.
const ServesFile = File + "-serves"

// CrashFile is beside it too, and changes whenever the brick finds that it has lost unsynced changes.
const CrashFile = File + "-crash"

// maxLen is more than any ID has.
const maxLen = 512

// Read returns the ID of the brick in a directory, "" if there is none. A file without its last line end is damaged,
// and counts as none: it must not keep a brick from serving.
func Read(dir string) (string, error) {
	f, err := os.Open(filepath.Join(dir, ".glusterfs", File))
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	if err != nil {
		return "", fmt.Errorf("read the brick ID of %s: %w", dir, err)
	}
	defer f.Close()
	text := make([]byte, maxLen)
	n, err := f.Read(text)
	if err != nil && !errors.Is(err, io.EOF) {
		return "", fmt.Errorf("read the brick ID of %s: %w", dir, err)
	}
	id, _, whole := strings.Cut(string(text[:n]), "\n")
	if !whole {
		return "", nil
	}
	return strings.TrimSpace(id), nil
}

// Write records, durably, which brick a directory is. Its .glusterfs must exist. "": it is no brick any more.
func Write(dir, id string) error {
	dot := filepath.Join(dir, ".glusterfs")
	path := filepath.Join(dot, File)
	var err error
	if id != "" {
		err = durable.WriteFile(path, []byte(id+"\n"), 0o600)
	} else if err = os.Remove(path); err == nil {
		err = durable.SyncDir(dot)
	}
	if err != nil {
		return fmt.Errorf("record the brick ID of %s: %w", dir, err)
	}
	return nil
}
