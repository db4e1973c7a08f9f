package nfs

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"syscall"

	"github.com/gofs/gofs/xlators/client/snapdir"
	"github.com/gofs/gofs/xlators/fop"
)

// A handle names an inode to clients, which keep it for as long as they like. Its formats therefore never change
// (TestHandleFormat). It does not say which directory was mounted, since a client's rights do not depend on that.
type handle struct {
	Format uint32
	Export uint64 // see Export.identify
	GFID   fop.GFID

	// These follow only in versionFormat. With GFID, they are a snapdir.Version.
	Snapshot uint64
	Under    fop.GFID
}

const (
	plainFormat   = 1
	versionFormat = 2 // for an inode under .snaps
	plainSize     = 28
)

// hashOf returns 64 bits that depend only on the text.
func hashOf(text string) uint64 {
	sum := sha256.Sum256([]byte(text))
	return binary.BigEndian.Uint64(sum[:])
}

// identify sets the id, which tells an export from all others, from an earlier one of that name, and from what it was
// before a snapshot was restored. It is also the fsid.
func (e *Export) identify() {
	e.id = hashOf(fmt.Sprintf("%s %s %d %s", e.Name, e.VolumeID, e.Timeline, e.SnapshotID))
}

func (h handle) bytes() []byte {
	b, _ := binary.Append(nil, binary.BigEndian, h) // it fails only for other types
	if h.Format == plainFormat {
		return b[:plainSize]
	}
	return b
}

// parseHandle returns errBadHandle for what no server has given out.
func parseHandle(b []byte) (h handle, err error) {
	padded := make([]byte, binary.Size(h))
	copy(padded, b)
	binary.Decode(padded, binary.BigEndian, &h)
	if h.Format != plainFormat && h.Format != versionFormat || len(h.bytes()) != len(b) || h.GFID.IsZero() {
		return h, errBadHandle
	}
	return h, nil
}

// handleOf returns the handle of an inode that the graph has just mentioned.
func (v *volume) handleOf(g fop.GFID) []byte {
	if version, ok := v.graph.Versions().VersionOf(g); ok {
		return handle{versionFormat, v.id, version.Real, version.Snapshot, version.Under}.bytes()
	}
	return handle{Format: plainFormat, Export: v.id, GFID: g}.bytes()
}

// inodeOf returns the GFID that a handle of the session's export has in the graph.
//
// A client that is confined to directories gets EACCES under .snaps, where they may have had another tenant's files.
func (s *session) inodeOf(ctx context.Context, h handle) (fop.GFID, error) {
	versions := s.volume.graph.Versions()
	switch _, virtual := versions.VersionOf(h.GFID); {
	case h.Format == plainFormat && !virtual:
		return h.GFID, nil
	case s.confined:
		return fop.GFID{}, syscall.EACCES
	case virtual: // handleOf makes no such handle
		return fop.GFID{}, syscall.ESTALE
	}
	return versions.Show(ctx, snapdir.Version{Snapshot: h.Snapshot, Under: h.Under, Real: h.GFID})
}
