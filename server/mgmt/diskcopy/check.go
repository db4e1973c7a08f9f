package diskcopy

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/pkg/xattr"

	"github.com/gofs/gofs/internal/disk/brickid"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/xlators/fop"
)

// VolumeOf returns the ID of the volume of which dir is or was a brick, or "".
func VolumeOf(dir string) string {
	id, _ := xattr.LGet(dir, fop.VolumeIDXattr)
	if len(id) != len(fop.GFID{}) {
		return ""
	}
	return fop.GFID(id).String()
}

// HolderOf returns which brick of its volume dir is. It is zero for a brick on a device that has never served.
func HolderOf(dir string) store.Holder {
	identity, _ := brickid.Read(dir)
	if identity == "" {
		identity = TagOf(dir).Brick
	}
	id, disk, _ := strings.Cut(identity, "#")
	number, _ := strconv.ParseUint(disk, 10, 64)
	return store.Holder{ID: id, Disk: number}
}

const offer = "Run 'gofs pool import', which brings volumes back with their options, snapshots, quotas and checksums"

// CheckBrick refuses the directory of a new brick b if an import could bring it back. A new volume there would have
// its files and nothing else, and would delete its snapshots.
func CheckBrick(s *store.State, b store.Brick) error {
	if why, proof := whyImportable(s, b.Node, b.Path); why != "" {
		return mgmt.Errorf("%s %s. %s. To give that up, delete %s first", b.Name(), why, offer, proof)
	}
	return nil
}

// CheckDevice refuses a directory of a node as a new device if it has such a brick.
func CheckDevice(s *store.State, node, dir string) error {
	if brick, why, proof := ImportableIn(s, node, dir); why != "" {
		return mgmt.BadRequest("%s %s. %s. To give that up, delete %s first", filepath.Join(dir, brick), why, offer,
			proof)
	}
	return nil
}

// ImportableIn returns the name of such a brick in dir, what it is, and the file that says so.
func ImportableIn(s *store.State, node, dir string) (brick, why, proof string) {
	entries, _ := os.ReadDir(dir) // the caller fails on a disk that cannot be read
	for _, e := range entries {
		if why, proof := whyImportable(s, node, filepath.Join(dir, e.Name())); why != "" {
			return e.Name(), why, proof
		}
	}
	return "", "", ""
}

func whyImportable(s *store.State, node, dir string) (why, proof string) {
	volume, pool, proof := VolumeOf(dir), TagOf(dir).Pool, tagPath(dir)
	if volume == "" || wentBack(dir) {
		return "", ""
	}
	if device := OnDevice(filepath.Dir(dir)); pool == "" {
		if h, err := device.Header(); err == nil {
			pool, proof = h.Lineage.Pool, string(device)
		}
	}
	switch v := s.VolumeWithID(volume); {
	case pool == "":
	case pool != s.Lineage.Pool:
		return "is a brick of a pool that has not been imported", proof
	case v != nil:
		if i := v.Index(HolderOf(dir)); i >= 0 && (v.Bricks[i].Node != node || v.Bricks[i].Path != dir) {
			return "is brick " + v.Bricks[i].Name() + " of volume " + v.Name + ", in another place", proof
		}
	}
	return "", ""
}
