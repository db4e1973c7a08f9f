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
	Auto              // more than half; of an even number exactly half with the first
	Fixed             // Count
)

// A Rule says which sets of children may act.
type Rule struct {
	N     int
	Type  Type
	Count int
}

// Met reports whether s may act.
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

// Divides reports whether two sets without a common child may both act: each could then make changes that the other
// misses, so that both blame each other.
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

// Parse reads options quorum-type and quorum-count of a set of n children. Without a type
// it is auto for three and more, else none.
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
