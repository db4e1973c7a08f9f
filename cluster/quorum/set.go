// Package quorum describes the bricks of a replicated or dispersed set, and which of them form a quorum. It does no
// I/O. A brick is called a child, and is identified by its position among the subvolumes in the volfile.
package quorum

import (
	"fmt"
	"math/bits"
)

// MaxBricks is the size of the largest set.
const MaxBricks = 16

// Set is a bitmask of children.
type Set uint16

// All returns the first n children.
func All(n int) Set { return Set(1)<<n - 1 }

// Of returns the set of one child.
func Of(i int) Set { return 1 << i }

// Has reports whether child i is in s.
func (s Set) Has(i int) bool { return s>>i&1 != 0 }

// Len counts the children in s.
func (s Set) Len() int { return bits.OnesCount16(uint16(s)) }

// Lowest returns the first child in s, or -1 if it is empty.
func (s Set) Lowest() int {
	for i := range s.Each {
		return i
	}
	return -1
}

// First returns a set with only the first child of s, if any.
func (s Set) First() Set { return s & -s }

// Each returns the children in s, lowest first.
func (s Set) Each(yield func(int) bool) {
	for ; s != 0; s &= s - 1 {
		if !yield(bits.TrailingZeros16(uint16(s))) {
			return
		}
	}
}

// LargestSide returns the largest group in s that agrees, or in a tie the one with the lowest child.
func (s Set) LargestSide(agree func(i, k int) bool) (most Set) {
	for i := range s.Each {
		var same Set
		for k := range s.Each {
			if agree(i, k) {
				same |= Of(k)
			}
		}
		if same.Len() > most.Len() {
			most = same
		}
	}
	return most
}

func (s Set) String() string { return fmt.Sprintf("%b", uint16(s)) }
