package afr

import (
	"context"
	"syscall"

	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/members"
	"github.com/gofs/gofs/xlators/fop"
)

// The translators above can fence an inode or a range of names by changing metadata, after which a brick refuses
// requests with EREMCHG. This file deals with fences that only some replicas have.

// insist repeats a change, without its guards, on the good copies that refused it because of a fence while a quorum
// accepted it. It enters the new answers into answers and errs.
//
// This matters only where bricks may serve alone. A fence counts there once all of them have it (fop.Req.AllQuorums),
// so this one is unfinished, and the brick that has it should not be left stale. The exception is a quorum whose
// metadata is stale; see onlyStaleAccepted.
func insist[R any](ctx context.Context, t *transaction, send sender[R], header func(i int) fop.Req,
	answers members.Answers[R], errs []error) {
	if !t.r.group.Quorum.Divides() {
		return
	}
	made, refusing := answers.OK()&t.good, fenced(answers.Errs())&t.good
	if t.class != changes.Entry {
		refusing &= t.current() // any other may be a previous generation
	}
	if refusing == 0 || !t.r.group.Quorum.Met(made) {
		return
	}
	if made&t.current() == 0 {
		return
	}
	for i, a := range send(ctx, refusing, func(i int) fop.Req { return t.unguarded(header(i)) }).Each {
		answers.Set(i, a)
		errs[i] = a.Err
	}
}

// unguarded returns a header to which no fence applies. A creation keeps its caller, since internal requests are exempt
// from size limits.
func (t *transaction) unguarded(h fop.Req) fop.Req {
	if h.Hash = (fop.NameHash{}); t.class != changes.Entry || t.onlyGood {
		h.Caller = notProgram(h.Caller)
	}
	return h
}

// notProgram returns c in the role of a translator.
func notProgram(c *fop.Caller) *fop.Caller {
	var own fop.Caller
	if c != nil {
		own = *c
	}
	own.Role = fop.Translator
	return &own
}

// onlyStaleAccepted reports whether only copies with stale metadata accepted the change, while a quorum of others has a
// fence against it.
func (t *transaction) onlyStaleAccepted(errs []error) bool {
	current := t.current()
	return t.done&current == 0 && t.r.group.Quorum.Met(fenced(errs)&current)
}

// checkKnowsMarks returns EREMCHG for a rename or rmdir that asks for sole directories, if a replica in their leases
// has stale metadata. That one might accept what the others refuse, and recovery commits what one replica has applied.
func (r *replicaSet) checkKnowsMarks(q *fop.Req, parents ...heldPlace) error {
	for _, h := range parents {
		if q.Hash.Sole && r.goodCopies(h)&^h.lease.Good(changes.Metadata) != 0 {
			return syscall.EREMCHG
		}
	}
	return nil
}

// current returns the replicas with good metadata, which therefore know of every fence.
func (t *transaction) current() set {
	current := t.r.group.All()
	for _, l := range t.leases {
		current &= l.Good(changes.Metadata)
	}
	return current
}

// fenced returns the children that refused a request because of a fence.
func fenced(errs []error) set { return failedWith(errs, syscall.EREMCHG) }
