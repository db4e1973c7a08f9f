package safety

import (
	"maps"
	"slices"

	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/protocol/mgmt"
)

// answers is what the bricks have said about each other.
type answers struct {
	heard   quorum.Set
	failed  quorum.Set // online bricks that could not answer
	failure error      // why one of them could not

	missed, corrupt map[string]quorum.Set // by GFID: the copies that are stale, or wait for a repair of some blocks
	unfilled        quorum.Set            // they are being rebuilt, and may lack any file
	sampled         quorum.Set            // they may have missed more than is listed
	unrepairable    bool                  // a brick has corrupt blocks that no other can repair
}

// Hear enters a brick's answer to q, and ignores that of a brick in another set. If a brick is asked several questions,
// it is online only if it answers all.
func (r *Report) Hear(q *mgmt.BlameAsk, a *mgmt.BrickAnswer) {
	from := r.WithIDs(a.ID)
	if from == 0 {
		return
	} else if r.heard == 0 {
		r.missed, r.corrupt = map[string]quorum.Set{}, map[string]quorum.Set{}
	}
	r.Online, r.heard = r.Online|from&^r.heard, r.heard|from
	switch reply, err := mgmt.AskBlame.Read(a); {
	case !a.Online:
		r.Online &^= from
	case err != nil:
		r.failed |= from
		r.failure = mgmt.Errorf("Cannot get the pending heals of brick %s, so it is unknown whether a good copy "+
			"would remain: %v", a.Name(), err)
	default:
		for _, in := range reply.Inodes {
			r.missed[in.GFID] |= r.WithIDs(in.Bricks...)
		}
		for _, g := range reply.Corrupt {
			r.corrupt[g] |= from
		}
		if reply.More {
			r.sampled |= r.WithIDs(q.Bricks...)
		}
		r.unfilled |= r.WithIDs(reply.Unfilled...)
		r.unrepairable = r.unrepairable || reply.Lost
	}
}

// silent returns the bricks that have not said whom they blame.
func (r *Report) silent() quorum.Set { return r.All()&^r.Online | r.failed }

// Forgetful returns the online bricks that have taken another's place, and are still being filled. They do not know
// whom that one blamed. A brick that has merely missed a new directory looks unfilled too, but has all its records. If
// it was ever replaced or moved, nothing tells the two cases apart, and it is included until that directory is healed.
func (r *Report) Forgetful() quorum.Set { return r.Online & r.unfilled & r.replaced }

// OnlyCopies returns the sorted GFIDs of the inodes for which too few of the bricks in stay are up to date. more says
// that there may be others.
func (r *Report) OnlyCopies(stay quorum.Set) (gfids []string, more bool) {
	return r.lacking(stay, r.missed, nil), r.sampled&stay != 0
}

// lacking returns the listed inodes that have too few good copies in stay, if those in also are bad too.
func (r *Report) lacking(stay quorum.Set, listed, also map[string]quorum.Set) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(listed)), func(g string) bool {
		return listed[g]&stay == 0 || (stay&^r.unfilled&^listed[g]&^also[g]).Len() >= r.need()
	})
}

// GoodCopies returns how many of the bricks in s, at least, have a good copy of each inode, or 0 if one is offline. It
// leaves out inodes without any good copy there, since waiting does not help them.
func (r *Report) GoodCopies(s quorum.Set) (good int, err error) {
	switch good = s.Len(); {
	case s&^r.Online != 0:
		return 0, nil
	case s&r.failed != 0:
		return 0, r.failure
	case s&r.sampled != 0:
		return 1, nil
	}
	for _, stale := range r.missed {
		if s&^stale != 0 {
			good = min(good, (s &^ stale).Len())
		}
	}
	return good, nil
}
