package quorum

import (
	"fmt"
	"strconv"
	"strings"
)

// Type is option quorum-type.
type Type int

const (
	None    Type = iota // one child is enough
	Auto                // a majority, or exactly half including the first child
	Fixed               // at least Rule.Count children
	Witness             // None for two children, but the pool lets only one serve alone (xlators/brick/witness)
)

// A Rule says which sets of children are a quorum.
type Rule struct {
	N     int
	Type  Type
	Count int
	// Dispersed says that a file survives only if a quorum keeps it, because each child has just a fragment.
	Dispersed bool
	// Alone returns the child of a witnessed pair that the client may use alone now, if any. A healer has none.
	Alone func() Set
}

// Witnessed reports whether the rule is of type Witness.
func (q Rule) Witnessed() bool { return q.Type == Witness }

// Entitles reports whether a client may go ahead with the children in s now: trust their answers, count their locks,
// and acknowledge what they have done. That is Met, except that one child of a witnessed pair has to be Alone.
//
// What is found on the bricks is judged by Met, since either child may have been alone when it was stored.
func (q Rule) Entitles(s Set) bool {
	if q.Witnessed() && q.Alone != nil {
		return s == All(q.N) || s&q.Alone() != 0
	}
	return q.Met(s)
}

// Prevails reports whether no quorum can go ahead without a child in s from now on, except one that has been healed
// from it. That is InAllQuorums, or that s has the child of a witnessed pair which the client may use alone.
func (q Rule) Prevails(s Set) bool {
	return q.InAllQuorums(s) || q.Witnessed() && q.Alone != nil && s&q.Alone() != 0
}

// Excusing returns what s counts as for an inode that the children in lacking have said that they do not have. In a
// witnessed pair such a child cannot get ahead of s, and so need not be left behind first.
func (q Rule) Excusing(s, lacking Set) Set {
	if q.Witnessed() && s != 0 {
		return s | lacking
	}
	return s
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

// Divides reports whether two disjoint sets can both be quorums, so that each can make changes that the other misses.
// With a witness they take turns, and are healed in between. Without one that causes a split-brain.
func (q Rule) Divides() bool {
	switch q.Type {
	case Auto:
		return false
	case Fixed:
		return 2*q.Count <= q.N
	}
	return q.N > 1
}

// InAllQuorums reports whether every quorum includes a child in s.
func (q Rule) InAllQuorums(s Set) bool { return !q.Met(All(q.N) &^ s) }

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
	case typ == "witness" && n == 2: // only volfiles have it
		q.Type = Witness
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
