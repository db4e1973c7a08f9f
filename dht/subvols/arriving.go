package subvols

import (
	"slices"
	"sync/atomic"
)

// After add-brick, clients with the old list of subvolumes work on for a while. Their rmdir would leave a directory's
// copy on the new subvolume, and the directory would be back later. So a subvolume that arrives (option
// arriving-subvolumes) gets no copies of directories.
//
// When no such client is left, clients get a volfile without that option, not all at the same moment. The first of them
// put things on the subvolume, and the others need its copies then. So what is found there ends its arrival, too.

// arrivals has, by subvolume, whether it arrives. That only ever changes to false.
type arrivals []atomic.Bool

// Has reports whether subvolume i arrives.
func (a arrivals) Has(i int) bool { return a[i].Load() }

// Any reports whether some subvolume arrives.
func (a arrivals) Any() bool {
	for i := range a {
		if a.Has(i) {
			return true
		}
	}
	return false
}

// End notes that subvolume i has an inode besides the root, or a range of the root.
func (a arrivals) End(i int) {
	if a.Has(i) { // each lookup comes by: most only read
		a[i].Store(false)
	}
}

// WithCopies returns the subvolumes that are to have a copy of each directory, but for those given.
func (v *Volume) WithCopies(skip ...int) []int {
	return slices.DeleteFunc(slices.Collect(v.Except(skip...)), v.Arriving.Has)
}
