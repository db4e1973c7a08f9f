package layout

import (
	"cmp"
	"encoding/binary"
	"hash/fnv"
	"math"
	"slices"

	"github.com/gofs/gofs/xlators/fop"
)

// ReadVersion decodes the version in the named xattr. A missing or malformed one counts as 0.
func ReadVersion(xs []fop.Xattr, name string) uint64 {
	if v, _ := fop.XattrOf(xs, name); len(v) == 8 {
		return binary.BigEndian.Uint64(v)
	}
	return 0
}

// Version encodes a version as the named xattr.
func Version(name string, version uint64) fop.Xattr {
	return fop.Xattr{Name: name, Value: binary.BigEndian.AppendUint64(nil, version)}
}

// Read decodes a copy's entry from Xattr, VersionXattr and SoleXattr. The version is set even after an error.
func Read(xs []fop.Xattr) (Entry, error) {
	v, _ := fop.XattrOf(xs, Xattr)
	e, err := Parse(v)
	e.Version = ReadVersion(xs, VersionXattr)
	marked, _ := fop.ReadSoleMark(xs)
	e.Sole = marked && e.Start == 0 && e.Stop == math.MaxUint32 // an administrator may have set another range
	return e, err
}

// Expect returns the hash for a request that the brick is to refuse unless it still has the entry e.
func (e Entry) Expect(sum uint32) fop.NameHash {
	if e.Sole {
		return fop.IfSole()
	}
	return fop.NameHash{Known: true, Sum: sum, Commit: e.Commit, Versioned: true, Version: e.Version}
}

// Admits reports whether a brick that has the entry e may serve a request with the hash h. GlusterFS changes ranges
// and commit hashes without raising the version, so those are checked too.
func (e Entry) Admits(h fop.NameHash) bool {
	if h.Sole {
		return e.Sole
	}
	return e.Has(h.Sum) && (h.Commit == NoCommit || h.Commit == e.Commit) && (!h.Versioned || h.Version == e.Version)
}

// After returns l with a version that is higher than any in old.
func (l Layout) After(old Layout) Layout {
	last := slices.MaxFunc(old, func(a, b Entry) int { return cmp.Compare(a.Version, b.Version) }).Version
	now := slices.Clone(l)
	for i := range now {
		now[i].Version = last + 1
	}
	return now
}

// A Rename is the intent of a directory's rename, the value of RenameXattr. It counts as committed only on a copy that
// is at its destination, so it means nothing before the rename, or after GlusterFS has moved the copy elsewhere.
type Rename struct {
	Number uint64 // the operation's id: it rises with each rename of the directory. 0 means no record
	to     uint64 // a digest of the destination, because a name could fill the inode's space for xattrs
}

// ReadRename decodes RenameXattr. A missing or malformed one gives the zero Rename.
func ReadRename(xs []fop.Xattr) Rename {
	if v, _ := fop.XattrOf(xs, RenameXattr); len(v) == 16 {
		return Rename{binary.BigEndian.Uint64(v), binary.BigEndian.Uint64(v[8:])}
	}
	return Rename{}
}

// Next returns the record of the following rename.
func (r Rename) Next(to fop.Link) Rename { return Rename{r.Number + 1, digest(to)} }

// LeadsTo reports whether at is the rename's destination.
func (r Rename) LeadsTo(at fop.Link) bool { return r.Number > 0 && r.to == digest(at) }

// Xattr encodes r.
func (r Rename) Xattr() fop.Xattr {
	x := Version(RenameXattr, r.Number)
	x.Value = binary.BigEndian.AppendUint64(x.Value, r.to)
	return x
}

func digest(at fop.Link) uint64 {
	h := fnv.New64a()
	h.Write(at.Parent[:])
	h.Write([]byte(at.Name))
	return h.Sum64()
}
