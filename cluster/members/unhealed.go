package members

import (
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
)

// Unhealed is the error when enough bricks are online but too few copies of an inode are good. Healing it and retrying
// may succeed.
type Unhealed struct {
	GFID fop.GFID
	// Whole is set if data, attributes and entries need healing. Otherwise the inode only has to exist.
	Whole bool
	Why   error
}

func (u *Unhealed) Error() string { return u.Why.Error() + ": too few copies are healed" }
func (u *Unhealed) Unwrap() error { return u.Why }

// LackedBy wraps why in Unhealed if the children in present have g and those in gone lack it. If they missed its
// creation, healing helps, and if it is being deleted, the retry shows that. Otherwise the application could get a
// third brick's disk error.
func LackedBy(g fop.GFID, present, gone quorum.Set, why error) error {
	if present == 0 || gone == 0 || !fop.MayHaveChanged(why) && !fop.IsGone(why) {
		return why
	}
	return &Unhealed{GFID: g, Why: why}
}
