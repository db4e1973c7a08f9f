package stack

import (
	"context"
	"errors"
	"slices"
	"syscall"

	"github.com/gofs/gofs/xlators/brick/witness"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// PairAsk and PairReport are those of package protocol/mgmt.
type (
	PairAsk    struct{ Resume, Recall, Sync bool }
	PairReport struct{ Settled, Ahead, Returned bool }
)

// Pair answers a daemon that is readmitting a brick to a set of two. The report is from after the recall, so it
// includes all blame by the right's holders.
func (s *Stack) Pair(ctx context.Context, q PairAsk) (r PairReport, err error) {
	if s.Quarantine.Active() || !s.Witness.Paired() {
		return r, nil
	}
	if q.Resume {
		if err := s.Witness.Claim(ctx, true); err != nil && !errors.Is(err, witness.ErrRefused) {
			return r, err
		}
	}
	if q.Sync {
		if err := xlator.SyncFS(ctx, s.Base, fop.OwnRequest()); err != nil {
			return r, err
		}
		s.Witness.CaughtUp()
	}
	r.Returned = q.Recall && s.Witness.Recall()
	r.Settled = !slices.ContainsFunc(s.Journal.Epochs(), func(e fop.EpochState) bool {
		return e.Phase == fop.EpochFenced || e.Phase == fop.EpochDecided
	})
	r.Ahead, err = s.isAhead(ctx)
	return r, err
}

// isAhead reports whether the brick blames anybody, or has files from before it was a brick, which no mark lists.
func (s *Stack) isAhead(ctx context.Context) (bool, error) {
	pending, err := s.Base.Brick().Pending(ctx, &fop.PendingReq{Req: fop.OwnRequest()})
	if err != nil || pending.Count > 0 {
		return true, err
	}
	_, err = s.Base.Getxattr(ctx, &fop.GetxattrReq{Req: fop.OwnRequest(), GFID: fop.RootGFID, Name: fop.ForeignXattr,
		Internal: true})
	if fop.Errno(err) == syscall.ENODATA {
		return false, nil
	}
	return true, err
}
