package directory

import (
	"github.com/gofs/gofs/xlators/fop"
)

// A Census counts a directory's own entries, for the decision whether to widen it.
type Census struct {
	Names uint64
	Bytes uint64 // with holes, since a sparse disk image is going to fill them
	// Largest is the hash of the largest file's name. A wide layout leaves that where it is.
	Largest uint32

	largestSize uint64
}

// Add counts an entry whose name has the given hash.
func (c *Census) Add(hash uint32, a *fop.Iatt) {
	if c.Names++; a.IsDir() {
		return
	}
	size := min(a.Size, 1<<50) // keeps the sum from overflowing
	if c.Bytes += size; size > c.largestSize || size == c.largestSize && hash > c.Largest {
		c.Largest, c.largestSize = hash, size
	}
}
