package afr

import (
	"context"
	"slices"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/afr/replicas"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// Healing could finish the removal of a directory, and with it remove files that were acknowledged since. Example
// (tests/sim, TestFileInDirectoryWhoseRemovalWasCut):
//
//  1. An rmdir, or a rename over the directory, is cut short: only brick A does it.
//  2. B and C are a quorum, and a program makes a file in the directory.
//  3. A wins the vote on the directory's name, since C is away, and B has missed a name in the parent.
//
// In step 3 the marks are those of a removal that was acknowledged, so the healer cannot help. In step 2 the client
// can: before a directory gets names without A, its own name is decided, and A loses its vote on that.

// An openName is the name of a directory in its parent, against which a replica could still vote.
type openName struct {
	fop.Link
	dir     fop.GFID
	outside set // the replicas that lack the directory, or do not say
}

// holdToName is hold for a fop that makes a name. The own names of the directories are decided first. ENOTCONN: a good
// copy of a parent lacks one, and healing cannot change that now.
func (r *replicate) holdToName(ctx context.Context, q *fop.Req, places ...place) ([]heldPlace, error) {
	held, err := r.hold(ctx, q, places...)
	if err != nil || xlator.IsAnswered(ctx) || r.group.Quorum.Divides() { // without a quorum the healer keeps such files
		return held, err
	}
	// A removal needs the directory's lease, and ends it if it is cut short. So one look for each lease is enough.
	var open []openName
	for _, h := range held {
		if outside := r.group.All() &^ h.lease.Granted(); outside != 0 && !h.lease.OwnNameChecked() {
			open = r.addOpenNames(ctx, open, h.dir, outside)
		}
	}
	if len(open) == 0 {
		noteChecked(held)
		return held, nil
	}
	r.letGo(held) // a parent's lease may have to be taken before these
	for _, n := range slices.Backward(open) {
		if err := r.decideOwnName(ctx, q, n); err != nil {
			return nil, err
		}
	}
	noteChecked(held)
	return r.hold(ctx, q, places...)
}

func noteChecked(held []heldPlace) {
	for _, h := range held {
		h.lease.NoteOwnNameChecked()
	}
}

// addOpenNames appends the open names of a directory to open; after a cut rename, copies have different ones. Those
// of a parent follow if a replica lacks that, too.
func (r *replicate) addOpenNames(ctx context.Context, open []openName, dir fop.GFID, outside set) []openName {
	// Stale copies can each have one directory in the other, so that the way up is a circle.
	if dir == fop.RootGFID || slices.ContainsFunc(open, func(n openName) bool { return n.dir == dir }) {
		return open
	}
	for _, link := range r.linksOf(ctx, dir, r.group.View().Up&^outside) {
		parent, err := r.reader.SurveyFrozen(ctx,
			&fop.LookupReq{Req: fop.Req{Caller: replicas.Internal}, GFID: link.Parent})
		if err != nil || !mayVoteOtherwise(&parent.Marks, outside) {
			continue
		}
		open = append(open, openName{link, dir, outside})
		if lacking := outside &^ parent.Present; lacking != 0 {
			open = r.addOpenNames(ctx, open, link.Parent, lacking)
		}
	}
	return open
}

// linksOf returns the names that the children in s have for an inode, each once.
func (r *replicate) linksOf(ctx context.Context, g fop.GFID, s set) (links []fop.Link) {
	for _, a := range replicas.Ask(s, func(i int) ([]fop.Link, error) {
		return xlator.LinksOn(ctx, r.group.Children[i], replicas.Internal, g), nil
	}).Each {
		for _, link := range a.Reply {
			if !slices.Contains(links, link) {
				links = append(links, link)
			}
		}
	}
	return links
}

// mayVoteOtherwise reports whether the directory with the marks m is dirty, and a replica in s still has its vote.
func mayVoteOtherwise(m *changelog.Matrix, s set) bool {
	return m.NotDirty(changelog.Entry) != m.Replied && s&^m.BlamedByQuorum(changelog.Entry) != 0
}

// decideOwnName sees to it that no replica can vote against an open name.
//
// A parent that cannot be changed would stop all work in the directories below it, although a removal is seldom cut
// short. So there is an error only if a good copy of the parent is seen to lack the directory.
func (r *replicate) decideOwnName(ctx context.Context, q *fop.Req, n openName) error {
	if r.blameLacking(ctx, q, n) == nil {
		return nil
	}
	if lacking, _, _ := r.reader.WithoutName(ctx, n.Link, n.dir); lacking&n.outside != 0 {
		return replicas.ErrDown
	}
	return nil
}

// blameLacking has the replicas blamed for a directory's name that lack it or are away, as if they had missed its
// mkdir. If good copies disagree, the healer decides first, and the directory may be gone then.
func (r *replicate) blameLacking(ctx context.Context, q *fop.Req, n openName) error {
	held, err := r.hold(ctx, &fop.Req{Caller: q.Caller}, place{n.Parent, []string{n.Name}})
	if err != nil {
		return err
	}
	defer r.letGo(held)
	if !held[0].lease.Undecided(changelog.Entry) {
		return nil // the marks were those of a client at work, or the healer has been there
	}
	holders := r.holdersOf(ctx, held[0].lease, n.Name)[n.dir]
	switch {
	case holders == 0 || holders == r.group.All():
		return nil // no vote is in doubt
	case !r.group.Quorum.Met(holders):
		return replicas.ErrDown
	}
	t := r.changeNames(held[0])
	t.excluded = r.group.All() &^ holders
	return t.prepare(context.WithoutCancel(ctx)) // that stores the blame, and there is nothing to send
}
