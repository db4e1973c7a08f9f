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
	"encoding/binary"
	"fmt"

	"github.com/gofs/gofs/cluster/members"

	"github.com/gofs/gofs/xlators/fop"
)

// Class is the kind of change that a counter counts.
type Class int

// The classes are those of GlusterFS, and so is the second meaning of Data.
const (
	// Data is a file's content. Of a directory, which has none, it says that any of its names may have been missed: the
	// healer compares all of them. Entry alone says that the index lists the names that were missed.
	Data Class = 0
	// Metadata is owner, mode, xattrs and times.
	Metadata Class = 1
	// Entry is the names in a directory.
	Entry Class = 2
)

// classes is the number of classes.
const classes = 3

func (c Class) String() string { return [classes]string{"data", "metadata", "entry"}[c] }

// DirtyKey is the xattr that says an operation may be in flight on this very copy.
const DirtyKey = fop.DirtyXattr

// KeyPrefix begins the name of each pending xattr; the rest is a pending name
// (<volume>-client-<N>, the blamed brick's brick-id).
const KeyPrefix = fop.MarkPrefix

// Counters is the value of trusted.afr.*: three BE32 counters, data, metadata, entry.
type Counters [classes]uint32

// Size of encoded Counters.
const Size = 4 * classes

// Parse decodes b; a missing xattr (nil) is all zero.
func Parse(b []byte) (Counters, error) {
	var c Counters
	if b == nil {
		return c, nil
	}
	if len(b) != Size {
		return c, fmt.Errorf("pending counters have %d bytes, want %d", len(b), Size)
	}
	for i := range c {
		c[i] = binary.BigEndian.Uint32(b[4*i:])
	}
	return c, nil
}

// Bytes encodes c.
func (c Counters) Bytes() []byte {
	b := make([]byte, Size)
	for i, v := range c {
		binary.BigEndian.PutUint32(b[4*i:], v)
	}
	return b
}

// Negated returns -c, as an xattrop that takes c back adds it.
func (c Counters) Negated() Counters {
	for i := range c {
		c[i] = Back(c[i])
	}
	return c
}

// Back is what to add to take back n, or, of absurdly many, as many as can be taken back at
// once (fop.Sum32).
func Back(n uint32) uint32 { return -min(n, 1<<31) }

// IsZero reports whether nothing is counted.
func (c Counters) IsZero() bool { return c == Counters{} }

// Total returns the sum of the counters.
func (c Counters) Total() uint32 { return c[Data] + c[Metadata] + c[Entry] }

// One returns counters with 1 for each class given.
func One(cs ...Class) Counters {
	var c Counters
	for _, k := range cs {
		c[k] = 1
	}
	return c
}

// MaxReplicas is the largest replica set.
const MaxReplicas = 16

type (
	Set    = members.Set
	Quorum = members.Quorum
)

const (
	QuorumNone  = members.QuorumNone
	QuorumAuto  = members.QuorumAuto
	QuorumFixed = members.QuorumFixed
)

type QuorumType = members.QuorumType

func All(n int) Set                                        { return members.All(n) }
func Of(i int) Set                                         { return members.Of(i) }
func ParseQuorum(typ, count string, n int) (Quorum, error) { return members.ParseQuorum(typ, count, n) }

// A Matrix holds what each child of a replica set says about one inode.
type Matrix struct {
	N       int
	Quorum  Quorum                  // by which changes are acknowledged; its zero value: by any child
	Stores  Set                     // children that hold a file's data, so not the arbiter; none given: all
	Replied Set                     // children whose row is known
	Pending [][MaxReplicas]Counters // Pending[i][j]: i says that j missed changes
	Dirty   [MaxReplicas]Counters
	// Unread are the children of Replied whose marks cannot be read. They count as blaming themselves.
	Unread     Set
	Generation [MaxReplicas]fop.Generation
	// Superseded are the children of Replied whose generation differs from that of a majority. They count as blamed by
	// it for everything, and their own counters, which are about another inode, are ignored. Generation 0 supersedes
	// nothing, because the copies that GlusterFS's healer creates start out with it.
	Superseded Set
}

// NewMatrix returns the matrix of n children, of which none has replied yet. Copies of it share Pending.
func NewMatrix(n int, q Quorum) Matrix {
	return Matrix{N: n, Quorum: q, Pending: make([][MaxReplicas]Counters, n)}
}

// Enter enters what child i says; value returns an xattr of its copy, if there is one,
// and pending are the keys that blame each child. The error tells what could not be read.
func (m *Matrix) Enter(i int, pending []string, value func(key string) ([]byte, bool)) error {
	m.Replied |= Of(i)
	generation, _ := value(fop.GenerationXattr)
	m.Generation[i] = fop.ParseGeneration(generation)
	for j := range m.Replied.Each {
		if g := m.Generation[j]; g != 0 && !m.Quorum.Divides() && 2*m.OfGeneration(g).Len() > m.N {
			m.Superseded = m.Replied &^ m.OfGeneration(g)
		}
	}
	var err error
	parse := func(key string) Counters {
		v, there := value(key)
		if there && v == nil {
			v = []byte{}
		}
		c, e := Parse(v)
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
		m.Unread |= Of(i)
		m.Pending[i] = [MaxReplicas]Counters{}
		m.Pending[i][i] = One(Data, Metadata, Entry)
	}
	return err
}

// OfGeneration returns the children whose copy is of generation g.
func (m *Matrix) OfGeneration(g fop.Generation) (s Set) {
	for i := range m.Replied.Each {
		if m.Generation[i] == g {
			s |= Of(i)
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
func (m *Matrix) unknowing() (s Set, blind bool) {
	s = All(m.N)&^m.Replied | m.Unread
	return s, m.Unread != 0 && m.Quorum.Met(s)
}

// holders returns the children whose copy holds what class k is about.
func (m *Matrix) holders(k Class) Set {
	if k == Data && m.Stores != 0 {
		return m.Stores
	}
	return All(m.N)
}

// Blamed returns the children that some copy blames for missed changes of one of the classes. A copy that
// blames itself was begun by the healer, and is not finished.
func (m *Matrix) Blamed(classes ...Class) Set {
	bad := m.Superseded
	for i := range (m.Replied &^ m.Superseded).Each {
		for j := range m.N {
			for _, k := range classes {
				if m.Pending[i][j][k] != 0 {
					bad |= Of(j)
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
func (m *Matrix) Readable(k Class) Set {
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
	case d.Doubt == Split && k == Entry:
		return m.Replied
	case d.Sources == 0: // an arbiter that is not blamed has no data to read
		return 0
	}
	return good | d.Sources
}
