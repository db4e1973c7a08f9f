package fop

import (
	"iter"
	"math"
)

// A RangeTree has values for ranges of bytes, which may overlap. They are ordered by their start, and then by when they
// were added. It is an interval tree: an AVL tree in which each node knows the highest end below it. So finding, adding
// or removing a range takes logarithmic time. The zero value is empty; not safe for concurrent use.
type RangeTree[V any] struct {
	root  *rangeNode[V]
	len   int
	added uint64
}

// A rangeNode is an entry of a RangeTree.
type rangeNode[V any] struct {
	value       V
	start, end  uint64 // inclusive
	number      uint64 // orders equal starts
	reach       uint64 // the highest end in this subtree
	height      int
	left, right *rangeNode[V]
}

// Len returns the number of entries.
func (t *RangeTree[V]) Len() int { return t.len }

// Add enters v for the bytes from start to end, inclusive.
func (t *RangeTree[V]) Add(start, end uint64, v V) {
	t.len, t.added = t.len+1, t.added+1
	t.root = t.root.with(&rangeNode[V]{value: v, start: start, end: end, number: t.added, reach: end, height: 1})
}

// Within yields the values that have any byte from start to end, in order. None may be added or taken meanwhile.
func (t *RangeTree[V]) Within(start, end uint64) iter.Seq[*V] {
	return func(yield func(*V) bool) {
		t.root.visit(start, end, func(n *rangeNode[V]) bool { return yield(&n.value) }, nil)
	}
}

// All is Within for all bytes.
func (t *RangeTree[V]) All() iter.Seq[*V] { return t.Within(0, math.MaxUint64) }

// Covers reports whether every byte from start to end is in some entry.
func (t *RangeTree[V]) Covers(start, end uint64) (covered bool) {
	next := start
	t.root.visit(start, end, func(n *rangeNode[V]) bool {
		if n.start > next {
			return false
		}
		covered, next = n.end >= end, max(next, n.end+1)
		return !covered
	}, nil)
	return covered
}

// Take removes the entries between start and end for which pick returns true, and returns their values in order.
func (t *RangeTree[V]) Take(start, end uint64, pick func(*V) bool) (taken []V) {
	var nodes []*rangeNode[V]
	t.root.visit(start, end, func(n *rangeNode[V]) bool {
		if pick(&n.value) {
			nodes = append(nodes, n)
		}
		return true
	}, nil)
	for _, n := range nodes {
		t.root, t.len = t.root.without(n), t.len-1
		taken = append(taken, n.value)
	}
	return taken
}

// visit returns false if yield did. It counts the nodes that it looks at in steps, unless that is nil.
func (n *rangeNode[V]) visit(start, end uint64, yield func(*rangeNode[V]) bool, steps *int) bool {
	if n == nil || n.reach < start {
		return true
	} else if steps != nil {
		*steps++
	}
	if !n.left.visit(start, end, yield, steps) {
		return false
	}
	return n.start > end || (n.end < start || yield(n)) && n.right.visit(start, end, yield, steps)
}

func (n *rangeNode[V]) precedes(o *rangeNode[V]) bool {
	return n.start < o.start || n.start == o.start && n.number < o.number
}

// with returns the subtree n with the leaf o added.
func (n *rangeNode[V]) with(o *rangeNode[V]) *rangeNode[V] {
	switch {
	case n == nil:
		return o
	case o.precedes(n):
		n.left = n.left.with(o)
	default:
		n.right = n.right.with(o)
	}
	return n.balanced()
}

// without returns the subtree n with its node o removed.
func (n *rangeNode[V]) without(o *rangeNode[V]) *rangeNode[V] {
	switch {
	case o.precedes(n):
		n.left = n.left.without(o)
	case o != n:
		n.right = n.right.without(o)
	case n.right == nil:
		return n.left
	default:
		for n = o.right; n.left != nil; {
			n = n.left
		}
		rest := o.right.without(n)
		n.left, n.right = o.left, rest
	}
	return n.balanced()
}

// balanced returns the subtree n after a change that has made one of its sides at most two higher than the other.
func (n *rangeNode[V]) balanced() *rangeNode[V] {
	switch lean := n.lean(); {
	case lean > 1:
		if n.right.lean() < 0 {
			n.right = n.right.rotatedRight()
		}
		return n.rotatedLeft()
	case lean < -1:
		if n.left.lean() > 0 {
			n.left = n.left.rotatedLeft()
		}
		return n.rotatedRight()
	}
	return n.updated()
}

// lean returns how much higher the right side is.
func (n *rangeNode[V]) lean() (by int) {
	if n.right != nil {
		by = n.right.height
	}
	if n.left != nil {
		by -= n.left.height
	}
	return by
}

func (n *rangeNode[V]) rotatedLeft() *rangeNode[V] {
	top := n.right
	n.right = top.left
	top.left = n.updated()
	return top.updated()
}

func (n *rangeNode[V]) rotatedRight() *rangeNode[V] {
	top := n.left
	n.left = top.right
	top.right = n.updated()
	return top.updated()
}

// updated recomputes height and reach from the children, and returns n.
func (n *rangeNode[V]) updated() *rangeNode[V] {
	n.height, n.reach = 1, n.end
	for _, c := range [...]*rangeNode[V]{n.left, n.right} {
		if c != nil {
			n.height, n.reach = max(n.height, c.height+1), max(n.reach, c.reach)
		}
	}
	return n
}
