package afr

import (
	"context"

	"github.com/gofs/gofs/afr/replicas"
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/members"
	"github.com/gofs/gofs/cluster/names"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// newWriter returns the writer of this client's links, unlinks, rmdirs and renames. A brick that cannot follow a
// verdict blames itself for missing an entry, which GlusterFS's healer understands as well.
func newWriter(g *replicas.Group) *names.Writer {
	stale := make([][]fop.Xattr, len(g.Children))
	for i := range stale {
		stale[i] = g.Blame(changes.One(changes.Entry), quorum.Of(i))
	}
	return names.NewWriter(g.Recovery, stale)
}

// recorded is send for an operation that goes through the bricks' journals. Its answers reflect the decided outcome. A
// replica that has replayed the operation answers with empty().
func recorded[R any](t *transaction, send sender[R], empty func() R) sender[R] {
	t.onlyGood, t.needsAll = true, t.needsAll || t.r.group.WORM
	return func(ctx context.Context, to set, header func(i int) fop.Req) members.Answers[R] {
		var replies [quorum.MaxBricks]R
		var replied set
		op := names.Op{Targets: to, Prepare: t.irreversible, Final: t.soleCopy, Count: t.batch,
			Vet: t.r.group.WORM, Stale: t.stale}
		op.Send = func(to set, stamp fop.Stamp) []error {
			stamped := func(i int) fop.Req {
				h := header(i)
				h.Stamp = &stamp
				return h
			}
			if stamp.Prepare {
				return send(ctx, to, stamped).Errs()
			}
			answers := send(ctx, to, stamped)
			errs := answers.Errs()
			insist(ctx, t, send, stamped, answers, errs)
			for i := range answers.OK().Each {
				replies[i], replied = answers.Of(i), replied|quorum.Of(i)
			}
			return errs
		}
		errs := t.apply(ctx, op)
		answers := members.Answers[R]{Children: members.List(to)}
		for i := range to.Each {
			if errs[i] == nil && !replied.Has(i) {
				replies[i], t.replayed = empty(), t.replayed|quorum.Of(i)
			}
			answers.Results = append(answers.Results, xlator.Result[R]{Reply: replies[i], Err: errs[i]})
		}
		return answers
	}
}

// maxRepeats is how often an operation is repeated because other clients keep fencing this one's epochs.
const maxRepeats = 4

// apply performs op, in a new epoch if the current one has been fenced, and returns the errors by child.
func (t *transaction) apply(ctx context.Context, op names.Op) []error {
	errs := make([]error, quorum.MaxBricks)
	for tries := 0; ; tries++ {
		v := t.r.group.View()
		op.Online, op.View = v.Up, v.Version
		res := t.r.writer.Apply(ctx, op)
		for i := range op.Targets.Each {
			errs[i] = res.Errs[i]
		}
		t.exclude(res.Doubtful)
		if t.aborted = res.Aborted; !t.r.group.Usable(res.Repeat) || tries == maxRepeats {
			return errs
		}
		if dropped := op.Targets &^ res.Repeat; dropped != 0 {
			t.exclude(dropped)
			for k, l := range t.leases {
				stored, _ := t.r.leases.Blame(ctx, l, t.class, dropped, t.namesIn(k), res.Repeat)
				if stored != res.Repeat {
					return errs
				}
			}
		}
		op.Targets = res.Repeat
	}
}

// noAttributes returns a successful reply in which all attributes are unknown.
func noAttributes[R any]() *R { return new(R) }
