package heal

import (
	"context"
	"slices"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/xlators/fop"
)

// After two changes that were cut short, each voter may have an inode under another name. All of these lose the vote,
// and each would wait for the inode to get one of the others. Healing would never end. Example (tests/sim,
// TestScatteredNames):
//
//  1. "mv x y" comes to brick A only, and "mv x z" to B only.
//  2. Two bricks of three lack x. So it is with y and z.
//
// No acknowledged change has taken any of these names away. So the first one stays, in the order of fop.Link.Compare.

// keepScattered overrules the vote if the name is that first one. A child that is away may have a name that wins, so
// all have to be there.
func (n *nameHealing) keepScattered(ctx context.Context) {
	if !n.decision.GFID.IsZero() || n.dir.away() != 0 || n.dir.direction.Doubt != changelog.Certain {
		return
	}
	for i := range n.dir.voters.Each {
		s := n.seen[i]
		if s.GFID.IsZero() || n.copiesOf(ctx, s.GFID).m.Replied.Len() < 2 || n.contentLost(ctx, s) {
			continue
		}
		names := n.scatteredNames(ctx, s.GFID)
		if len(names) > 0 && names[0] == (fop.Link{Parent: n.dir.gfid, Name: n.name}) && !n.unanswered.Load() {
			n.h.Log.Warn(
				"healing: keeping an entry, because interrupted operations left a different name on each brick",
				"parent", n.dir.gfid, "name", n.name, "gfid", s.GFID, "child", n.h.Names[i])
			n.decision = changelog.Decision{Seen: s, From: i}
			return
		}
	}
}

// scatteredNames returns the free names that voters have of an inode, in order. It returns none unless they have
// several, and all lose their votes.
func (n *nameHealing) scatteredNames(ctx context.Context, g fop.GFID) (free []fop.Link) {
	var names []fop.Link
	for i := range n.copiesOf(ctx, g).m.Replied.Each {
		names = append(names, n.linksOn(ctx, i, g)...)
	}
	slices.SortFunc(names, fop.Link.Compare)
	losing := 0
	for _, l := range slices.Compact(names) {
		if !n.isRight(ctx, l, g, 0, true) {
			continue
		}
		switch winner, known := n.foreseeVote(ctx, l); {
		case !known || winner == g:
			return nil
		case winner.IsZero():
			free = append(free, l)
		}
		losing++
	}
	if losing < 2 {
		return nil
	}
	return free
}

// foreseeVote returns the inode that changelog.NameVote would give a name of any directory now; zero: none.
func (n *nameHealing) foreseeVote(ctx context.Context, l fop.Link) (winner fop.GFID, known bool) {
	c := n.copiesOf(ctx, l.Parent)
	v := changelog.NameVote{
		N:           len(n.h.children),
		Voters:      c.voters(),
		Lives:       func(g fop.GFID) set { return n.livesOn(ctx, g) },
		ContentLost: func(s changelog.Seen) bool { return n.contentLost(ctx, s) },
		Unfinished:  func(changelog.Seen) bool { return false },
	}
	for i := range v.Voters.Each {
		a, err := n.h.children[i].Lookup(ctx, &fop.LookupReq{Req: fop.Req{Caller: caller()}, Parent: l.Parent,
			Name: l.Name})
		if err == nil {
			v.Seen[i] = changelog.Seen{GFID: a.Iatt.GFID, Type: a.Iatt.Type}
		} else if !fop.IsGone(err) {
			return fop.GFID{}, false
		}
	}
	return v.Decide().GFID, v.Voters != 0
}
