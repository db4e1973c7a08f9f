package permit

import (
	"context"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// control checks the calls of xlator.Brick. It embeds nothing, so a new call cannot pass unchecked.
type control struct {
	v     *View
	child xlator.Brick
}

// Brick implements xlator.Xlator.
func (v *View) Brick() xlator.Brick { return control{v, v.child.Brick()} }

func (b control) Busy(ctx context.Context, q *fop.BusyReq) (*fop.BusyReply, error) {
	c := b.v.check(ctx, &q.Req)
	return then(&c, b.child.Busy, q)
}

func (b control) Grant(ctx context.Context, q *fop.GrantReq) (*fop.Space, error) {
	c := b.v.check(ctx, &q.Req)
	c.require(c.free || !c.terms.ReadOnly || q.Want == fop.Space{}, syscall.EROFS)
	return then(&c, b.child.Grant, q)
}

// Quota blanks out the reservations that the client may not make, rather than refusing them all: a directory may have
// been removed or renamed since the client learned of its limit.
func (b control) Quota(ctx context.Context, q *fop.QuotaReq) (*fop.QuotaReply, error) {
	c := b.v.check(ctx, &q.Req)
	c.require(len(q.Reservations) <= fop.MaxQuotas, syscall.E2BIG)
	if c.decided() {
		return then(&c, b.child.Quota, q)
	}
	if !q.Of.IsZero() {
		if c.sees(q.Of); fop.IsGone(c.err) { // it is on another subvolume
			c.err = nil
		}
		return then(&c, b.child.Quota, q)
	}
	allowed := *q
	allowed.Reservations = make([]fop.Reservation, len(q.Reservations))
	for i, r := range q.Reservations {
		if c.terms.ReadOnly {
			r.Space = fop.Space{}
		}
		if c.sees(r.Dir); c.err == nil {
			allowed.Reservations[i] = r
		}
		c.err = nil
	}
	return then(&c, b.child.Quota, &allowed)
}

func (b control) InUse(ctx context.Context, q *fop.InodeReq) (*fop.Answer, error) {
	c := b.v.check(ctx, &q.Req)
	c.sees(q.GFID)
	return then(&c, b.child.InUse, q)
}

func (b control) ProgramLocks(ctx context.Context, q *fop.ProgramLocksReq) (*fop.ProgramLocksReply, error) {
	c := b.v.check(ctx, &q.Req)
	if q.Migrate {
		c.marks(q.GFID)
	} else {
		c.sees(q.GFID)
	}
	return then(&c, b.child.ProgramLocks, q)
}

func (b control) TrackWrites(ctx context.Context, q *fop.TrackReq) (*fop.TrackReply, error) {
	c := b.v.check(ctx, &q.Req)
	c.marks(q.GFID)
	return then(&c, b.child.TrackWrites, q)
}

func (b control) Pending(ctx context.Context, q *fop.PendingReq) (*fop.PendingReply, error) {
	c := b.v.check(ctx, &q.Req)
	return then(&c, b.child.Pending, q)
}

func (b control) Blamed(ctx context.Context, q *fop.Req) (*fop.BlamedReply, error) {
	c := b.v.check(ctx, q)
	return then(&c, b.child.Blamed, q)
}

func (b control) ProbeDisk(ctx context.Context, q *fop.Req) (*fop.Empty, error) {
	c := b.v.check(ctx, q)
	return then(&c, b.child.ProbeDisk, q)
}

func (b control) Quarantine(ctx context.Context, q *fop.QuarantineReq) (*fop.Answer, error) {
	c := b.v.check(ctx, &q.Req)
	c.require(q.Do == fop.QueryQuarantine || c.terms.Server, syscall.EPERM)
	return then(&c, b.child.Quarantine, q)
}

func (b control) Witness(ctx context.Context, q *fop.WitnessReq) (*fop.Answer, error) {
	c := b.v.check(ctx, &q.Req)
	return then(&c, b.child.Witness, q)
}

func (b control) Ack(ctx context.Context, q *fop.AckReq) (*fop.Empty, error) {
	c := b.v.check(ctx, &q.Req)
	return then(&c, b.child.Ack, q)
}

func (b control) Locked(ctx context.Context, q *fop.LockedReq) (*fop.Answer, error) {
	c := b.v.check(ctx, &q.Req)
	if !q.GFID.IsZero() {
		c.sees(q.GFID)
	}
	return then(&c, b.child.Locked, q)
}

func (b control) Regions(ctx context.Context, q *fop.InodeReq) (*fop.Regions, error) {
	c := b.v.check(ctx, &q.Req)
	c.sees(q.GFID)
	return then(&c, b.child.Regions, q)
}

func (b control) Delegated(ctx context.Context, q *fop.DelegatedReq) (*fop.Answer, error) {
	c := b.v.check(ctx, &q.Req)
	c.require(c.terms.Server, syscall.EPERM)
	return then(&c, b.child.Delegated, q)
}

func (b control) Fragment(ctx context.Context, q *fop.FragmentReq) (*fop.FragmentState, error) {
	c := b.v.check(ctx, &q.Req)
	switch q.Step {
	case fop.FragmentQuery, fop.FragmentNewest:
		c.sees(q.GFID)
	case fop.FragmentRewind, fop.FragmentCommit:
		c.marks(q.GFID)
	default:
		c.require(q.ByHealer(), syscall.EPERM)
		c.marks(q.GFID)
	}
	return then(&c, b.child.Fragment, q)
}

func (b control) Rot(ctx context.Context, q *fop.RotReq) (*fop.RotReply, error) {
	c := b.v.check(ctx, &q.Req)
	c.require(q.ByHealer(), syscall.EPERM)
	c.marks(q.GFID)
	return then(&c, b.child.Rot, q)
}

// maxRestrictedBallot ensures that other clients can always outbid a restricted one.
const maxRestrictedBallot = 1024

// Journal confines a restricted client to its own epochs, by not telling it the random identities of the others. Its
// verdicts can do no more than mark directories stale, which it could do anyway.
func (b control) Journal(ctx context.Context, q *fop.JournalReq) (*fop.JournalReply, error) {
	c := b.v.check(ctx, &q.Req)
	c.counters(q.Membership.Stale)
	if c.terms.mayRecover() || q.Step == fop.JournalOutcome {
		return then(&c, b.child.Journal, q)
	}
	c.require((q.Step < fop.JournalFenced || q.Step == fop.JournalRetract) && !c.terms.ReadOnly, syscall.EPERM)
	c.require(q.Ballot <= maxRestrictedBallot && len(q.Membership.Stale) <= 1, syscall.EINVAL)
	for _, delta := range q.Membership.Stale { // a brick that could never store it would never close the epoch
		c.require(len(delta.Value) == 12 && len(delta.Name) <= syscall.NAME_MAX, syscall.EINVAL)
	}
	q = fop.With(q, q.Req)
	q.Membership.NoReplay = true
	if q.Verdict != nil {
		for _, r := range q.Verdict.Commit {
			for _, at := range r.Names() {
				c.require(len(at.Name) <= syscall.NAME_MAX, syscall.EINVAL)
				if c.marks(at.Parent); fop.IsGone(c.err) {
					c.err = nil
				}
			}
		}
	}
	return then(&c, b.child.Journal, q)
}

// mayRecover reports whether the client may read and decide the namespace operations of other clients.
func (r *Rights) mayRecover() bool { return r.Server || !r.limited() }
