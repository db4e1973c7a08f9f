package layout

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/gofs/gofs/xlators/fop"
)

// Xattr names of distribution.
const (
	Xattr           = fop.LayoutXattr
	LinktoXattr     = fop.LinktoXattr                    // value: subvolume name and a NUL
	MDSXattr        = "trusted.glusterfs.dht.mds"        // BE32, negative: attributes differ
	CommitHashXattr = "trusted.glusterfs.dht.commithash" // ASCII decimal and a NUL, on the root
	// VersionXattr is gofs's count of the changes to a directory's ranges, as BE64.
	VersionXattr = "trusted.glusterfs.dht.gofs-layout-version"
	// AttrVersionXattr is gofs's count of the attribute changes that some copy of a directory missed, as BE64.
	AttrVersionXattr = "trusted.glusterfs.dht.gofs-attr-version"
	// RenameXattr is gofs's record of a directory's latest rename; see Rename.
	RenameXattr = "trusted.glusterfs.dht.gofs-rename"
	// IntentXattr marks a linkto file that holds a name while gofs renames a file over it; see package intent. Its
	// value is the old name, as PARENT-GFID/NAME.
	IntentXattr = "trusted.glusterfs.dht.gofs-intent"
	// MigratingXattr is gofs's intent record, on a file that is migrating to the subvolume that LinktoXattr names.
	// Package migration defines its value.
	MigratingXattr = "trusted.glusterfs.dht.gofs-migrating"
	// ArrivedXattr is gofs's arrival record, which the target of a migration keeps until the source is retired.
	ArrivedXattr = "trusted.glusterfs.dht.gofs-arrived"
	// OriginalXattr marks a clone, and has the GFID of the file whose blocks it shares. It does not migrate.
	OriginalXattr = "trusted.glusterfs.dht.gofs-original"
	// BalancedXattr, on the first subvolume's root, has the ID of the last job that has given subtrees their homes.
	BalancedXattr = "trusted.glusterfs.dht.gofs-balanced"
)

// NoCommit is the commit hash that is never equal to a volume's: names may be anywhere.
const NoCommit = fop.NoCommit

// Hash types of a layout entry.
const (
	TypeDM     = 0 // normal
	TypeDMUser = 1 // set by the user; never rewritten
)

// An Entry is what one subvolume's copy of a directory says about its range: the value
// of trusted.glusterfs.dht, four BE32 words.
type Entry struct {
	Commit      uint32
	Type        uint32
	Start, Stop uint32 // inclusive; both 0: no range here
	Version     uint64 // stored separately, in VersionXattr
	Sole        bool   // stored separately, in SoleXattr
}

// InUse reports whether the entry has a range.
func (e Entry) InUse() bool { return e.Start != 0 || e.Stop != 0 }

// Has reports whether hash h is in e's range.
func (e Entry) Has(h uint32) bool { return e.InUse() && e.Start <= h && h <= e.Stop }

// Bytes encodes e.
func (e Entry) Bytes() []byte {
	b := make([]byte, 16)
	for i, w := range []uint32{e.Commit, e.Type, e.Start, e.Stop} {
		binary.BigEndian.PutUint32(b[4*i:], w)
	}
	return b
}

// Parse decodes the xattr's value.
func Parse(b []byte) (Entry, error) {
	if len(b) != 16 {
		return Entry{}, fmt.Errorf("a layout has %d bytes, want 16", len(b))
	}
	e := Entry{binary.BigEndian.Uint32(b), binary.BigEndian.Uint32(b[4:]), binary.BigEndian.Uint32(b[8:]),
		binary.BigEndian.Uint32(b[12:]), 0, false}
	if e.Type > TypeDMUser {
		return Entry{}, fmt.Errorf("a layout has hash type %d, which is unknown", e.Type)
	}
	if e.Start > e.Stop {
		return Entry{}, fmt.Errorf("a layout's range %08x-%08x is backwards", e.Start, e.Stop)
	}
	return e, nil
}

