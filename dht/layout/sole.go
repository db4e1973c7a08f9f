package layout

import "github.com/gofs/gofs/xlators/fop"

// SoleXattr marks a directory that was created with a single copy.
const SoleXattr = fop.SoleXattr

// SoleMark encodes SoleXattr.
func SoleMark(sole bool) fop.Xattr {
	x := fop.Xattr{Name: SoleXattr, Value: []byte{0}}
	if sole {
		x.Value[0] = 1
	}
	return x
}

// ReadSoleMark decodes SoleXattr. A malformed one counts as 0.
func ReadSoleMark(xs []fop.Xattr) (sole, present bool) {
	v, present := fop.XattrOf(xs, SoleXattr)
	return len(v) == 1 && v[0] == 1, present
}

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
