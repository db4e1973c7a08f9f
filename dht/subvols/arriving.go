package subvols

import (
	"slices"
	"sync/atomic"
)

// After add-brick, some clients keep using the old list of subvolumes for a while. Their rmdir would leave a copy on
// the new subvolume, from which the directory would later reappear. So an arriving subvolume (option
// arriving-subvolumes) gets no copies of directories.
//
// Once all clients know the subvolume, they receive a volfile without that option, but not at the same moment. The
// first ones start using the subvolume, and the others must then use it too. So a client also ends the arrival as soon
// as it finds anything there.

// arrivals records which subvolumes are arriving. An entry only ever changes from true to false.
type arrivals []atomic.Bool

// Has reports whether subvolume i is arriving.
func (a arrivals) Has(i int) bool { return a[i].Load() }

// Any reports whether any subvolume is arriving.
func (a arrivals) Any() bool {
	for i := range a {
		if a.Has(i) {
			return true
		}
	}
	return false
}

// End ends the arrival of subvolume i, because it has an inode other than the root, or a range in the root's layout.
func (a arrivals) End(i int) {
	if a.Has(i) { // every lookup calls End, so avoid a needless store
		a[i].Store(false)
	}
}

// WithCopies returns the subvolumes that should have a copy of every directory, except those in skip.
func (v *Volume) WithCopies(skip ...int) []int {
	return slices.DeleteFunc(slices.Collect(v.Except(skip...)), v.Arriving.Has)
}
