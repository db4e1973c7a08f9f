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
