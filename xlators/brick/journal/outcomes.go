package journal

import (
	"context"
	"slices"
	"syscall"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// An operation with a fop.RequestID enters its client's history when its outcome is final: the writer says that all
// bricks had the same result, or the epoch is closed. Until then the brick answers no question about it.

// keepAgreed keeps the outcomes of an epoch's operations up to done, on which all targets agree. mu is held.
func (j *Journal) keepAgreed(e *epoch, done uint64) {
	for _, r := range e.Records {
		if r.Seq > done {
			break
		} else if r.Progress.InEffect() {
			j.histories.set(r.ID(), e.machine, fop.OutcomeDone)
		}
	}
}

// keepDecided keeps the outcomes of an epoch whose verdict has been carried out. mu is held.
func (j *Journal) keepDecided(e *epoch) {
	for _, r := range e.Verdict.Commit {
		if r.Progress == fop.Applied {
			j.histories.set(r.ID(), e.machine, fop.OutcomeDone)
		}
	}
	for _, r := range e.Records {
		switch _, committed := search(e.Verdict.Commit, r.Seq); {
		case committed && r.Progress.InEffect():
			j.histories.set(r.ID(), e.machine, fop.OutcomeDone)
		case r.Progress != fop.Refused && (committed || !e.Verdict.Complete): // healing decides
			j.histories.set(r.ID(), e.machine, fop.OutcomeUnrecorded)
		}
	}
}

// outcome answers fop.JournalOutcome. mu is held.
func (j *Journal) outcome(q *fop.JournalReq, reply *fop.JournalReply) (err error) {
	id := q.ID
	if id == nil {
		return syscall.EINVAL
	} else if id.Client.IsZero() {
		reply.Outcome, reply.Reach = j.removals.outcome(id, q.Except)
		return nil
	}
	j.askers.note(id, clientOf(q))
	outcome, since := j.histories.get(id)
	reply.Outcome, reply.Reach = outcome, int64(time.Since(time.Unix(since.Sec, int64(since.Nsec))))
	if outcome == fop.OutcomeDone {
		return nil
	} else if j.alone[*id] > 0 {
		return syscall.ENOTCONN
	}
	isAttempt := func(r fop.Record) bool { return r.ID() != nil && *r.ID() == *id }
	for _, e := range j.epochs {
		recorded := slices.ContainsFunc(e.Records, isAttempt)
		if recorded && e.Phase == fop.EpochOpen {
			j.advance(e, fop.EpochFenced)
		}
		switch {
		case !e.isUnresolved():
		case e.Phase == fop.EpochFenced: // its verdict may commit an attempt that never arrived here
			err = fop.ErrRecover
		case err == nil && (recorded || slices.ContainsFunc(e.Verdict.Commit, isAttempt)):
			err = syscall.ENOTCONN
		}
	}
	return err
}

// retract answers fop.JournalRetract. mu is held.
func (j *Journal) retract(q *fop.JournalReq) error {
	if q.ID == nil || q.ID.Client.IsZero() {
		return syscall.EINVAL
	}
	j.histories.put(q.ID, q.Caller.Machine, fop.OutcomeUnknown)
	j.save(&fop.EpochState{})
	return nil
}

// Decide implements xlator.Cluster, for a client in the brick's own process.
func (j *Journal) Decide(ctx context.Context, q *fop.DecideReq) (*fop.Answer, error) {
	return xlator.DecideAlone(ctx, j.Brick(), q)
}
