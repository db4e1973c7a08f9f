// Package placement decides which set a directory's names go to. It is pure; docs/design/placement.md has the reasons.
//
// A directory is narrow if one set, its home, has the whole hash range, and wide if all sets share it. A client chooses
// the home of a new directory (this file), and widens one that has outgrown it (widen.go). A rebalance gives subtrees
// other homes (balance.go).
package placement

import (
	"math"
	"slices"
	"strings"
)

// Wide takes the place of the home of a directory that has none.
const Wide = -1

// A Set is what a client knows about a subvolume.
type Set struct {
	Open       bool    // it is online, is not being removed, and has space and inodes to spare
	Size, Free uint64  // in bytes; 0 if unknown
	Load       float64 // how many clients have lately been waiting for it, on average
}

// Sets are the subvolumes of a volume.
type Sets []Set

// A set is ahead, or far ahead, if it is fuller than the emptiest by such a share of its size.
const ahead, farAhead = 0.02, 0.04

// leastOverload is the load below which no set is overloaded.
const leastOverload = 2

// IsMuchTheSame reports whether a set has changed too little to become ahead or overloaded by its own doing.
func IsMuchTheSame(then, now Set) bool {
	return now.Size == then.Size && math.Abs(now.fill()-then.fill()) < ahead/4 && now.Load < leastOverload
}

// treeDepth is how far below the root a directory can begin a tree: /mail/example.org/anna still does.
const treeDepth = 3

// A NewDir is a directory that is about to be made.
type NewDir struct {
	Name   string
	Hashed int  // the set to which the name hashes in the parent
	Young  bool // the same client has made the parent moments ago
	// Turn is the directory's number among those that begin a tree, in the whole volume. It is 0 for any other.
	Turn uint64
	Lot  uint64 // random
}

// NearRoot reports whether a new directory in parent is near enough to the root to begin a tree. It is not if parentOf
// does not know an ancestor.
func NearRoot[D comparable](parent, root D, parentOf func(D) (D, bool)) bool {
	for depth := 1; parent != root; depth++ {
		known := depth < treeDepth
		if known {
			parent, known = parentOf(parent)
		}
		if !known {
			return false
		}
	}
	return true
}

// IsMaildirPart reports whether a directory may be one of the three between which a maildir renames every message.
func IsMaildirPart(name string) bool { return name == "tmp" || name == "new" || name == "cur" }

// MayBeginTree reports whether d needs a Turn if it is near the root. A hidden directory, such as .git or a mail
// folder, is part of its parent's tree.
func (ss Sets) MayBeginTree(d NewDir) bool { return !ss.keeps(d) && !strings.HasPrefix(d.Name, ".") }

// keeps reports whether d belongs so closely to its parent that it stays on a set that is ahead or overloaded.
func (ss Sets) keeps(d NewDir) bool {
	return ss[d.Hashed].Open && (IsMaildirPart(d.Name) || d.Young && ss.lead(d.Hashed, ss.leastFill()) <= farAhead)
}

// Home returns the set for a new directory, or Wide if none is open.
func (ss Sets) Home(d NewDir) int {
	if ss.keeps(d) {
		return d.Hashed
	}
	behind := ss.behind()
	calm := ss.calm(behind)
	switch {
	case len(behind) == 0:
		return Wide
	case d.Turn > 0: // regardless of the load, which would upset the order
		return behind[d.Turn%uint64(len(behind))]
	case slices.Contains(calm, d.Hashed):
		return d.Hashed
	case len(calm) == 0 && ss[d.Hashed].Open: // a set that was just added cannot take the work of all others
		return d.Hashed
	case len(calm) == 0:
		return pick(behind, d.Lot)
	case slices.Contains(behind, d.Hashed) && d.Lot%2 == 0: // if all left an overloaded set, it would go idle
		return d.Hashed
	}
	return pick(calm, d.Lot/2)
}

// pick draws lots, because all clients have the same figures, and would all choose the same best set.
func pick(sets []int, lot uint64) int { return sets[lot%uint64(len(sets))] }

// IsAhead reports whether a set is so much fuller than another that it should be spared what can go elsewhere.
func (ss Sets) IsAhead(i int) bool { return ss.lead(i, ss.leastFill()) > ahead }

// ForLargeFile returns the set for a large file whose name hashes to one that is ahead.
func (ss Sets) ForLargeFile(hashed int, lot uint64) int {
	if calm := ss.calm(ss.behind()); len(calm) > 0 {
		return pick(calm, lot)
	}
	return hashed
}

// behind lists the open sets that are not ahead.
func (ss Sets) behind() (sets []int) {
	least := ss.leastFill()
	for i, s := range ss {
		if s.Open && ss.lead(i, least) <= ahead {
			sets = append(sets, i)
		}
	}
	return sets
}

// calm returns those of some sets that are not overloaded.
func (ss Sets) calm(sets []int) []int {
	sum, open := 0.0, 0
	for _, s := range ss {
		if s.Open {
			sum, open = sum+s.Load, open+1
		}
	}
	// One client alone keeps a set busy, and would gain nothing on another. So two more have to be waiting than twice
	// the mean of the other sets.
	return slices.DeleteFunc(slices.Clone(sets), func(i int) bool {
		return open > 1 && ss[i].Load >= leastOverload+2*(sum-ss[i].Load)/float64(open-1)
	})
}

// leastFill returns the share of the emptiest open set that is used, or 1 if there is none.
func (ss Sets) leastFill() float64 {
	least := 1.0
	for _, s := range ss {
		if s.Open && s.Size > 0 {
			least = min(least, s.fill())
		}
	}
	return least
}

// lead returns how much fuller set i is than least.
func (ss Sets) lead(i int, least float64) float64 {
	if ss[i].Size == 0 {
		return 0
	}
	return ss[i].fill() - least
}

func (s Set) fill() float64 { return 1 - float64(s.Free)/float64(s.Size) }
