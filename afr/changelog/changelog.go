// Package changelog decides which copies of an inode are right. It is the pure part of replication: no I/O, no clock,
// no logger.
//
// Every copy of an inode has counters in its xattrs:
//
//   - dirty: so many changes are under way, or were interrupted, on this very copy;
//   - pending, one for each child of the replica set: that child missed so many changes. The copy blames the child.
//
// A Matrix holds the counters of all copies that could be read. Matrix.Readable and Matrix.Direct say which copies may
// be read, and which ones are healed from which. A NameVote decides what a name refers to when copies of a directory
// disagree. A Quorum says which children may act without the others.
//
// testdata has an example for each rule, which the tests replay.
package changelog

import (
	"fmt"

	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
)

// DirtyKey is the xattr that says an operation may be in flight on this very copy.
const DirtyKey = fop.DirtyXattr

// KeyPrefix begins the name of each pending xattr; the rest is a pending name
// (<volume>-client-<N>, the blamed brick's brick-id).
const KeyPrefix = fop.MarkPrefix

// A Matrix holds what each child of a replica set says about one inode.
type Matrix struct {
	N       int
	Quorum  quorum.Rule                          // by which changes are acknowledged; its zero value: by any child
	Stores  quorum.Set                           // the children that store data; 0 means all
	Replied quorum.Set                           // children whose row is known
	Pending [][quorum.MaxBricks]changes.Counters // Pending[i][j]: i says that j missed changes
	Dirty   [quorum.MaxBricks]changes.Counters
	// Unread are the children of Replied whose marks cannot be read. They count as blaming themselves.
	Unread     quorum.Set
	Generation [quorum.MaxBricks]fop.Generation
	// Superseded are the children of Replied whose generation differs from that of a majority. They count as blamed by
	// it for everything, and their own counters, which are about another inode, are ignored. Generation 0 supersedes
	// nothing, because the copies that GlusterFS's healer creates start out with it.
	Superseded quorum.Set
}

// NewMatrix returns the matrix of n children, of which none has replied yet. Copies of it share Pending.
func NewMatrix(n int, q quorum.Rule) Matrix {
	return Matrix{N: n, Quorum: q, Pending: make([][quorum.MaxBricks]changes.Counters, n)}
}

// Enter enters what child i says; value returns an xattr of its copy, if there is one,
// and pending are the keys that blame each child. The error tells what could not be read.
func (m *Matrix) Enter(i int, pending []string, value func(key string) ([]byte, bool)) error {
	m.Replied |= quorum.Of(i)
	generation, _ := value(fop.GenerationXattr)
	m.Generation[i] = fop.ParseGeneration(generation)
	for j := range m.Replied.Each {
		if g := m.Generation[j]; g != 0 && !m.Quorum.Divides() && 2*m.OfGeneration(g).Len() > m.N {
			m.Superseded = m.Replied &^ m.OfGeneration(g)
		}
	}
	var err error
	parse := func(key string) changes.Counters {
		v, there := value(key)
		if there && v == nil {
			v = []byte{}
		}
		c, e := changes.Parse(v)
		if e != nil {
			err = fmt.Errorf("%s: %w", key, e)
		}
		return c
	}
	for j, key := range pending {
		m.Pending[i][j] = parse(key)
	}
	m.Dirty[i] = parse(DirtyKey)
	if err != nil {
		m.Unread |= quorum.Of(i)
		m.Pending[i] = [quorum.MaxBricks]changes.Counters{}
		m.Pending[i][i] = changes.One(changes.Data, changes.Metadata, changes.Entry)
	}
	return err
}

// OfGeneration returns the children whose copy is of generation g.
func (m *Matrix) OfGeneration(g fop.Generation) (s quorum.Set) {
	for i := range m.Replied.Each {
		if m.Generation[i] == g {
			s |= quorum.Of(i)
		}
	}
	return s
}

// Mixed reports whether the copies are of different generations.
func (m *Matrix) Mixed() bool {
	return m.Replied != 0 && m.OfGeneration(m.Generation[m.Replied.Lowest()]) != m.Replied
}

// unknowing returns the children that do not say which copies they blame. blind: they are a quorum, so that only they
// may know of a change.
func (m *Matrix) unknowing() (s quorum.Set, blind bool) {
	s = quorum.All(m.N)&^m.Replied | m.Unread
	return s, m.Unread != 0 && m.Quorum.Met(s)
}

// holders returns the children whose copy holds what class k is about.
func (m *Matrix) holders(k changes.Class) quorum.Set {
	if k == changes.Data && m.Stores != 0 {
		return m.Stores
	}
	return quorum.All(m.N)
}

// Blamed returns the children that some copy blames for missed changes of one of the classes. A copy that
// blames itself was begun by the healer, and is not finished.
func (m *Matrix) Blamed(classes ...changes.Class) quorum.Set {
	bad := m.Superseded
	for i := range (m.Replied &^ m.Superseded).Each {
		for j := range m.N {
			for _, k := range classes {
				if m.Pending[i][j][k] != 0 {
					bad |= quorum.Of(j)
				}
			}
		}
	}
	return bad
}

// Readable returns the children whose copy may be read for class k:
//
//  1. those that no copy blames;
//  2. if these are no quorum, also those that only doubtful children blame (blamedInDoubt). Example: brick A lost
//     power, and forgot that it took back its blame of B, which was healed. C blames A for what A has forgotten.
//     Without this rule only C would be readable, and the set could do nothing until A is healed;
//  3. if there are none that hold the data, the sources (Direct).
//
// It is empty in a split-brain, and if the right copy may be on a child that did not reply. Exception: in a split-brain
// of names all copies may be read, since healing throws no name away.
func (m *Matrix) Readable(k changes.Class) quorum.Set {
	good := m.Replied &^ m.Blamed(k)
	if _, blind := m.unknowing(); blind {
		good = 0
	}
	if good&m.holders(k) != 0 {
		if !m.Quorum.Met(good) {
			good |= m.blamedInDoubt(k)
		}
		return good
	}
	d := m.Direct(k)
	switch {
	case d.Doubt == Split && k == changes.Entry:
		return m.Replied
	case d.Sources == 0: // an arbiter that is not blamed has no data to read
		return 0
	}
	return good | d.Sources
}
