package fop

// Trailing is what the data bricks have made of a request that the arbiter gets later.
type Trailing struct {
	// GID and Mode are those of a new inode, which depend on its directory. Both are zero if they are not known.
	GID, Mode uint32
}

// ArbiterTrails is added to a dirty count for metadata or entries by a lease whose changes are acknowledged before the
// arbiter has them. For as long as it is there, the arbiter may lack such changes. The lease subtracts it together with
// its dirty mark (docs/design/replication.md, "A slow arbiter").
const ArbiterTrails = 1 << 16

// DirtyMarks returns how many dirty marks one counter of a delta adds, not counting ArbiterTrails. It is negative if
// the delta removes some.
func DirtyMarks(delta uint32) int { return int(int16(delta)) }
