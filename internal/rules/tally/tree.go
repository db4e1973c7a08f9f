package tally

import "github.com/gofs/gofs/xlators/fop"

// A Charge is what one inode counts for, and where. The zero value is an inode that does not count.
type Charge struct {
	// Parents are the directories in which it has names, as a fop.SortedSet. They are never modified. A deleted
	// file that is still open (Usage.Unlinked) has the limits that covered its last name instead.
	Parents []fop.GFID
	// Usage has either Files or Dirs set to 1. For a directory it does not include the contents.
	Usage fop.Usage
	// Unplaced says that the file has names of which there is no record, so that some directories do not count it.
	Unplaced bool
}

// A tree has the total usage below every directory. Inodes can be added in any order: a directory that is not known
// yet collects its contents, and passes them on when it gets its parent.
type tree struct {
	nodes map[fop.GFID]node
	// linked has the files with names in several directories, by the concatenated GFIDs of those. They are not in the
	// nodes' totals, because a common ancestor would count them twice.
	linked map[string]fop.Usage
	// waiting has the parents of directories that would be their own ancestors. Two concurrent renames can be reported
	// in the wrong order, and then the second report resolves the cycle.
	waiting map[fop.GFID]fop.GFID
	// unplaced is how many files are Charge.Unplaced.
	unplaced int
}

// A node is a directory. It has no pointers, so that millions of them cost the garbage collector nothing.
type node struct {
	parent  fop.GFID // zero if it has none, or none yet
	total   fop.Usage
	bytes   int64 // the part of total that is for the directory's own xattrs
	sole    int64 // the same for Usage.Sole
	counted bool  // total includes the directory itself
}

func newTree() *tree {
	return &tree{nodes: map[fop.GFID]node{}, linked: map[string]fop.Usage{}, waiting: map[fop.GFID]fop.GFID{}}
}

func (t *tree) parentOf(dir fop.GFID) fop.GFID { return t.nodes[dir].parent }

// change replaces the charge of the inode g.
func (t *tree) change(g fop.GFID, from, to Charge) {
	if from.Usage.Dirs == 0 && to.Usage.Dirs == 0 {
		t.addFile(from.Parents, from.Usage.Negated())
		t.addFile(to.Parents, to.Usage)
		if from.Unplaced {
			t.unplaced--
		}
		if to.Unplaced {
			t.unplaced++
		}
		return
	}
	n := t.nodes[g]
	t.add(n.parent, n.total.Negated())
	if n.counted {
		n.total.Dirs--
		n.total.Bytes -= n.bytes
		n.total.Sole -= n.sole
	}
	put(t.nodes, g, node{total: n.total.Plus(to.Usage), bytes: to.Usage.Bytes, sole: to.Usage.Sole,
		counted: to.Usage.Dirs > 0})
	if delete(t.waiting, g); len(to.Parents) > 0 {
		t.waiting[g] = to.Parents[0]
	}
	for dir, parent := range t.waiting {
		if !t.contains(dir, parent) {
			n := t.nodes[dir]
			n.parent = parent
			t.nodes[dir] = n
			t.add(parent, n.total)
			delete(t.waiting, dir)
		}
	}
}

func (t *tree) addFile(parents []fop.GFID, u fop.Usage) {
	if len(parents) == 1 {
		t.add(parents[0], u)
	} else if len(parents) > 1 {
		var key []byte
		for _, p := range parents {
			key = append(key, p[:]...)
		}
		put(t.linked, string(key), t.linked[string(key)].Plus(u))
	}
}

// add adds u to a directory and its ancestors.
func (t *tree) add(dir fop.GFID, u fop.Usage) {
	for !dir.IsZero() {
		n := t.nodes[dir]
		n.total = n.total.Plus(u)
		put(t.nodes, dir, n)
		dir = n.parent
	}
}

// contains reports whether inner is outer or lies below it.
func (t *tree) contains(outer, inner fop.GFID) bool {
	for !inner.IsZero() && inner != outer {
		inner = t.parentOf(inner)
	}
	return inner == outer
}

// eachLinked iterates over linked. The slice is valid for one iteration.
func (t *tree) eachLinked(yield func(parents []fop.GFID, u fop.Usage) bool) {
	var parents []fop.GFID
	for key, u := range t.linked {
		for parents = parents[:0]; key != ""; key = key[len(fop.GFID{}):] {
			parents = append(parents, fop.GFID([]byte(key[:len(fop.GFID{})])))
		}
		if !yield(parents, u) {
			return
		}
	}
}

// put stores a value in a map that has no zero values.
func put[K, V comparable](m map[K]V, key K, value V) {
	var zero V
	if value == zero {
		delete(m, key)
	} else {
		m[key] = value
	}
}
