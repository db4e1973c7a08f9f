package placement

// Limits say when a directory is crowded. They count its own entries, and nothing below them.
type Limits struct {
	Names uint64
	Bytes uint64
}

// The default limits. Widening costs a linkto file for most names, so it has to come early.
const (
	DefaultNames = 10_000
	DefaultBytes = 256 << 20
)

// Crowded reports whether a directory with so many names, and bytes in its files, should be wide.
func (l Limits) Crowded(names, bytes uint64) bool { return names >= l.Names || bytes >= l.Bytes }

// Widens reports whether a narrow directory that is being added to should now become wide.
func (l Limits) Widens(ss Sets, home int, names, bytes uint64) bool {
	switch {
	case l.Crowded(names, bytes):
		return true
	case !ss[home].Open:
		return len(ss.behind()) > 0
	case len(ss.calm([]int{home})) == 0 && l.Crowded(10*names, 10*bytes): // a small one is hardly the cause
		return true
	}
	return ss.lead(home, ss.leastFill()) > farAhead
}

// MostNames is the largest directory that a client widens. A larger one is left to a rebalance, which moves the files
// instead of giving each a linkto file.
func (l Limits) MostNames() uint64 { return 10 * l.Names }

// IsLarge reports whether a file is so large that a linkto file costs nothing in comparison.
func (l Limits) IsLarge(size uint64) bool { return size >= l.Bytes/4 }

// Nobody keeps count of a directory, since its files may come from many clients that each live for a moment. Instead
// they count it now and then: on average four times while it grows to a limit. A file's lot is a random number.

// NameIsDue reports whether to count a directory after making a name in it. dirSize is the size of the directory itself
// on the brick, which no filesystem makes less than a byte for each name.
func (l Limits) NameIsDue(lot, dirSize uint64) bool {
	return dirSize >= l.Names && lot%max(l.Names/4, 1) == 0
}

// DisplacedIsDue is NameIsDue for a file that has had to go to another set than its directory's.
func DisplacedIsDue(lot uint64) bool { return lot%8 == 0 }

// IsSmall reports whether a file's growth is added to that of the client's other small files, for SumIsDue. So a little
// work never costs a count. For other files there is GrowthIsDue.
func (l Limits) IsSmall(size uint64) bool { return size < l.Bytes/256 }

// SumIsDue reports whether to count a directory in which a sum of bytes has risen from one value to another.
func (l Limits) SumIsDue(from, to uint64) bool {
	step := max(l.Bytes/4, 1)
	return from/step != to/step
}

// GrowthIsDue reports whether to count the directory of a file that has grown from one size to another.
func (l Limits) GrowthIsDue(lot, from, to uint64) bool {
	phase := lot % max(l.Bytes/4, 1)
	return from < l.Bytes && (to >= l.Bytes || l.SumIsDue(from+phase, to+phase))
}
