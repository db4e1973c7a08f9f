package read

import (
	"context"
	"syscall"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/afr/heal"
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/members"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/internal/assert"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// decideName resolves a disagreement about a name by following the good copies of the directory. It returns disputed if
// these disagree too and a change may be in flight.
func (r *Reader) decideName(ctx context.Context, q *fop.LookupReq, s *Survey, missing set, at stage) (disputed bool,
	err error) {
	good, err := r.goodWithArbiter(ctx, q.Parent, changes.Entry)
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
		// For example, an unrecorded unlink reached only A, B is stale, and C has intermittent read errors.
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
	case syscall.EIO: // no majority after an interrupted operation, so the healer has to decide
		return false, r.group.Disagreed(q.Parent, q.Name, holders)
	case syscall.ENOENT:
		return false, &fop.Undecided{Why: err}
	case nil:
		s.barelyNamed = missing != 0 && !r.group.Quorum.Met(s.Present&^quorum.Of(s.Present.Lowest()))
	}
	return false, err
}

// Majority returns the children that have the correct inode under a name. holders groups the children by their inode,
// and missing lack the name. All must have good copies of the directory, and the name must be locked.
//
// It returns ENOENT if less than a quorum has the name, since an acknowledged one is always on a quorum, and EIO if
// there are different inodes and none has a majority.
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

// WithoutName returns the good copies of link's directory, and those of them in which link does not refer to g. If the
// directory is gone, all copies lack the name.
func (r *Reader) WithoutName(ctx context.Context, link fop.Link, g fop.GFID) (lacking, good set, err error) {
	good, err = r.goodWithArbiter(ctx, link.Parent, changes.Entry)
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

// CheckNotRemoved returns ESTALE if an inode that no majority has was deleted while the bricks in m were offline. The
// blame for them vanished with the other copies, so we check whether the good copies of the parent directories lack its
// names. If none can be asked, the inode counts as existing. If a disk cannot list the names, its error is returned,
// since its copy may be a previous generation.
//
// An unlinked but open copy has no name to check, so it blames itself if it may be stale (heal.blameLastCopy). The same
// goes for one parked for removal, whose name may be undecided.
//
// A copy that blames the bricks in gone was created while they were offline, and is not deleted.
func (r *Reader) CheckNotRemoved(ctx context.Context, g fop.GFID, m *changelog.Matrix, gone set) error {
	if err := r.checkNotOutlived(ctx, g, m.Replied, gone); err != nil {
		return err
	}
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

// checkNotOutlived fails if the copies in present are those of an unlinked file that this client knows to have been
// stale. The error is ESTALE if the others are gone, and otherwise says to wait for them.
func (r *Reader) checkNotOutlived(ctx context.Context, g fop.GFID, present, gone set) error {
	all := r.group.All()
	if !r.group.Quorum.Divides() || present == 0 || present == all || present&^r.Leases.WasStale(g) != 0 {
		return nil
	}
	a, err := r.group.Children[present.Lowest()].Lookup(ctx, &fop.LookupReq{Req: fop.Req{Caller: members.Internal},
		GFID: g})
	if err != nil || !isUnlinked(&a.Iatt) {
		return err
	}
	assert.Reached("stale-copy-outlives-good-one")
	if present|gone == all {
		return syscall.ESTALE
	}
	return members.ErrDown
}

func staleIf(removed bool) error {
	if removed {
		return syscall.ESTALE
	}
	return nil
}

// namesOn returns the names of child i's copy of g. A brick still reports the last name of an unlinked but open file.
// We ignore that, since it would look like a missed removal if, for example, the other brick is new.
func (r *Reader) namesOn(ctx context.Context, i int, g fop.GFID) ([]fop.Link, error) {
	x, own := r.group.Children[i], fop.Req{Caller: members.Internal}
	known, err := x.Links(ctx, &fop.LinksReq{Req: own, GFID: g})
	if fop.MayHaveChanged(err) {
		return nil, err
	}
	if err != nil || len(known.Links) == 0 {
		return nil, nil
	}
	if a, err := x.Lookup(ctx, &fop.LookupReq{Req: own, GFID: g}); err == nil && isUnlinked(&a.Iatt) {
		return nil, nil
	}
	return known.Links, nil
}

// AwaitRemovers waits for clients that may be deleting an inode which only the children in present still have. Such a
// client holds the lock on one of its names. The caller should then look again.
func (r *Reader) AwaitRemovers(ctx context.Context, q *fop.Req, g fop.GFID, present set) {
	for i := range present.Each {
		for _, link := range xlator.LinksOn(ctx, r.group.Children[i], members.Internal, g) {
			if thaw, err := r.Leases.Freeze(ctx, q, link.Parent, link.Name); err == nil {
				thaw()
			}
		}
	}
}
