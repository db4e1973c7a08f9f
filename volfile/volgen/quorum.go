package volgen

import (
	"slices"
	"strconv"
	"strings"

	"github.com/gofs/gofs/internal/rules/feature"
)

// Witness is the value of cluster.quorum-type by which the pool's log breaks the tie in a set of two
// (xlators/brick/witness). It is the default for those, and means auto for any other.
const Witness = "witness"

// quorumType returns the rule for a replica set of which clients know so many bricks.
//
// Two bricks without a witness may each serve alone, as in GlusterFS: with auto, the death of the first would stop the
// volume. That leaves only volumes without a pool, and pools whose upgrade is not complete.
func (v *Volume) quorumType(bricks int) string {
	switch chosen := v.Options["cluster.quorum-type"]; {
	case CountMissing(v):
		return "auto"
	case chosen != "" && chosen != Witness:
		return chosen
	case bricks > 2:
		return "auto"
	case bricks == 2 && v.InPool && v.Level >= feature.Witness:
		return Witness
	}
	return "none"
}

// isPaired reports whether brick i is in a set of two that has the pool as its witness.
func (v *Volume) isPaired(i int) bool {
	if !v.replicated() || v.Redundancy > 0 || v.Bricks[i].Hidden {
		return false
	}
	known, first := 0, i-i%v.Replica
	for _, b := range v.Bricks[first : first+v.Replica] {
		if !b.Hidden {
			known++
		}
	}
	return v.quorumType(known) == Witness
}

// acceptsLoss reports whether the administrator has given up the changes of a brick in the set of brick i.
func (v *Volume) acceptsLoss(i int) bool {
	givenUp, size := strings.Split(v.Options["user.lose-changes"], ","), max(v.Replica, 1)
	return slices.ContainsFunc(v.Bricks[i-i%size:][:size], func(b Brick) bool {
		return slices.Contains(givenUp, b.Host+":"+b.Path)
	})
}

// CountMissing tells whether the quorum is fixed, but not yet at how many bricks. It is auto until then. Scripts set
// the two options in either order, and a script that ends in between must not leave the volume without a quorum.
func CountMissing(v *Volume) bool {
	return v.replicated() && v.Options["cluster.quorum-type"] == "fixed" && v.Options["cluster.quorum-count"] == ""
}

// RisksSplitBrain tells whether one half of a replica set can accept a change without the other.
func RisksSplitBrain(v *Volume) bool {
	if !v.replicated() {
		return false
	}
	switch v.quorumType(v.Replica) {
	case "auto":
		return false
	case "fixed":
		count, _ := strconv.ParseInt(v.Options["cluster.quorum-count"], 0, 64) // Check has validated it
		return 2*count <= int64(v.Replica)
	}
	return true
}
