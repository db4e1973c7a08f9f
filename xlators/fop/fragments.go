package fop

import (
	"encoding/binary"
	"math"
	"syscall"
)

// The messages and xattrs of dispersed sets. docs/design/dispersal.md describes the protocol, xlators/brick/fragment is
// the brick's side of it, and package ec is the client's. Spans and sizes are in bytes of the file, not of a fragment.

// GlusterFS's xattrs on the bricks of a dispersed set. All numbers are 64 bits wide and big-endian.
const (
	// FragmentXattr is on every regular file, and holds Geometry.Config.
	FragmentXattr = "trusted.ec.config"
	// FragmentSizeXattr is the size of the file.
	FragmentSizeXattr = "trusted.ec.size"
	// FragmentVersionXattr is a Pair of versions. gofs advances only that of a regular file's data.
	FragmentVersionXattr = "trusted.ec.version"
	// FragmentDirtyXattr is a Pair that GlusterFS raises during a change, and leaves raised if a brick has missed it.
	// gofs only ever clears it.
	FragmentDirtyXattr = "trusted.ec.dirty"
)

// Rebuilding is set in the data version of a fragment that a healer has not completed.
const Rebuilding = 1 << 62

// ErrVersion is a brick's answer if it does not have the version of a fragment that a request needs.
const ErrVersion = syscall.EUCLEAN

// A Pair has one number for an inode's data (or a directory's names) and one for its metadata.
type Pair struct{ Data, Metadata uint64 }

// ParsePair decodes a Pair. A single number, as GlusterFS 3.6 wrote it, stands for both, and anything else for zeros.
func ParsePair(b []byte) Pair {
	if len(b) != 8 && len(b) != 16 {
		return Pair{}
	}
	return Pair{binary.BigEndian.Uint64(b), binary.BigEndian.Uint64(b[len(b)-8:])}
}

// PairOf returns the Pair with this name among xs.
func PairOf(xs []Xattr, name string) Pair {
	v, _ := XattrOf(xs, name)
	return ParsePair(v)
}

// Xattr encodes p under a name.
func (p Pair) Xattr(name string) Xattr {
	return Xattr{name, binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, p.Data), p.Metadata)}
}

// ChunkSize is how many bytes of each stripe a brick stores.
const ChunkSize = 512

// A Geometry says how a dispersed set divides files: each of its Bricks stores a fragment, and any Data of these
// fragments give the file back.
type Geometry struct{ Bricks, Data int }

// Valid reports whether there is some redundancy, and whether Data bricks are a majority.
func (g Geometry) Valid() bool { return g.Data < g.Bricks && g.Bricks < 2*g.Data && g.Data <= 16 }

// Stripe is the number of bytes that are encoded together.
func (g Geometry) Stripe() int64 { return int64(g.Data) * ChunkSize }

// Down rounds an offset down to a stripe boundary.
func (g Geometry) Down(off int64) int64 { return off - off%g.Stripe() }

// Up rounds an offset, which must not exceed MaxSize, up to a stripe boundary.
func (g Geometry) Up(off int64) int64 { return g.Down(off + (g.Stripe() - 1)) }

// MaxSize is the size of the largest file.
func (g Geometry) MaxSize() int64 { return g.Down(math.MaxInt64 - g.Stripe()) }

// Length returns how many bytes each fragment needs for the first size bytes of a file.
func (g Geometry) Length(size int64) int64 { return g.Up(size) / int64(g.Data) }

// Config returns FragmentXattr: format 0, algorithm 0, 8 bits per symbol, bricks, redundancy and the chunk size.
func (g Geometry) Config() Xattr {
	return Xattr{FragmentXattr, []byte{0, 0, 8, byte(g.Bricks), byte(g.Bricks - g.Data), 0, ChunkSize >> 8, 0}}
}

// A Version identifies the contents of a dispersed file. Only fragments of one version may be decoded together. Later
// versions have higher numbers, and a file that was never written has the zero Version.
type Version struct {
	Number uint64
	Size   int64
}

// Xattrs encodes v together with a metadata version.
func (v Version) Xattrs(metadata uint64) []Xattr {
	return []Xattr{{FragmentSizeXattr, binary.BigEndian.AppendUint64(nil, uint64(v.Size))},
		Pair{v.Number, metadata}.Xattr(FragmentVersionXattr)}
}

// A Change takes a fragment from one version to the next, atomically. It travels in a WritevReq, whose Data is the
// brick's share of Writes. All spans consist of whole stripes.
type Change struct {
	Prev     uint64
	PrevSize int64   // of the file, in version Prev; healers leave it out
	Next     Version // a healer that fills in a fragment leaves the version as it is
	// Rewind discards any versions after Prev. Otherwise Prev has to be the newest.
	Rewind   bool
	Zero     Span   // becomes a hole first; for a file that shrinks, exactly the stripes that it loses
	Allocate Span   // gets disk space, as from fallocate(2)
	Writes   []Span // in ascending order
}

// Spans returns the ranges whose contents the change replaces.
func (c *Change) Spans() []Span { return append([]Span{c.Zero}, c.Writes...) }

// A FragmentStep is what a FragmentReq asks for.
type FragmentStep uint8

const (
	// FragmentQuery only returns the state.
	FragmentQuery FragmentStep = iota + 1
	// FragmentNewest is FragmentQuery without the older versions, of which there can be thousands.
	FragmentNewest
	// FragmentChanges returns where the file has changed since Version.
	FragmentChanges
	// FragmentRewind discards the versions after Version.
	FragmentRewind
	// FragmentCommit discards all versions but Version, which must be durable on enough bricks to decode it.
	FragmentCommit
	// FragmentBegin starts rebuilding the fragment as Version. It then accepts changes, but cannot be read.
	FragmentBegin
	// FragmentFinish declares the rebuilt fragment complete, provided that it has followed all changes up to Version.
	FragmentFinish
	// FragmentAdopt clears FragmentDirtyXattr of any inode, and sets its versions of names and metadata to Adopted.
	FragmentAdopt
)

// FragmentReq inspects or manages the versions of a fragment.
type FragmentReq struct {
	Req
	GFID    GFID
	Step    FragmentStep
	Version Version
	Adopted Pair
}

// FragmentState answers a FragmentReq. It is empty for the steps that change something.
type FragmentState struct {
	// Versions are those that can be read, oldest first. There are none if the fragment is damaged or being rebuilt.
	Versions []Version
	Damaged  bool // it is too short, or its xattrs make no sense
	// Following is the version that a fragment under reconstruction has reached, and nil if it accepts no changes.
	Following *Version
	// Fresh says that the file was created with its contents, which are not known to have been durable yet.
	Fresh bool
	// Suspect says that a sync has failed on this brick, so its disk may not have what its page cache shows.
	Suspect bool
	Changed Spans
}
