package quorum

import (
	"fmt"
	"strconv"
	"strings"
)

// Type is option quorum-type.
type Type int

const (
	None  Type = iota // one child is enough
	Auto              // a majority, or exactly half including the first child
	Fixed             // at least Rule.Count children
)

// A Rule says which sets of children are a quorum.
type Rule struct {
	N     int
	Type  Type
	Count int
	// Dispersed says that a file survives only if a quorum keeps it, because each child has just a fragment.
	Dispersed bool
}

// Met reports whether s is a quorum.
func (q Rule) Met(s Set) bool {
	n := s.Len()
	switch q.Type {
	case Auto:
		return 2*n > q.N || 2*n == q.N && s.Has(0)
	case Fixed:
		return n >= q.Count
	}
	return n >= 1
}

// Divides reports whether two disjoint sets can both be quorums. Each could then make changes that the other misses,
// causing a split-brain.
func (q Rule) Divides() bool {
	switch q.Type {
	case Auto:
		return false
	case Fixed:
		return 2*q.Count <= q.N
	}
	return q.N > 1
}

// Binds reports whether every quorum includes a child in s.
func (q Rule) Binds(s Set) bool { return !q.Met(All(q.N) &^ s) }

// Parse parses the options quorum-type and quorum-count for n children, and fails if they are invalid. The default is
// auto for three or more children, and otherwise none.
func Parse(typ, count string, n int) (Rule, error) {
	q := Rule{N: n}
	if count != "" {
		c, err := strconv.ParseInt(strings.TrimSpace(count), 0, 32)
		if err != nil {
			return q, fmt.Errorf("invalid number format %q in option \"quorum-count\"", count)
		}
		q.Count = int(c)
	}
	switch {
	case typ == "none" || typ == "" && n < 3:
	case typ == "auto" || typ == "":
		q.Type = Auto
	case typ != "fixed":
		return q, fmt.Errorf("option quorum-type %s: '%s' is not valid (possible options are none, auto, fixed.)", typ,
			typ)
	case q.Count < 1 || q.Count > n:
		return q, fmt.Errorf("quorum-count %d is out of range [1 - %d]", q.Count, n)
	default:
		q.Type = Fixed
	}
	return q, nil
}

// Dispersed returns the rule for a dispersed set of n children: as many as it takes to decode a file.
func Dispersed(n, redundancy int) Rule {
	return Rule{N: n, Type: Fixed, Count: n - redundancy, Dispersed: true}
}
