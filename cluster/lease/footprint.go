package lease

import "github.com/gofs/gofs/xlators/fop"

// A Footprint is what an operation touches. Two operations of this client that do not commute would reach the bricks in
// different orders, and copies would differ; so the second waits for the first.
type Footprint struct {
	start, end   int64 // range of data, inclusive; end < start: none
	attributes   bool
	allNames     bool
	name1, name2 string
	exclusive    bool
}

// Nothing is the footprint of an operation that commutes with all others, such as fsync. No change has it,
// not even a write of no bytes, which still sets the file's times.
var Nothing = Footprint{start: -1, end: -2}

// Range is the footprint of a change of data from byte start to byte end.
func Range(start, end int64) Footprint { return Footprint{start: start, end: end} }

// Attributes is the footprint of a change of attributes.
func Attributes() Footprint { return Footprint{end: -1, attributes: true} }

// Names is the footprint of a namespace operation on up to two names. Empty ones are ignored.
func Names(a, b string) Footprint { return Footprint{end: -1, name1: a, name2: b} }

// AllNames is the footprint of an operation that excludes all namespace operations in a directory.
func AllNames() Footprint { return Footprint{end: -1, allNames: true} }

// Exclusive returns f for an operation that cannot be done under a shared lease, for example because it relies on a
// size or version that was read when the lease was granted.
func (f Footprint) Exclusive() Footprint { f.exclusive = true; return f }

// sortedNames returns the names of a namespace operation, and just "" for any other.
func (f Footprint) sortedNames() []string {
	if f.name2 == "" || f.name2 == f.name1 {
		return []string{f.name1}
	}
	return []string{min(f.name1, f.name2), max(f.name1, f.name2)}
}

func (f Footprint) changesNames() bool { return f.allNames || f.name1 != "" || f.name2 != "" }

func (f Footprint) conflicts(o Footprint) bool {
	if f.start <= o.end && o.start <= f.end {
		return true
	}
	if f.attributes && o.attributes || f.allNames && o.changesNames() || o.allNames && f.changesNames() {
		return true
	}
	same := func(a, b string) bool { return a != "" && a == b }
	return same(f.name1, o.name1) || same(f.name1, o.name2) || same(f.name2, o.name1) || same(f.name2, o.name2)
}

// Span is the data that an operation with this footprint changes.
func (f Footprint) Span() fop.Span {
	switch {
	case f.end < f.start:
		return fop.Span{}
	case f.end == fop.From(0).End:
		return fop.From(f.start)
	}
	return fop.Span{Off: f.start, End: f.end + 1}
}
