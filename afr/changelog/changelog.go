// Package changelog decides which copies of an inode are good. It is the pure part of replication, without I/O, clocks
// or logging.
//
// Every copy has two kinds of counters in its xattrs, together called marks:
//
//   - dirty counts the changes to this copy that are in progress or were interrupted;
//   - pending, one per child, counts the changes that the child has missed. If it is not zero, the copy blames that
//     child.
//
// A Matrix holds the counters of all reachable copies. Matrix.Readable says which may be read, and Matrix.Direct which
// are healed from which. A NameVote decides what a name refers to when the copies of a directory disagree.
//
// The tests replay an example of each rule from testdata.
package changelog

import (
	"fmt"
	"slices"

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
	Quorum  quorum.Rule                          // needed to acknowledge a change; if zero, any one child
	Stores  quorum.Set                           // the children that store data; 0 means all
	Arbiter quorum.Set                           // that child, or none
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
	Versions   Versions
}

// NewMatrix returns the matrix of n children, of which none has replied yet. Copies of it share Pending.
func NewMatrix(n int, q quorum.Rule) Matrix {
	return Matrix{N: n, Quorum: q, Pending: make([][quorum.MaxBricks]changes.Counters, n)}
}

// Enter records child i's counters. value looks up an xattr of its copy, and pending has the key that blames each
// child. If a counter is malformed, it adds i to Unread and returns an error.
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
	if m.Quorum.Dispersed {
		m.enterVersions(i, value)
	}
	return err
}

// MarkKeys returns the names of all xattrs that Enter reads, given those of the pending counters.
func MarkKeys(q quorum.Rule, pending []string) []string {
	keys := append(slices.Clone(pending), DirtyKey, fop.GenerationXattr)
	if q.Dispersed {
		keys = append(keys, fop.FragmentXattr, fop.FragmentVersionXattr, fop.FragmentDirtyXattr)
	}
	return keys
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

// unknowing returns the children whose counters are unknown. blind is set if some are unreadable and together they are
// a quorum, which alone may know of a change.
func (m *Matrix) unknowing() (s quorum.Set, blind bool) {
	s = quorum.All(m.N)&^m.Replied | m.Unread
	return s, m.Unread != 0 && m.Quorum.Met(s)
}

// holders returns the children that store class k.
func (m *Matrix) holders(k changes.Class) quorum.Set {
	if k == changes.Data && m.Stores != 0 {
		return m.Stores
	}
	return quorum.All(m.N)
}

// Blamed returns the children that some copy blames in one of the classes. A copy can blame itself, for example until
// the healer has completed it.
func (m *Matrix) Blamed(classes ...changes.Class) quorum.Set {
	bad := m.Superseded
	for _, k := range classes {
		if bad |= m.Versions.Behind[k] & m.Replied; m.Trailed(k) != 0 {
			bad |= m.Arbiter
		}
	}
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

// Trailed returns the copies whose dirty count for class k includes fop.ArbiterTrails. They count as blaming the
// arbiter, and the arbiter's own copy as one of its accusers.
//
// A data brick that drops out of a lease keeps the mark, while the client goes on with the arbiter and blames that
// brick there. By then the arbiter has caught up. So the mark is void on a copy that the arbiter blames, or the two
// would be in split-brain whenever the third brick is offline.
func (m *Matrix) Trailed(k changes.Class) (s quorum.Set) {
	if m.Arbiter == 0 {
		return 0
	}
	arbiter := m.Arbiter.Lowest()
	for i := range (m.Replied &^ m.Superseded).Each {
		void := i != arbiter && m.Replied.Has(arbiter) && m.Pending[arbiter][i][k] != 0
		if k != changes.Data && int32(m.Dirty[i][k]) >= fop.ArbiterTrails && !void {
			s |= quorum.Of(i)
		}
	}
	return s
}

// DiscountTrailing subtracts the fop.ArbiterTrails in own, the caller's dirty marks, from the copies that have one. It
// returns own without them.
func (m *Matrix) DiscountTrailing(own changes.Counters) changes.Counters {
	for k := range own {
		trails := own[k] &^ (fop.ArbiterTrails - 1)
		own[k] -= trails
		for i := range m.Replied.Each {
			if int32(m.Dirty[i][k]) >= fop.ArbiterTrails {
				m.Dirty[i][k] -= trails
			}
		}
	}
	return own
}

// Readable returns the children whose copy may be read for class k:
//
//  1. Those that no copy blames.
//  2. If these are not a quorum, also those of BlamedInDoubt. Suppose A loses power and forgets that it stopped blaming
//     the healed B, and C blames A for what it lost. Without this rule only C would be readable, and the set would be
//     stuck until A is healed.
//  3. If none of the unblamed stores the class, the sources (Direct).
//
// The result is empty in a split-brain, or if the good copy may be on a child that did not reply. In an entry
// split-brain, however, all copies are readable, since healing merges them.
func (m *Matrix) Readable(k changes.Class) quorum.Set {
	good := m.Replied &^ m.Blamed(k)
	if _, blind := m.unknowing(); blind || k == changes.Data && m.ChangesLost() {
		good = 0
	}
	if good&m.holders(k) != 0 {
		if !m.Quorum.Met(good) {
			good |= m.BlamedInDoubt(k)
		}
		return good
	}
	d := m.Direct(k)
	switch {
	case d.Doubt == SplitBrain && k == changes.Entry:
		return m.Replied
	case d.Sources == 0: // an arbiter that is not blamed has no data to read
		return 0
	}
	return good | d.Sources
}
