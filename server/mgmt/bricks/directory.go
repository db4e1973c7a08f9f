package bricks

import (
	"errors"
	"os"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/internal/disk/brickid"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/server/mgmt/volfiles"
)

// examineDirectory finds out what is at the path of an offline brick. reason is why its process has ended, and is
// returned unless the disk has failed: a process that was started after that only names the first file it tried.
func examineDirectory(b *store.Brick, reason string) (mgmt.DirectoryState, string) {
	_, err := os.ReadDir(b.Path)
	if err == nil {
		err = unix.Access(b.Path, unix.W_OK) // ext4 turns read-only after an error
	}
	if errors.Is(err, unix.EIO) || errors.Is(err, unix.EROFS) || errors.Is(err, unix.EUCLEAN) {
		if !strings.Contains(reason, mgmt.DiskFailed) {
			reason = mgmt.DiskFailed + ": " + err.Error()
		}
		return mgmt.DirectoryFailed, reason
	}
	if found, err := content(b.Path); found == "" && err == nil {
		return mgmt.DirectoryEmpty, reason
	}
	id, _ := brickid.Read(b.Path)
	place, _, _ := strings.Cut(id, "#")
	if place == b.ID && id != volfiles.Brick(b).Identity() || strings.Contains(reason, mgmt.RolledBack) {
		return mgmt.DirectoryOutdated, reason
	}
	return "", reason
}
