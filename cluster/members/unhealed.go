package members

import (
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
)

// Unhealed is why something cannot be done although enough bricks are up: too few copies of an inode are good, and
// one is good to heal the others from.
type Unhealed struct {
	GFID fop.GFID
	// Whole: content, attributes and names are needed on a quorum; else only the inode itself.
	Whole bool
	Why   error
}

func (u *Unhealed) Error() string { return u.Why.Error() + ": too few copies are healed" }
func (u *Unhealed) Unwrap() error { return u.Why }

// LackedBy returns the error for inode g, which the children in present have and those in gone lack; why is what it
// would be otherwise. If those in gone missed that it was made, healing helps. If it is just being removed, the next
// try tells so. Else a program would get the error of a third brick's disk (rebalanced arbiter, seed 1000001226).
func LackedBy(g fop.GFID, present, gone quorum.Set, why error) error {
	if present == 0 || gone == 0 || !fop.MayHaveChanged(why) && !fop.IsGone(why) {
		return why
	}
	return &Unhealed{GFID: g, Why: why}
}
