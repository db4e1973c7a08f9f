package layout

import "github.com/gofs/gofs/xlators/fop"

// SoleXattr marks a directory that was created with a single copy.
const SoleXattr = fop.SoleXattr

// SoleOn returns the layout of any directory whose sole copy is on subvolume on, of n.
func SoleOn(n, on int) Layout {
	l := Narrow(n, on, NoCommit)
	l[on].Sole = true
	return l
}

// Sole returns the subvolume that has the directory's sole copy, or -1 if it is distributed.
func (l Layout) Sole() int {
	for i := range l {
		if l[i].Sole {
			return i
		}
	}
	return -1
}
