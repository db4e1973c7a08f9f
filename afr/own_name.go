package afr

import (
	"context"
	"slices"
	"time"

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
// In step 3 the marks are those of a removal that was acknowledged. So the healer has to wait for C
// (heal/name_used.go), and lookups miss the directory meanwhile. The client prevents that in step 2: before a
// directory gets names without A, its own name is decided, and A loses its vote on that.
//
// A directory's own name is its name in its parent. A suspect is a replica that may be A. changelog.NameVote has the
// rules of the vote.

// parentPatience is how long a program waits for its directory's parent on the mere suspicion of a cut removal.
const parentPatience = time.Second

// An undecidedName is the name of a directory in its parent, against which a replica could still vote.
type undecidedName struct {
	fop.Link
	dir      fop.GFID
	suspects set // the replicas that may have removed the directory
}

// holdForNewName is hold for a fop that makes a name. The new name would be lost if healing removed its directory. So
// the own names of the directories are decided first. ENOTCONN: a good copy of a parent lacks one, and healing cannot
// change that now.
func (r *replicate) holdForNewName(ctx context.Context, q *fop.Req, places ...place) ([]heldPlace, error) {
	held, err := r.hold(ctx, q, places...)
	if err != nil || xlator.IsAnswered(ctx) || r.group.Quorum.Divides() { // without a quorum: heal.namesToKeep
		return held, err
	}
	var undecided []undecidedName
	for _, h := range held {
		undecided = r.addUndecided(ctx, undecided, h.dir, r.mayHaveRemoved(h))
	}
	if len(undecided) == 0 {
		noteChecked(held)
		return held, nil
	}
	r.letGo(held) // a parent's lease may have to be taken before these
	for _, n := range slices.Backward(undecided) {
		if r.blameSuspects(ctx, q, n) != nil && r.isVotedAgainst(ctx, n) {
			return nil, replicas.ErrDown
		}
	}
	noteChecked(held)
	return r.hold(ctx, q, places...)
}

// mayHaveRemoved returns the replicas on which a held directory may have been removed. They have not granted its lease.
//
// A brick that is away must not slow all work. So it counts only if the directory is dirty, as a cut removal leaves it.
// One look for each lease is enough: a removal needs that lease, and ends it if it is cut short.
func (r *replicate) mayHaveRemoved(h heldPlace) set {
	s := r.group.All() &^ h.lease.Granted()
	switch {
	case s == 0 || h.lease.OwnNameChecked():
		return 0
	case h.lease.Undecided(changelog.Entry):
		return s
	}
	return s & r.group.View().Up
}

// noteChecked keeps later fops under these leases from asking the parents again.
func noteChecked(held []heldPlace) {
	for _, h := range held {
		h.lease.NoteOwnNameChecked()
	}
}

// addUndecided appends to list the names of a directory against which the suspects could vote. After a cut rename,
// copies have different ones. Those of a parent follow if a suspect may lack that, too.
func (r *replicate) addUndecided(ctx context.Context, list []undecidedName, dir fop.GFID,
	suspects set) []undecidedName {
	// Stale copies can each have one directory in the other, so that the way up is a circle.
	if suspects == 0 || dir == fop.RootGFID ||
		slices.ContainsFunc(list, func(n undecidedName) bool { return n.dir == dir }) {
		return list
	}
	links, _ := r.linksOf(ctx, dir, r.group.View().Up&^suspects)
	for k, link := range links {
		if slices.Contains(links[:k], link) {
			continue
		}
		parent, err := r.reader.SurveyFrozen(ctx,
			&fop.LookupReq{Req: fop.Req{Caller: replicas.Internal}, GFID: link.Parent})
		if err == nil && mayVoteOtherwise(&parent.Marks, suspects) {
			list = append(list, undecidedName{link, dir, suspects})
			list = r.addUndecided(ctx, list, link.Parent, suspects&^parent.Present)
		}
	}
	return list
}

// mayVoteOtherwise reports whether a good copy of the directory with the marks m is dirty, and a suspect still has its
// vote. A stale copy is dirty after each reboot of its brick, and tells nothing.
func mayVoteOtherwise(m *changelog.Matrix, suspects set) bool {
	dirty := m.Readable(changelog.Entry) &^ m.NotDirty(changelog.Entry)
	return dirty != 0 && suspects&^m.BlamedByQuorum(changelog.Entry) != 0
}

// blameSuspects takes the vote on a directory's name from the replicas that lack it or are away. Else one of them could
// have the directory removed later. They are blamed as if they had missed its mkdir. If good copies disagree, the
// healer decides first, and the directory may be gone then.
func (r *replicate) blameSuspects(ctx context.Context, q *fop.Req, n undecidedName) error {
	if n.suspects&r.group.View().Up == 0 { // the parent may be large and stale, or held by a client that hangs
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, parentPatience)
		defer cancel()
	}
	held, err := r.hold(ctx, &fop.Req{Caller: q.Caller}, place{n.Parent, []string{n.Name}})
	if err != nil {
		return err
	}
	defer r.letGo(held)
	if !held[0].lease.Undecided(changelog.Entry) {
		return nil // the marks were those of a client at work, or the healer has been there
	}
	ctx = context.WithoutCancel(ctx)
	holders := r.holdersOf(ctx, held[0].lease, n.Name)[n.dir]
	switch {
	case holders == 0 || holders == r.group.All():
		return nil // no vote is in doubt
	case !r.group.Quorum.Met(holders):
		return replicas.ErrDown
	}
	t := r.changeNames(held[0])
	t.excluded = r.group.All() &^ holders
	return t.prepare(ctx) // that stores the blame, and there is nothing to send
}

// isVotedAgainst reports whether a suspect has a good copy of the parent, and is seen to lack the name there. Only
// then does a program get an error. Else a parent that cannot be changed would stop all work below it.
//
// The parent's lease does not tell which copies are good: a brick whose disk is full grants none, and votes later.
func (r *replicate) isVotedAgainst(ctx context.Context, n undecidedName) bool {
	own := fop.Req{Caller: replicas.Internal}
	parent, err := r.reader.SurveyFrozen(ctx, &fop.LookupReq{Req: own, GFID: n.Parent})
	if err != nil {
		return false
	}
	for i := range (parent.Marks.Readable(changelog.Entry) & n.suspects).Each {
		a, err := r.group.Children[i].Lookup(ctx, &fop.LookupReq{Req: own, Parent: n.Parent, Name: n.Name})
		if fop.IsGone(err) || err == nil && a.Iatt.GFID != n.dir {
			return true
		}
	}
	return false
}
