package read

import (
	"context"
	"syscall"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/afr/heal"
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/members"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// decideName decides about a name on which the replicas disagree. Only those count that have missed no change of the
// directory. If these disagree, too, a change may be in flight: disputed.
func (r *Reader) decideName(ctx context.Context, q *fop.LookupReq, s *Survey, missing set, at stage) (disputed bool,
	err error) {
	good, err := r.GoodCopies(ctx, q.Parent, changes.Entry)
	if err != nil {
		return false, err
	}
	some := s.Present != 0
	s.Present &= good
	missing &= good
	switch {
	case s.Present == 0 && missing == 0:
		return false, members.ErrDown // the good copies did not answer
	case s.Present == 0 && some && !r.group.Quorum.Met(missing):
		// Example: an unlink failed, and was done on A only. B is stale, and C has a disk that cannot always be read
		// (seed 87131).
		return false, &fop.Undecided{Why: syscall.ENOENT}
	case s.Present == 0:
		return false, syscall.ENOENT
	}
	holders := map[fop.GFID]set{}
	for i := range s.Present.Each {
		holders[s.Replies[i].Iatt.GFID] |= quorum.Of(i)
	}
	if at == moving && (len(holders) > 1 || missing != 0) {
		return true, nil
	}
	s.Present, err = r.Majority(holders, missing)
	switch err {
	case syscall.EIO: // A change was cut short, and a replica is away. Healing decides between the two outcomes.
		return false, r.group.Disagreed(q.Parent, q.Name, holders)
	case syscall.ENOENT:
		return false, &fop.Undecided{Why: err}
	}
	return false, err
}

// Majority returns the children that are right about what a name leads to. holders has those that have the name, by
// the inode that it leads to there; missing are those that lack it. All have missed no change of the directory, and no
// client can be changing the name.
//
// A name that was acknowledged is on a quorum: else ENOENT. EIO: it leads to different inodes, and none has a majority.
func (r *Reader) Majority(holders map[fop.GFID]set, missing set) (set, error) {
	for _, s := range holders {
		switch {
		case len(holders) == 1 && missing != 0 && !r.group.Quorum.Met(s):
			return 0, syscall.ENOENT
		case len(holders) == 1, 2*s.Len() > len(r.group.Children):
			return s, nil
		}
	}
	return 0, syscall.EIO
}

// WithoutName returns the good copies of a directory: they have missed no change of its names. lacking are those of
// them where link does not lead to g. If the directory is gone, no copy has the name.
func (r *Reader) WithoutName(ctx context.Context, link fop.Link, g fop.GFID) (lacking, good set, err error) {
	good, err = r.GoodCopies(ctx, link.Parent, changes.Entry)
	if fop.IsGone(err) {
		return r.group.All(), r.group.All(), nil
	}
	if err != nil {
		return 0, 0, err
	}
	answers := members.Ask(good, func(i int) (*fop.LookupReply, error) {
		return r.group.Children[i].Lookup(ctx, &fop.LookupReq{Req: fop.Req{Caller: members.Internal},
			Parent: link.Parent, Name: link.Name})
	})
	for i, a := range answers.Each {
		if fop.IsGone(a.Err) || a.Err == nil && a.Reply.Iatt.GFID != g {
			lacking |= quorum.Of(i)
		}
	}
	return lacking, good, nil
}

// CheckNotRemoved returns ESTALE if an inode that no majority of the bricks has was removed while the brick in m that
// has it was away. That brick cannot tell: with the inode, the others have lost their blame of it. Its names tell:
// copies that have missed no change of the directories lack them. If none can be asked, the inode is there. Another
// error is that of a disk which cannot tell the names: its copy may be a previous generation.
//
// A copy that a program keeps open has no name that could tell. It blames itself if it may be stale
// (heal.blameLastCopy). So does one that a healer has parked for its removal: that name may be undecided.
//
// Exception: an inode that was made while the others were away. Its copy blames them.
func (r *Reader) CheckNotRemoved(ctx context.Context, g fop.GFID, m *changelog.Matrix, gone set) error {
	if gone == 0 || g == fop.RootGFID || 2*m.Replied.Len() > len(r.group.Children) {
		return nil
	}
	for i := range m.Replied.Each {
		for j := range gone.Each {
			if !m.Pending[i][j].IsZero() {
				return nil
			}
		}
	}
	named := false
	for i := range m.Replied.Each {
		names, err := r.namesOn(ctx, i, g)
		if err != nil {
			return err
		}
		for _, link := range names {
			if lacking, good, _ := r.WithoutName(ctx, link, g); good != 0 && lacking == good {
				named = true
			} else if !heal.Parked(link.Name) {
				return nil
			}
		}
	}
	return staleIf(named || m.Replied != 0 && m.Unread == 0 && m.Readable(changes.Metadata) == 0)
}

func staleIf(removed bool) error {
	if removed {
		return syscall.ESTALE
	}
	return nil
}

// namesOn returns the names of child i's copy of g. A disk still tells the last name of a copy that has none, and that
// would pass for a removal that it has missed. Example: a program has a removed file open, and the other brick is new.
func (r *Reader) namesOn(ctx context.Context, i int, g fop.GFID) ([]fop.Link, error) {
	x, own := r.group.Children[i], fop.Req{Caller: members.Internal}
	known, err := x.Links(ctx, &fop.LinksReq{Req: own, GFID: g})
	if fop.MayHaveChanged(err) {
		return nil, err
	}
	if err != nil || len(known.Links) == 0 {
		return nil, nil
	}
	if a, err := x.Lookup(ctx, &fop.LookupReq{Req: own, GFID: g}); err == nil && isNameless(&a.Iatt) {
		return nil, nil
	}
	return known.Links, nil
}

// AwaitRemovers waits for clients that may be removing an inode, which the children in present have and others lack.
// Such a client has the lock of one of its names. If there is none, the removal has ended. Either way, it is time to
// look again.
func (r *Reader) AwaitRemovers(ctx context.Context, q *fop.Req, g fop.GFID, present set) {
	for i := range present.Each {
		for _, link := range xlator.LinksOn(ctx, r.group.Children[i], members.Internal, g) {
			if thaw, err := r.Leases.Freeze(ctx, q, link.Parent, link.Name); err == nil {
				thaw()
			}
		}
	}
}
