package afr

import (
	"context"
	"syscall"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/afr/replicas"
	"github.com/gofs/gofs/xlators/fop"
)

// Some replicas may refuse a change for a mover, and others make it. Then a healthy brick could be blamed, or a change
// be acknowledged that no program ever sees. This file has what a transaction does about that.

// insist has a change made on the good copies that refused it for a mover, if another one has made it. Their new
// answers are entered into answers and errs.
//
// A file's marks and a directory's layout change without the lease on the names. So one replica may have them, and the
// other one not yet. Where one brick is a quorum, the change stands, and the refusing replica would be blamed without a
// fault. It would serve old names if the other one goes before healing (rebalanced replica 2, seed 8553). The mover
// misses no name, as it waits for changes that are under way (fop.DecideNames).
//
// So it is with a change of a file, if a mover has died while it marked the copies, or took its marks away (seed
// 33840).
//
// Exception: the replicas that made the change have missed one of attributes. Example: they were away for the mover,
// which has gone on since. Then the refusal counts (missedMigration).
func insist[R any](ctx context.Context, t *transaction, send sender[R], header func(i int) fop.Req,
	answers replicas.Answers[R], errs []error) {
	if !t.r.group.Quorum.Divides() {
		return
	}
	made, refusing := answers.OK()&t.good, saidMoved(answers.Errs())&t.good
	if t.class != changelog.Entry {
		refusing &= t.current() // any other may be the old copy of a file that was away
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

// findStale notes in staleInFile the replicas that have missed a change of g's attributes. A replica that has removed
// the last name has no good copy, though it has missed nothing. So blame counts.
func (t *transaction) findStale(ctx context.Context, g fop.GFID) error {
	s, err := t.r.reader.SurveyFrozen(ctx, &fop.LookupReq{Req: fop.Req{Caller: replicas.Internal}, GFID: g})
	if err == nil {
		t.staleInFile = s.Marks.Blamed(changelog.Metadata)
	}
	return err
}

// findStaleMakers finds out whether the replicas in makers have missed that a file arrived, if mknod has made its
// linkto file there.
//
// A brick that has the file itself refuses that, in spite of insist. Where one brick is a quorum it would be blamed,
// with the only copy of the data. So its refusal counts if the makers are stale: see missedMigration (rebalanced
// replica 2, seed 100003777).
func (t *transaction) findStaleMakers(ctx context.Context, makers set, errs []error) {
	if t.r.group.Quorum.Divides() && makers != 0 && saidMoved(errs) != 0 {
		t.findStale(ctx, t.made) // after an error no replica is known to be stale, and the quorum decides
	}
}

// unguarded returns h as the header of a request that bricks refuse neither for a layout nor for a migration. A new
// inode keeps its caller: gofs's own requests are exempt from a brick's limits.
func (t *transaction) unguarded(h fop.Req) fop.Req {
	if h.Hash = (fop.NameHash{}); t.class != changelog.Entry || t.onlyGood {
		h.Caller = notProgram(h.Caller)
	}
	return h
}

// notProgram returns c as the caller of a request that bricks take for one of gofs's own (fop.Req.ByProgram).
func notProgram(c *fop.Caller) *fop.Caller {
	var own fop.Caller
	if c != nil {
		own = *c
	}
	own.Role = fop.Translator
	return &own
}

// missedMigration reports whether only copies with stale attributes did the change, and a quorum of others says that it
// belongs on another subvolume. Both can be so where one brick is a quorum. No program would ever see that change.
func (t *transaction) missedMigration(errs []error) bool {
	current := t.current()
	return t.done&current == 0 && t.r.group.Quorum.Met(saidMoved(errs)&current)
}

// current returns the replicas that have missed no change of attributes, and so know what a mover has done.
func (t *transaction) current() set {
	current := t.r.group.All() &^ t.staleInFile
	for _, l := range t.leases {
		current &= l.Good(changelog.Metadata)
	}
	return current
}

// saidMoved returns the children whose error says that the inode or the name belongs on another subvolume.
func saidMoved(errs []error) set { return failedWith(errs, syscall.EREMCHG) }