// A Layout is a directory's ranges, one Entry for each subvolume in volfile order.
type Layout []Entry

// Search returns the subvolume that owns hash h, or -1 in a hole.
func (l Layout) Search(h uint32) int {
	for i, e := range l {
		if e.Has(h) {
			return i
		}
	}
	return -1
}

// Whole reports whether the ranges tile 0..ffffffff exactly.
func (l Layout) Whole() bool {
	used := slices.DeleteFunc(slices.Clone(l), func(e Entry) bool { return !e.InUse() })
	slices.SortFunc(used, func(a, b Entry) int {
		switch {
		case a.Start < b.Start:
			return -1
		case a.Start > b.Start:
			return 1
		}
		return 0
	})
	next := uint64(0)
	for _, e := range used {
		if uint64(e.Start) != next {
			return false
		}
		next = uint64(e.Stop) + 1
	}
	return next == 1<<32
}

// WithCommit returns the layout with another commit hash.
func (l Layout) WithCommit(commit uint32) Layout {
	now := slices.Clone(l)
	for i := range now {
		now[i].Commit = commit
	}
	return now
}

// Commit returns the commit hash if all entries in use have the same, else NoCommit.
func (l Layout) Commit() uint32 {
	c, first := uint32(NoCommit), true
	for _, e := range l {
		if !e.InUse() {
			continue
		}
		if !first && e.Commit != c {
			return NoCommit
		}
		c, first = e.Commit, false
	}
	return c
}

// A Share describes a subvolume for the purpose of computing a layout.
type Share struct {
	Name   string // of the subvolume; ranges are dealt in the order of names
	Able   bool   // it is up and not being removed
	Chunks uint32 // its size in MiB; if any is 0 (unknown), all ranges are equal
}

// New deals ranges to shares for a directory whose path (or GFID) hashes to rotation. Larger subvolumes get larger
// ranges. spread, if not 0, limits how many subvolumes take part.
func New(shares []Share, rotation uint32, spread int, commit uint32) Layout {
	return deal(shares, turns(shares, rotation, spread), commit)
}

// turns lists the shares that take part, in the order in which they get their ranges.
func turns(shares []Share, rotation uint32, spread int) []int {
	order := make([]int, len(shares))
	for i := range order {
		order[i] = i
	}
	if len(order) == 0 {
		return nil
	}
	slices.SortFunc(order, func(a, b int) int { return strings.Compare(shares[a].Name, shares[b].Name) })
	first := int(rotation % uint32(len(order)))
	order = slices.Concat(order[first:], order[:first])
	order = slices.DeleteFunc(order, func(i int) bool { return !shares[i].Able })
	if spread > 0 && spread < len(order) {
		order = order[:spread]
	}
	return order
}

// deal assigns adjacent ranges in proportion to the shares' weights, and gives the remainder to the last one.
// (GlusterFS instead sums the weights of the first subvolumes by name, so its ranges overlap if the sizes differ and
// not every subvolume takes part.)
func deal(shares []Share, order []int, commit uint32) Layout {
	l := make(Layout, len(shares))
	for i := range l {
		l[i].Commit = commit
	}
	known := !slices.ContainsFunc(order, func(i int) bool { return shares[i].Chunks == 0 })
	weight := func(i int) uint32 {
		if !known {
			return 1
		}
		return shares[i].Chunks
	}
	total := uint64(0)
	for _, i := range order {
		total += uint64(weight(i))
	}
	chunk := float64(math.MaxUint32) / float64(total)
	start := uint32(0)
	for k, i := range order {
		size := uint32(chunk * float64(weight(i)))
		if k == len(order)-1 {
			l[i].Start, l[i].Stop = start, math.MaxUint32
		} else if size > 1 { // a disk that is tiny beside the others gets nothing
			l[i].Start, l[i].Stop = start, start+size-1
			start += size
		}
	}
	return l
}
