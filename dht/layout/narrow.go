package layout

import "math"

// Narrow returns the layout that gives the whole range to subvolume on, of n.
func Narrow(n, on int, commit uint32) Layout {
	l := make(Layout, n).WithCommit(commit)
	l[on].Stop = math.MaxUint32
	return l
}

// Home returns the subvolume that has the whole range, or -1 if the layout is not narrow.
func (l Layout) Home() int {
	if i := l.Search(0); i >= 0 && l[i].Stop == math.MaxUint32 {
		return i
	}
	return -1
}

// Widened returns a layout like those of New, without a commit hash, in which subvolume home has the hash keep if some
// rotation gives it that.
func Widened(shares []Share, home int, keep uint32) Layout {
	for rotation := range uint32(len(shares)) {
		if l := New(shares, rotation, 0, NoCommit); l[home].Has(keep) {
			return l
		}
	}
	return New(shares, 0, 0, NoCommit)
}
