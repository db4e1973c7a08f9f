package nfs

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"

	"github.com/gofs/gofs/xlators/fop"
)

// A handle names an inode to clients, which keep it for as long as they like. Its format therefore never changes
// (TestHandleFormat). It does not say which directory was mounted, since a client's rights do not depend on that.
type handle struct {
	Format uint32 // handleFormat
	Export uint64 // see Export.id
	GFID   fop.GFID
}

const handleFormat = 1

// hashOf returns 64 bits that depend only on the text.
func hashOf(text string) uint64 {
	sum := sha256.Sum256([]byte(text))
	return binary.BigEndian.Uint64(sum[:])
}

// id tells an export from all others, from an earlier one of that name, and from what it was before a snapshot was
// restored. It is also the fsid.
func (e *Export) id() uint64 {
	return hashOf(fmt.Sprintf("%s %s %d %s", e.Name, e.VolumeID, e.Timeline, e.SnapshotID))
}

func (h handle) bytes() []byte {
	b, _ := binary.Append(nil, binary.BigEndian, h) // it fails only for other types
	return b
}

// parseHandle returns errBadHandle for what no server has given out.
func parseHandle(b []byte) (h handle, err error) {
	if n, _ := binary.Decode(b, binary.BigEndian, &h); n != len(b) || h.Format != handleFormat || h.GFID.IsZero() {
		return h, errBadHandle
	}
	return h, nil
}
