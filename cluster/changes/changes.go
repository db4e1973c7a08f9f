// Package changes classifies and counts the changes to an inode, in the way that GlusterFS does. It does no I/O.
package changes

import (
	"encoding/binary"
	"fmt"
)

// Class is the kind of change that a counter counts.
type Class int

// The classes are those of GlusterFS, and so is the second meaning of Data.
const (
	// Data is a file's content. On a directory it means that any name may have been missed, so the healer compares them
	// all. With Entry alone, the index lists the missed names.
	Data Class = 0
	// Metadata is owner, mode, xattrs and times.
	Metadata Class = 1
	// Entry is the names in a directory.
	Entry Class = 2
)

// Classes is the number of classes.
const Classes = 3

func (c Class) String() string { return [Classes]string{"data", "metadata", "entry"}[c] }

// Counters is the value of trusted.afr.*: three BE32 counters, data, metadata, entry.
type Counters [Classes]uint32

// Size of encoded Counters.
const Size = 4 * Classes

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

// Negated returns -c, the xattrop delta that undoes c.
func (c Counters) Negated() Counters {
	for i := range c {
		c[i] = Back(c[i])
	}
	return c
}

// Back returns the delta that subtracts n, capped at what one xattrop can subtract (fop.Sum32).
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
