package dht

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

// has reports whether subvolume i arrives.
func (a arrivals) has(i int) bool { return a[i].Load() }

// any reports whether some subvolume arrives.
func (a arrivals) any() bool {
	for i := range a {
		if a.has(i) {
			return true
		}
	}
	return false
}

// end notes that subvolume i has an inode besides the root, or a range of the root.
func (a arrivals) end(i int) {
	if a.has(i) { // each lookup comes by: most only read
		a[i].Store(false)
	}
}

// withCopies returns the subvolumes that are to have a copy of each directory, but for those given.
func (d *distribute) withCopies(skip ...int) []int {
	return slices.DeleteFunc(slices.Collect(d.except(skip...)), d.arriving.has)
}
