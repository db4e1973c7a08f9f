package afr

import (
	"context"
	"slices"
	"syscall"

	"github.com/gofs/gofs/afr/heal"
	"github.com/gofs/gofs/cluster/members"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/internal/assert"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A brick refuses to move a directory below itself. But it judges that by all ancestors of the target, and may be stale
// in these although it is good for both directories of the rename. A majority proves nothing here: two bricks can each
// have missed a different move, and after a blackout one brick is the only source.

// checkAncestors returns EINVAL if a rename would move a directory below itself although some replicas would allow it.
// That would cut it off from the root for good (TestMoveBelowItself).
//
// It returns Unhealed if too many replicas would wrongly refuse the rename, which would then fail after taking effect
// on the others (TestMoveBelowFormerChild).
func (r *namespace) checkAncestors(ctx context.Context, q *fop.RenameReq, from, to heldPlace) error {
	if from.dir == to.dir || xlator.IsAnswered(ctx) {
		return nil
	}
	// A sound quorum is not enough: if the rename is interrupted, one stale replica that has applied it can commit it.
	good := r.goodCopies(from) & r.goodCopies(to)
	if good&^r.group.Clean.Sound() == 0 {
		return nil
	}
	err := r.checkMove(ctx, &q.Req, good, from, to.dir)
	if err == nil && q.Flags == fop.RenameExchange {
		err = r.checkMove(ctx, &q.Req, good, to, from.dir)
	}
	return err
}

// checkMove is checkAncestors for the name in from, which goes into directory to on the replicas in good.
func (r *namespace) checkMove(ctx context.Context, q *fop.Req, good set, from heldPlace, to fop.GFID) error {
	moved, err := r.lookupLeased(ctx, q, from.lease, from.dir, from.names[0])
	if err != nil || !moved.IsDir() {
		return nil // the bricks say why, if the rename fails
	}
	online := good | r.group.View().Up
	above := members.Ask(online, func(i int) ([]fop.GFID, error) { return r.ancestorsOn(ctx, i, to), nil })
	if online.LargestSide(func(i, k int) bool { return slices.Equal(above.Of(i), above.Of(k)) }) == online {
		return nil
	}
	right, doubt := r.ancestors(ctx, online, to)
	if slices.Contains(right, moved.GFID) {
		if doubt != nil {
			return doubt
		}
		assert.Reached("good-copies-decide-ancestors")
		return syscall.EINVAL
	}
	var refusing set
	for i := range good.Each {
		if slices.Contains(above.Of(i), moved.GFID) {
			refusing |= quorum.Of(i)
		}
	}
	if refusing == 0 || r.group.Quorum.Met(good&^refusing) {
		return nil
	}
	// Heal the directory where the two chains diverge: the refusing replica has an extra name there.
	wrong := above.Of(refusing.Lowest())
	k := slices.IndexFunc(wrong, func(g fop.GFID) bool { return !slices.Contains(right, g) })
	return &members.Unhealed{GFID: wrong[k], Whole: true, Why: members.ErrDown}
}

// deepest bounds the walk to the root, in case a brick's links form a cycle.
const deepest = 4096

// ancestorsOn returns a directory and its ancestors, as far as child i knows them.
func (r *namespace) ancestorsOn(ctx context.Context, i int, dir fop.GFID) []fop.GFID {
	way := []fop.GFID{dir}
	for dir != fop.RootGFID && len(way) < deepest {
		links := xlator.LinksOn(ctx, r.group.Children[i], members.Internal, dir)
		if len(links) == 0 {
			break
		}
		dir = links[0].Parent
		way = append(way, dir)
	}
	return way
}

// ancestors returns a directory and its ancestors according to the good copies of each. If one of them has several
// possible parents, it includes them all, and doubt says what to heal.
func (r *namespace) ancestors(ctx context.Context, online set, dir fop.GFID) (all []fop.GFID, doubt error) {
	all = []fop.GFID{dir}
	for k := 0; k < len(all) && k < deepest; k++ {
		links := r.possibleNames(ctx, online, all[k])
		for _, at := range links {
			if at.Parent != links[0].Parent {
				doubt = &members.Unhealed{GFID: at.Parent, Whole: true, Why: members.ErrDown}
			}
			if !slices.Contains(all, at.Parent) {
				all = append(all, at.Parent)
			}
		}
	}
	return all, doubt
}

// possibleNames returns the names that the children in online have for a directory. If they differ, it leaves out those
// that no good copy of the parent has.
func (r *namespace) possibleNames(ctx context.Context, online set, dir fop.GFID) (links []fop.Link) {
	if dir == fop.RootGFID {
		return nil
	}
	for _, a := range members.Ask(online, func(i int) ([]fop.Link, error) {
		return xlator.LinksOn(ctx, r.group.Children[i], members.Internal, dir), nil
	}).Each {
		for _, at := range a.Reply {
			if !heal.Parked(at.Name) && !slices.Contains(links, at) {
				links = append(links, at)
			}
		}
	}
	if len(links) < 2 {
		return links
	}
	return slices.DeleteFunc(links, func(at fop.Link) bool {
		lacking, good, _ := r.reader.WithoutName(ctx, at, dir)
		return good != 0 && lacking == good
	})
}
