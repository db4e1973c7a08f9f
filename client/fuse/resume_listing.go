package fuse

import (
	"hash/fnv"
	"math"
	"syscall"

	gofuse "github.com/hanwen/go-fuse/v2/fuse"

	"github.com/gofs/gofs/client/recovery"
	"github.com/gofs/gofs/xlators/fop"
)

// The offsets that an earlier process has given may be another brick's, and say nothing of files that have migrated
// since. So a listing that it began starts again, and leaves out the names that the Memory has.

// A listingProgress is an open directory's part in that. dirHandle.mu guards it.
type listingProgress struct {
	// inherited is how many of the Memory's entries are an earlier process's. It is unknownCount before the first call.
	inherited int
	given     map[uint64]bool   // their names
	added     []recovery.Listed // in this call
}

const unknownCount = math.MaxInt

func hashOfName(name string) uint64 {
	h := fnv.New64a()
	h.Write([]byte(name))
	return h.Sum64()
}

// wasGiven reports whether an earlier process has listed a name.
func (t *listingProgress) wasGiven(name string) bool {
	return t.given != nil && t.given[hashOfName(name)]
}

// recording returns add for entries that are to go into the Memory.
func (t *listingProgress) recording(add func(*fop.Dirent) bool) func(*fop.Dirent) bool {
	return func(e *fop.Dirent) bool {
		fits := add(e)
		if fits {
			t.added = append(t.added, recovery.Listed{Name: hashOfName(e.Name), Off: e.Off})
		}
		return fits
	}
}

// list is listFrom with the Memory's help.
func (b *Bridge) list(in *gofuse.ReadIn, plus bool, add func(*fop.Dirent) bool) gofuse.Status {
	h := b.dir(in.Fh)
	if h == nil {
		return gofuse.EBADF
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	t, off := &h.progress, in.Offset
	count, lost := b.memory.ListFrom(in.Fh, off)
	switch {
	case lost && t.inherited == unknownCount:
		b.log.Error("a listing was too long to be carried on after the mount's process restarted; list it again",
			"gfid", h.node.gfid.String())
		return gofuse.Status(syscall.EIO)
	case lost:
		return b.listFrom(h, in, off, plus, add)
	case count < 0: // the offset is from another handle, as with the kernel's NFS server
		*t = listingProgress{}
		return b.listFrom(h, in, off, plus, add)
	case count == 0:
		t.inherited, t.given = 0, nil
	case count <= t.inherited:
		t.inherited, t.given, off = count, b.memory.ListedNames(in.Fh), 0
	}
	t.added = t.added[:0]
	st := b.listFrom(h, in, off, plus, t.recording(add))
	b.memory.AddListed(in.Fh, t.added)
	return st
}
