package afr

import (
	"context"
	"slices"

	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/lease"
	"github.com/gofs/gofs/cluster/members"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/internal/assert"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A change under trailing leases (cluster/lease/trailing.go) goes to the data bricks first:
//
//   - If they both make it, it is queued for the arbiter, which counts as having made it.
//   - If they both refuse it for the same reason, so does the set, and the arbiter never hears of it.
//   - Otherwise the arbiter's vote is needed, and it is asked as usual.

// Every filesystem that a brick can be on allows this much. An arbiter that refused more could never be healed, so it
// has to be asked first (limits.go).
const (
	safeLinks  = 30000
	safeTarget = 1000 // bytes in a symbolic link
)

// letTrail is called before prepare. It lets the leases trail if the arbiter has become slow.
func (t *transaction) letTrail(ctx context.Context, q *fop.Req) {
	if t.r.group.Trail == nil || t.dataOnly {
		return
	}
	for _, l := range t.leases {
		t.r.leases.LetTrail(ctx, q, l)
	}
}

// planTrailing is called after prepare, and decides whether the arbiter trails.
//
// If only one directory of a rename has the mark, the arbiter has to catch up first. Otherwise a recovery could have it
// move an outdated inode into the other one.
func (t *transaction) planTrailing(ctx context.Context, q *fop.Req) {
	g := t.r.group
	if g.Trail == nil || t.dataOnly || !slices.ContainsFunc(t.leases, (*lease.Lease).Trails) {
		return
	}
	if slices.ContainsFunc(t.leases, func(l *lease.Lease) bool { return !l.Trails() }) {
		g.Trail.Drain(ctx)
		return
	}
	t.trails = t.targets&t.good == g.All() && !t.needsAll && !t.syncs && !t.reuses && !t.irreversible && !q.AllQuorums
}

// arbiterLast is send for a transaction in which the arbiter may trail.
func arbiterLast[R any](t *transaction, send sender[R]) sender[R] {
	return func(ctx context.Context, to set, header func(i int) fop.Req) members.Answers[R] {
		g := t.r.group
		if t.presumed &^= to; !t.trails || to != g.All() {
			return send(ctx, to, header)
		}
		answers, arbiter := send(ctx, g.Storing(), header), quorum.Of(g.Arbiter)
		first := answers.Results[0]
		switch {
		case answers.OK() == g.Storing() && !nearLinkLimit(first.Reply):
			h, inherited := header(g.Arbiter), heritageOf(first.Reply)
			for _, l := range t.leases {
				assert.That(l.Trails(), "lease T1")
			}
			h.Trailing = &fop.Trailing{GID: inherited.gid, Mode: inherited.mode}
			queued := send(ctx, arbiter, func(int) fop.Req { return h })
			t.presumed = arbiter
			if t.lostMember() && !g.Trail.Has(h.Session) {
				queued.Results[0].Err = members.ErrDown
			}
			return answers.And(queued)
		case !fop.MayHaveChanged(first.Err) && first.Err != nil &&
			failedWith(answers.Errs(), fop.Errno(first.Err)) == g.Storing():
			return withArbiter(g.Group, answers)
		}
		return answers.And(send(ctx, arbiter, header))
	}
}

// lostMember reports whether a brick has left a lease since prepare, because it has missed a concurrent change. The
// arbiter may have blamed it already, which voids its fop.ArbiterTrails. Blame that is sent later waits for the queue.
func (t *transaction) lostMember() bool {
	v := t.r.group.View()
	return slices.ContainsFunc(t.leases, func(l *lease.Lease) bool { return l.Members(v) != t.r.group.All() })
}

// nearLinkLimit reports whether a new name has given its inode or directory more than safeLinks links.
func nearLinkLimit(reply any) bool {
	r, ok := reply.(*fop.EntryReply)
	return ok && max(r.Iatt.Nlink, r.PostDir.Nlink) > safeLinks
}

// reviewArbiter is the trail.Review of the set. It makes up for what was taken for granted when q was queued.
func (r *replicaSet) reviewArbiter(q, reply any, err error) error {
	switch q := q.(type) {
	case *fop.OpenReq:
		return nil // the file is opened there when it is needed
	case *fop.InodelkReq:
		assert.That(q.IfBlameless, "lease T4")
		r.reviewDelegation(q.GFID, err == nil && q.WriteDelegation && !reply.(*fop.LockReply).WriteDelegation)
	case *fop.EntrylkReq:
		assert.That(q.IfBlameless, "lease T4")
		r.reviewDelegation(q.GFID, err == nil && q.WriteDelegation && !reply.(*fop.LockReply).WriteDelegation)
	case *fop.CreateReq:
		r.reviewDelegation(q.GFID, err == nil && q.Lock.WriteDelegation &&
			reply.(*xlator.CreateReply).Iatt.Flags&fop.IattWriteDelegated == 0)
		r.reviewNew(q.Trailing, q.Parent, q.GFID, fop.TypeReg, reply, err)
	case *fop.MkdirReq:
		r.reviewNew(q.Trailing, q.Parent, q.GFID, fop.TypeDir, reply, err)
	case *fop.MknodReq:
		r.reviewNew(q.Trailing, q.Parent, q.GFID, q.Type, reply, err)
	case *fop.SymlinkReq:
		r.reviewNew(q.Trailing, q.Parent, q.GFID, fop.TypeLink, reply, err)
	}
	return err
}

// reviewDelegation returns the write delegation on g if the arbiter has refused it.
func (r *replicaSet) reviewDelegation(g fop.GFID, refused bool) {
	if refused {
		r.leases.RecallWrite(g)
	}
}

// reviewNew blames the arbiter for a new inode that it lacks, or that has inherited something else there, as
// newEntry.blameMissed would have. The leases blame it only for the name.
func (r *replicaSet) reviewNew(want *fop.Trailing, dir, g fop.GFID, made fop.FileType, reply any, err error) {
	if inherited := (heritage{want.GID, want.Mode}); err != nil {
		r.leases.BlameArbiter(dir, g, missedByNew(made))
	} else if inherited != (heritage{}) && heritageOf(reply) != inherited {
		r.leases.BlameArbiter(dir, g, changes.One(changes.Metadata))
	}
}

// openAhead opens a file on the data bricks, and queues that for the arbiter. The set must be clean. It returns
// nil unless they both succeed.
func (r *replicaSet) openAhead(ctx context.Context, q fop.OpenReq, v *members.View) *xlator.OpenReply {
	g := r.group
	f := &file{r: r, in: r.leases.Get(q.GFID), flags: q.Flags}
	answers := members.Ask(g.Storing(), func(i int) (*xlator.OpenReply, error) { return g.Children[i].Open(ctx, &q) })
	linked := true
	for i := range answers.OK().Each {
		f.files[i], linked = answers.Of(i).File, linked && answers.Of(i).Iatt.Nlink > 0
	}
	later := fop.OpenReq{GFID: q.GFID, Flags: q.Flags, Req: fop.Req{Caller: q.Caller, Session: g.Trail.Session(),
		Trailing: &fop.Trailing{}}}
	if answers.OK() != g.Storing() || !linked || later.Session == 0 {
		f.Close()
		return nil
	}
	queued, _ := g.Trail.Open(ctx, &later) // which cannot fail
	f.files[g.Arbiter] = queued.File
	f.in.Opened(v.Version)
	reply := answers.Of(g.Prefer(q.GFID, g.Storing()))
	reply.File = f
	return reply
}

// askToSync sends q to the online children. If sparesArbiter says so, and both data bricks succeed, the arbiter counts
// as having synced too. Should it lose the changes in a power failure, the leases' marks outvote it. It really syncs
// before those go.
func (r *replicaSet) askToSync(ctx context.Context, q *fop.ReleaseReq) (answers members.Answers[*fop.ReleaseReply]) {
	g := r.group
	if q.Sync {
		covered := r.leases.BeginSync(q.Items...)
		defer func() { covered.End(answers.OK(), false) }()
	}
	release := func(i int) (*fop.ReleaseReply, error) { return g.Children[i].Release(ctx, q) }
	if !r.sparesArbiter(q) {
		return members.Ask(g.View().Up, release)
	}
	answers = members.Ask(g.Storing(), release)
	if answers.OK() == g.Storing() {
		return withArbiter(g.Group, answers)
	}
	return answers.And(members.Ask(quorum.Of(g.Arbiter), release))
}

// sparesArbiter reports whether q is a sync that the arbiter need not get if all data bricks succeed.
//
// That is so while it trails, and for a program's fsync of a directory in a clean set. The data bricks have often
// committed the names with the fsync of a file, in which the arbiter has no part either, so the program would wait for
// its disk alone. See TestArbiterLosesSyncedNames.
func (r *replicaSet) sparesArbiter(q *fop.ReleaseReq) bool {
	g := r.group
	doesMore := func(it fop.ReleaseItem) bool { return !it.NoUnlock || len(it.Undo) > 0 }
	if !q.Sync || q.EveryBrick || slices.ContainsFunc(q.Items, doesMore) {
		return false
	}
	return g.ArbiterMayTrail() && r.leases.AllTrail(q.Items) ||
		q.Fsyncdir && len(q.Items) == 1 && g.Trail != nil && g.Clean.Now() && r.leases.AloneInNames(q.Items[0].GFID)
}

// withArbiter returns the answers of the data bricks, and the first of them once more for the arbiter.
func withArbiter[R any](g *members.Group, answers members.Answers[R]) members.Answers[R] {
	return answers.And(members.Answers[R]{Children: []int{g.Arbiter}, Results: answers.Results[:1]})
}
