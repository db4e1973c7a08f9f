package client

import (
	"context"

	"github.com/gofs/gofs/protocol/wire"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// control sends the calls of xlator.Brick over the connection.
type control struct{ to *client }

func (c *client) Brick() xlator.Brick { return control{c} }

func (c control) Busy(ctx context.Context, q *fop.BusyReq) (*fop.BusyReply, error) {
	return call(ctx, c.to, &wire.Busy, q)
}

func (c control) Grant(ctx context.Context, q *fop.GrantReq) (*fop.Space, error) {
	return call(ctx, c.to, &wire.Grant, q)
}

func (c control) Quota(ctx context.Context, q *fop.QuotaReq) (*fop.QuotaReply, error) {
	return call(ctx, c.to, &wire.Quota, q)
}

func (c control) InUse(ctx context.Context, q *fop.InodeReq) (*fop.Answer, error) {
	return call(ctx, c.to, &wire.InUse, q)
}

func (c control) ProgramLocks(ctx context.Context, q *fop.ProgramLocksReq) (*fop.ProgramLocksReply, error) {
	return call(ctx, c.to, &wire.ProgramLocks, q)
}

func (c control) TrackWrites(ctx context.Context, q *fop.TrackReq) (*fop.TrackReply, error) {
	return call(ctx, c.to, &wire.TrackWrites, q)
}

func (c control) Pending(ctx context.Context, q *fop.PendingReq) (*fop.PendingReply, error) {
	return call(ctx, c.to, &wire.Pending, q)
}

func (c control) Blamed(ctx context.Context, q *fop.Req) (*fop.BlamedReply, error) {
	return call(ctx, c.to, &wire.Blamed, q)
}

func (c control) ProbeDisk(ctx context.Context, q *fop.Req) (*fop.Empty, error) {
	return call(ctx, c.to, &wire.ProbeDisk, q)
}

func (c control) Quarantine(ctx context.Context, q *fop.QuarantineReq) (*fop.Answer, error) {
	return call(ctx, c.to, &wire.Quarantine, q)
}

func (c control) Witness(ctx context.Context, q *fop.WitnessReq) (*fop.Answer, error) {
	if q.Do == fop.FollowAlone && !q.Holds {
		return poll(ctx, c.to, &wire.Witness, q)
	}
	return call(ctx, c.to, &wire.Witness, q)
}

func (c control) Ack(ctx context.Context, q *fop.AckReq) (*fop.Empty, error) {
	return call(ctx, c.to, &wire.Ack, q)
}

func (c control) Locked(ctx context.Context, q *fop.LockedReq) (*fop.Answer, error) {
	return call(ctx, c.to, &wire.Locked, q)
}

func (c control) Regions(ctx context.Context, q *fop.InodeReq) (*fop.Regions, error) {
	return call(ctx, c.to, &wire.Regions, q)
}

func (c control) Delegated(ctx context.Context, q *fop.DelegatedReq) (*fop.Answer, error) {
	return call(ctx, c.to, &wire.Delegated, q)
}

func (c control) Journal(ctx context.Context, q *fop.JournalReq) (*fop.JournalReply, error) {
	return call(ctx, c.to, &wire.Journal, q)
}

func (c control) Fragment(ctx context.Context, q *fop.FragmentReq) (*fop.FragmentState, error) {
	return call(ctx, c.to, &wire.Fragment, q)
}

func (c control) Rot(ctx context.Context, q *fop.RotReq) (*fop.RotReply, error) {
	return call(ctx, c.to, &wire.Rot, q)
}
