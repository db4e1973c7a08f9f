package faults

import (
	"context"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// control makes the calls of xlator.Brick as the client that x stands for. They fail while the link is down, but rules
// apply only to Journal.
type control struct {
	x     *Faults
	child xlator.Brick
}

// Brick implements xlator.Xlator.
func (x *Faults) Brick() xlator.Brick {
	if b := x.Child.Brick(); b != nil {
		return control{x, b}
	}
	return nil
}

func connected[Q, R any](ctx context.Context, x *Faults, do func(context.Context, *Q) (*R, error), q *Q) (*R, error) {
	q, _, c, err := enterSession(x, q)
	if err != nil {
		return nil, err
	}
	if c != nil {
		defer c.leave()
	}
	return do(ctx, q)
}

func (c control) Busy(ctx context.Context, q *fop.BusyReq) (*fop.BusyReply, error) {
	return connected(ctx, c.x, c.child.Busy, q)
}

func (c control) Grant(ctx context.Context, q *fop.GrantReq) (*fop.Space, error) {
	return connected(ctx, c.x, c.child.Grant, q)
}

func (c control) Quota(ctx context.Context, q *fop.QuotaReq) (*fop.QuotaReply, error) {
	return connected(ctx, c.x, c.child.Quota, q)
}

func (c control) InUse(ctx context.Context, q *fop.InodeReq) (*fop.Answer, error) {
	return connected(ctx, c.x, c.child.InUse, q)
}

func (c control) ProgramLocks(ctx context.Context, q *fop.ProgramLocksReq) (*fop.ProgramLocksReply, error) {
	return connected(ctx, c.x, c.child.ProgramLocks, q)
}

func (c control) TrackWrites(ctx context.Context, q *fop.TrackReq) (*fop.TrackReply, error) {
	return connected(ctx, c.x, c.child.TrackWrites, q)
}

func (c control) Pending(ctx context.Context, q *fop.PendingReq) (*fop.PendingReply, error) {
	return connected(ctx, c.x, c.child.Pending, q)
}

func (c control) Blamed(ctx context.Context, q *fop.Req) (*fop.BlamedReply, error) {
	return connected(ctx, c.x, c.child.Blamed, q)
}

func (c control) ProbeDisk(ctx context.Context, q *fop.Req) (*fop.Empty, error) {
	return connected(ctx, c.x, c.child.ProbeDisk, q)
}

func (c control) Quarantine(ctx context.Context, q *fop.QuarantineReq) (*fop.Answer, error) {
	return connected(ctx, c.x, c.child.Quarantine, q)
}

func (c control) Witness(ctx context.Context, q *fop.WitnessReq) (*fop.Answer, error) {
	return connected(ctx, c.x, c.child.Witness, q)
}

func (c control) Ack(ctx context.Context, q *fop.AckReq) (*fop.Empty, error) {
	return connected(ctx, c.x, c.child.Ack, q)
}

func (c control) Locked(ctx context.Context, q *fop.LockedReq) (*fop.Answer, error) {
	return connected(ctx, c.x, c.child.Locked, q)
}

func (c control) Regions(ctx context.Context, q *fop.InodeReq) (*fop.Regions, error) {
	return connected(ctx, c.x, c.child.Regions, q)
}

func (c control) Delegated(ctx context.Context, q *fop.DelegatedReq) (*fop.Answer, error) {
	return connected(ctx, c.x, c.child.Delegated, q)
}

func (c control) Journal(ctx context.Context, q *fop.JournalReq) (*fop.JournalReply, error) {
	return inject(c.x, fop.OpJournal, c.child.Journal, ctx, q)
}

func (c control) Fragment(ctx context.Context, q *fop.FragmentReq) (*fop.FragmentState, error) {
	return inject(c.x, fop.OpFragment, c.child.Fragment, ctx, q)
}

func (c control) Rot(ctx context.Context, q *fop.RotReq) (*fop.RotReply, error) {
	return inject(c.x, fop.OpRot, c.child.Rot, ctx, q)
}
