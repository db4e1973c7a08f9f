package afr

import (
	"cmp"
	"context"
	"slices"
	"syscall"

	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/lease"
	"github.com/gofs/gofs/cluster/members"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/internal/assert"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A transaction is one change on all replicas. run performs it in four steps: prepare, send, judge, record.
type transaction struct {
	r       *replicaSet
	class   changes.Class
	leases  []*lease.Lease // on every inode that changes
	through *file          // the open file, whose locks the change relies on; nil if there is none
	// names[k] are the names that change in the directory of leases[k]. The healer then looks at these only.
	names [][]string
	span  fop.Span    // where data changes
	more  []fop.Piece // further ranges
	// frozen are names that no client may change meanwhile. They are leased after the inode, because taking its lease
	// may involve waiting for clients that are unlinking it.
	frozen []place

	// brickDecides is set if each brick picks the range, as for an append, so span is not known in advance.
	brickDecides bool
	// appends is set for an append, which is undone if it fails for lack of space.
	appends bool
	// syncs is set if the change must be durable before the reply, and so must any blame for missing it.
	syncs bool
	// fsync is the request, if the transaction changes nothing and only syncs.
	fsync *fop.FsyncReq
	// dataOnly is set if the arbiter does not get the fop. It still counts for quorum unless it objects (askArbiter).
	dataOnly bool
	// onlyGood: stale copies take no part, because they may have other inodes under the names. See recorded.
	onlyGood bool
	// irreversible: the fop may delete the only good copy of an inode, or the only counters that say which is good.
	irreversible bool
	soleCopy     bool // it is known to delete the only good copy of some data
	batch        int  // the number of requests, if the fop is a batch
	// excluded are replicas that take no part: see removal and newEntry.prepare.
	excluded set
	// stale have an outdated copy of the file that loses a name. It is set only with members.Group.WORM.
	stale set

	// reuses: the fop creates a name with a GFID that may have been used before; see veto.
	reuses bool
	// needsAll: the arbiter may refuse the change, for lack of room (limits.go) or under WORM, so it must not trail.
	needsAll bool

	// Results of the steps:
	members  set  // replicas that take part
	good     set  // of members: those that have missed nothing of the class
	targets  set  // of members: those that get the fop
	trails   bool // the arbiter is not waited for while the data bricks agree; see trailing.go
	done     set  // of targets: those that did it
	presumed set  // of targets: the arbiter, if the fop was only queued for it. It is for assertions
	replayed set  // of done: those that did it during recovery, and so gave no attributes
	aborted  bool // recovery has decided that the fop does not take effect
	// doubtful are the targets that failed but may have applied the fop.
	doubtful set
	counted  set  // those that count towards the quorum: done, plus a silent arbiter
	vetoed   bool // a good replica holds something else under the reused GFID
	// inherited is what a new inode has inherited on each child in done; see inheritedOtherwise.
	inherited [quorum.MaxBricks]heritage
}

// sender sends the fop to the replicas in to in parallel. header returns each one's request header.
type sender[R any] func(ctx context.Context, to set, header func(i int) fop.Req) members.Answers[R]

// run performs the transaction. If it succeeds, the replicas that missed it have been blamed.
func run[R any](ctx context.Context, t *transaction, q *fop.Req, send sender[R]) (R, error) {
	var none R
	// Cancelling between the first effect and the last mark would leave copies that differ without a mark.
	ctx = context.WithoutCancel(ctx)

	// The leases tie the change to their connections, so a lock that is valid now cannot be lost before the change.
	if t.through != nil {
		if err := t.through.checkLocks(ctx); err != nil {
			return none, err
		}
	}

	// Prepare: find out which replicas take part, store marks, and blame the others.
	t.letTrail(ctx, q)
	if err := t.prepare(ctx); err != nil {
		return none, err
	}
	t.planTrailing(ctx, q)

	if err := q.Guards.Err(); err != nil {
		return none, err
	}

	// Send: in parallel, except that stale copies of a directory wait until a quorum has succeeded.
	header := func(i int) fop.Req {
		h := *q
		h.Session = t.leases[0].Session(i)
		return h
	}
	var stale set
	if t.class == changes.Entry {
		stale = t.targets &^ t.good // they might create a name that the good copies refuse
	}
	for _, l := range t.leases {
		t.r.leases.AssertSend(ctx, l, t.targets, t.leases[0].Session)
	}
	answers := send(ctx, t.targets&^stale, header)
	if stale != 0 && t.r.group.Quorum.Met(answers.OK()) {
		answers = answers.And(send(ctx, stale, header))
	} else {
		t.targets &^= stale
	}
	errs := answers.Errs()
	insist(ctx, t, send, header, answers, errs)
	if t.needsArbiter(answers.OK(), errs) {
		t.askArbiter(ctx, header(t.r.group.Arbiter), errs)
	}

	if err := t.veto(answers.OK(), errs); err != nil {
		return none, err
	}

	for i, a := range answers.Each {
		if a.Err == nil && t.class == changes.Entry {
			t.inherited[i] = heritageOf(a.Reply)
		}
	}

	// Judge: did a quorum of good copies do it?
	if err := t.checkNotRemoved(ctx, answers.OK(), errs); err != nil {
		return none, err
	}
	t.r.tiebreaker.claim(ctx, t.r.group.Quorum.Excusing(answers.OK()&t.good, t.leases[0].Lost()))
	if err := t.judge(errs); err != nil {
		if t.appends && fop.IsFull(err) {
			err = undoAppend(ctx, t, answers, header, err)
		}
		return none, t.forAnotherTry(ctx, err, errs)
	}

	// Record: blame the replicas that failed before reporting success.
	if err := t.record(ctx); err != nil {
		if t.appends && fop.IsFull(err) { // the layer above would find space and append again
			err = &fop.HalfDone{Why: err}
		}
		return none, err
	}
	if q.AllQuorums && !t.r.group.Quorum.InAllQuorums(t.counted&t.good) {
		return none, fop.ErrDegraded
	}
	if t.syncs {
		if err := t.r.leases.SyncBlame(ctx, t.leases[0], t.counted); err != nil {
			return none, &fop.HalfDone{Why: err}
		}
	}

	// Answer with what a good copy said.
	t.assertAcknowledged()
	chosen, current := t.answering()
	reply := answers.Of(chosen)
	current = current && !(q.ByProgram() && linksDiffer(answers))
	if r, ok := any(reply).(interface{ ForgetAttrs() }); ok && !current {
		r.ForgetAttrs()
	}
	return reply, nil
}

// assertAcknowledged checks the package's invariants for a change that is about to be acknowledged.
func (t *transaction) assertAcknowledged() {
	if !assert.On() {
		return
	}
	g := t.r.group
	assert.That(t.done&t.good != 0 && g.Quorum.Met(t.counted&t.good), "afr: on a quorum of good copies")
	assert.That(t.done&t.presumed == 0 || g.Storing()&^t.done == 0, "lease T3")
	for _, l := range t.leases {
		assert.That(t.fsync != nil || t.r.leases.Accounts(l, t.done|t.counted|t.members&^t.good),
			"afr: blamed or dirty")
	}
}

// linksDiffer reports whether the replies have different link counts for a file. Some replica has missed a link or
// unlink, and the file's marks do not say which (read.Reader.linkCount). We then return no attributes, so that the
// kernel cannot cache a stale count.
func linksDiffer[R any](answers members.Answers[R]) bool {
	var first uint32
	for _, a := range answers.Each {
		if a.Err != nil {
			continue
		}
		post := left(a.Reply)
		if post == nil || post.IsDir() || post.Nlink == 0 {
			continue
		}
		if first = cmp.Or(first, post.Nlink); post.Nlink != first {
			return true
		}
	}
	return false
}

// failedWith returns the children whose error has that errno.
func failedWith(errs []error, errno syscall.Errno) (s set) {
	for i, err := range errs {
		if fop.Errno(err) == errno {
			s |= quorum.Of(i)
		}
	}
	return s
}

// undoAppend truncates what some replicas appended while others were full, so that a retry does not duplicate it. It
// returns err, wrapped in HalfDone if something may be left.
func undoAppend[R any](ctx context.Context, t *transaction, answers members.Answers[R], header func(i int) fop.Req,
	err error) error {
	left := false
	for i, a := range answers.Each {
		w, _ := any(a.Reply).(*fop.WritevReply)
		switch {
		case w != nil && w.Pre.Known():
			_, e := t.r.group.Children[i].Truncate(ctx, &fop.TruncateReq{Req: header(i), GFID: t.leases[0].GFID(),
				Size: w.Pre.Size})
			left = left || e != nil
		case a.Err == nil || fop.MayHaveChanged(a.Err) && !fop.IsFull(a.Err):
			left = true
		}
	}
	if left {
		return &fop.HalfDone{Why: err}
	}
	return err
}

// prepare decides which replicas take part, marks what is not marked yet, and blames the others.
func (t *transaction) prepare(ctx context.Context) error {
	g := t.r.group
	v := g.View()
	t.members, t.good = g.All()&^t.excluded, g.All()&^t.excluded
	for _, l := range t.leases {
		t.members &= l.Members(v)
		fit := t.r.reader.Fit(l, t.class)
		t.good, t.members = t.good&fit, t.members&^(l.Good(t.class)&^fit)
		for i := range t.members.Each { // one message goes over one connection
			if l.Session(i) != t.leases[0].Session(i) {
				t.members &^= quorum.Of(i)
			}
		}
	}
	t.good &= t.members
	connected := t.members
	if t.onlyGood {
		t.members = t.good
	}
	if err := t.r.leases.Enough(t.leases[0], t.good, connected); err != nil {
		return t.refused(err)
	}
	for _, p := range t.more {
		t.leases[0].Changed(fop.Span{Off: p.Off, End: p.Off + int64(len(p.Data))})
	}
	// A replica that cannot store a mark does not take part, and is blamed in turn.
	for absent := g.All() &^ t.members; ; {
		t.exclude(absent)
		stored, err := t.mark(ctx, absent)
		if stored == t.members {
			break
		}
		absent = t.members &^ stored
		t.members = stored
		t.good &= stored
		if t.r.leases.Enough(t.leases[0], t.good, t.members) != nil {
			t.exclude(absent)
			t.leaveToHealer()
			return err
		}
	}
	if t.brickDecides && t.members&^t.good&g.Storing() != 0 {
		t.leases[0].ChangedAnywhere()
	}
	t.targets = t.members
	if t.dataOnly {
		t.targets &= g.Storing()
	}
	return nil
}

// refused returns the error for a change with too few good copies: Unhealed if healing would help, and otherwise err.
//
// A rename or rmdir needs bricks that are good for two directories. If each of two bricks is stale in a different one,
// neither qualifies until one directory is healed. The same goes for a replica that an earlier change has excluded from
// the lease.
func (t *transaction) refused(err error) error {
	g := t.r.group
	v := g.View()
	live := v.Up &^ t.excluded
	for _, l := range t.leases {
		good := l.Good(t.class) & l.Members(v) & live
		if t.onlyGood && g.Usable(live) && good != 0 && good != live {
			return &members.Unhealed{GFID: l.GFID(), Whole: true, Why: members.ErrDown}
		}
		if err == syscall.EIO && good == 0 {
			g.LogSplitBrain(l.GFID(), t.class)
		}
	}
	return err
}

// absent are the replicas that do not take part, and are blamed for that.
func (t *transaction) absent() set { return t.r.group.All() &^ t.members }

// mark stores the marks that the change needs, and returns the members that stored them all.
func (t *transaction) mark(ctx context.Context, absent set) (stored set, err error) {
	stored = t.members
	for k, l := range t.leases {
		switch {
		case t.fsync != nil:
			absent &^= t.r.leases.Synced(l, t.fsync.Datasync)
		case t.syncs: // each brick has the data on its disk when it answers, but not the times
			l.AssertRunning()
			l.NoteChange(changes.Metadata)
		default:
			l.AssertRunning()
			l.NoteChange(t.class)
		}
		ok, e := t.r.leases.Mark(ctx, l, t.class, t.namesIn(k), t.span, t.members, absent)
		stored, err = stored&ok, members.Worst([]error{err, e})
	}
	return stored, err
}

// namesIn are the names that change in the directory of leases[k].
func (t *transaction) namesIn(k int) []string {
	if t.names == nil {
		return nil
	}
	return t.names[k]
}

// silentArbiter returns the arbiter if it counts for a data change without receiving it, and otherwise the empty set.
func (t *transaction) silentArbiter() set {
	if !t.dataOnly {
		return 0
	}
	return t.members &^ t.r.group.Storing() &^ t.targets
}

// needsArbiter reports whether the arbiter has to be asked about a data change that the bricks in done have made.
//
// A fence is part of the metadata. If a silent arbiter counted, a single data brick that has missed the fence could get
// a write acknowledged. So the arbiter is asked if the data bricks disagree about a fence, or if only copies with stale
// metadata accepted the change.
func (t *transaction) needsArbiter(done set, errs []error) bool {
	if t.silentArbiter() == 0 {
		return false
	}
	moved := fenced(errs)
	return moved != 0 && moved != t.targets || done != 0 && done&t.leases[0].Good(changes.Metadata) == 0
}

// askArbiter checks that the arbiter has not fenced the file. If the check fails, the arbiter becomes a failed target,
// with its error in errs.
func (t *transaction) askArbiter(ctx context.Context, q fop.Req, errs []error) {
	i := t.r.group.Arbiter
	if _, errs[i] = t.r.group.Children[i].Stat(ctx, &fop.StatReq{Req: q, GFID: t.leases[0].GFID()}); errs[i] != nil {
		t.targets |= quorum.Of(i)
	}
}

// checkNotRemoved returns ESTALE if the replicas in did have changed an inode that was removed after its lease was
// taken. Where one brick is a quorum, the one that missed the removal would blame the other, and healing would bring
// the file back. If the bricks cannot tell, the change is not acknowledged either.
func (t *transaction) checkNotRemoved(ctx context.Context, did set, errs []error) error {
	if t.class == changes.Entry || did == 0 || !t.r.group.Quorum.Divides() || !slices.ContainsFunc(errs, fop.IsGone) {
		return nil
	}
	if did&t.current() == 0 { // only the copies that are gone may have had a fence
		return syscall.ESTALE
	}
	_, err := t.r.reader.SurveyFrozen(ctx, &fop.LookupReq{Req: fop.Req{Caller: members.Internal},
		GFID: t.leases[0].GFID()})
	if fop.IsGone(err) {
		return syscall.ESTALE
	}
	if err != nil {
		t.leaveToHealer()
	}
	return err
}

// judge works out from each child's error which replicas applied the change, and fails unless a quorum of good copies
// did.
func (t *transaction) judge(errs []error) error {
	g := t.r.group
	for i := range t.targets.Each {
		if errs[i] == nil {
			t.done |= quorum.Of(i)
		} else if fop.MayHaveChanged(errs[i]) {
			t.doubtful |= quorum.Of(i)
		}
	}
	t.counted = t.done | t.silentArbiter()&t.good
	if t.done&t.good != 0 && t.mayAcknowledge() && !t.onlyStaleAccepted(errs) {
		return nil
	}
	unsure := slices.ContainsFunc(errs, fop.MayHaveChanged)
	if t.done != 0 || unsure {
		g.Log.Debug("a change reached only some replicas", "gfid", t.leases[0].GFID(), "class", t.class, "done", t.done,
			"good", t.good, "members", t.members, "errors", errs)
		t.leaveToHealer()
	}
	if t.dataOnly && g.Arbiter >= 0 && !t.targets.Has(g.Arbiter) && !unsure {
		errs[g.Arbiter] = members.Worst(errs) // the arbiter agrees with any refusal
	}
	name := ""
	if names := t.namesIn(0); len(names) > 0 {
		name = names[0]
	}
	return g.Explained(g.Verdict(t.good, errs), t.leases[0].GFID(), name, errs)
}

// mayAcknowledge reports whether enough good copies count for the change.
func (t *transaction) mayAcknowledge() bool {
	rule := t.r.group.Quorum
	return rule.Entitles(rule.Excusing(t.counted&t.good, t.leases[0].Lost()))
}

// forAnotherTry handles the errors after which the layer above retries, possibly on another subvolume. So that the
// change is not applied twice, a quorum that refused it blames the replicas that may have it. Without such a quorum the
// error is HalfDone.
func (t *transaction) forAnotherTry(ctx context.Context, why error, errs []error) error {
	if e := fop.Errno(why); e != syscall.EREMCHG && e != syscall.ESTALE && e != syscall.EBADFD {
		return why
	}
	var made set
	for i := range t.targets.Each {
		if fop.MayHaveChanged(errs[i]) || errs[i] == nil {
			made |= quorum.Of(i)
		}
	}
	if made == 0 || t.aborted {
		return why
	}
	if !t.blameMade(ctx, made) {
		return &fop.HalfDone{Why: why}
	}
	return why
}

// blameMade blames the replicas in made for a change that the others lack. It reports whether a quorum of good copies
// stored the blame, in which case healing undoes the change.
//
// Given one good copy, replicas that have permanently lost the file count too, since no quorum can form without that
// copy.
func (t *transaction) blameMade(ctx context.Context, made set) bool {
	lacking := t.targets &^ made
	enough := func() bool {
		return lacking&t.good != 0 && t.r.group.Quorum.Entitles(lacking&t.good|t.leases[0].Lost())
	}
	if !enough() {
		return false
	}
	t.exclude(made)
	for k, l := range t.leases {
		stored, _ := t.r.leases.Blame(ctx, l, t.class, made, t.namesIn(k), lacking)
		lacking &= stored
	}
	return enough()
}

// afterUndo returns the error for a creation that failed with why, and whose file may remain on the replicas in left.
//
// After EREMCHG, distribution creates the file on another subvolume, so it would exist twice if healing kept it here.
// The error is therefore ENOTCONN unless a quorum blames these replicas.
func (t *transaction) afterUndo(ctx context.Context, why error, left set) error {
	if left != 0 && fop.IsHalfDone(why) && !t.blameMade(context.WithoutCancel(ctx), left) {
		return members.ErrDown
	}
	return why
}

// record blames the replicas that failed. The change fails too unless a quorum stores the blame.
func (t *transaction) record(ctx context.Context) error {
	failed := t.failed()
	if failed == 0 {
		return nil
	}
	assert.Reached("failed-replica-is-blamed")
	t.exclude(failed)
	errs := []error{members.ErrDown}
	for k, l := range t.leases {
		stored, err := t.r.leases.Blame(ctx, l, t.class, failed, t.namesIn(k), t.counted)
		t.counted, errs = t.counted&stored, append(errs, err)
	}
	if !t.mayAcknowledge() {
		t.leaveToHealer()
		return members.Worst(errs)
	}
	return nil
}

// failed are the replicas that got the fop and did not do it.
func (t *transaction) failed() set { return t.targets &^ t.done }

// answering picks the child whose reply is returned. current is false if its attributes may be stale or missing.
func (t *transaction) answering() (child int, current bool) {
	best := t.done & t.good &^ t.replayed
	for _, l := range t.leases {
		best &= l.GoodForAll()
		if t.class != changes.Entry {
			best &= t.r.group.Storing() // an arbiter does not know sizes
		}
	}
	if current = best != 0; !current {
		best = cmp.Or(t.done&t.good&^t.replayed, t.done&t.good)
	}
	return t.r.group.Prefer(t.leases[0].GFID(), best), current
}

// exclude takes replicas out of the leases: they miss the change.
func (t *transaction) exclude(missed set) {
	for _, l := range t.leases {
		t.r.leases.Exclude(l, missed)
	}
}

// leaveToHealer keeps the dirty marks: the change may have happened on some copies only.
func (t *transaction) leaveToHealer() {
	for _, l := range t.leases {
		t.r.leases.LeaveToHealer(l)
	}
}

// request is a pointer to one of package fop's requests.
type request[Q any] interface {
	*Q
	Header() *fop.Req
}

// sending returns a sender that calls f with a copy of q for each child, adjusted by edit unless that is nil.
func sending[Q, R any, P request[Q]](t *transaction, q P, f func(xlator.Xlator, context.Context, *Q) (R, error),
	edit func(i int, q P)) sender[R] {
	return arbiterLast(t, func(ctx context.Context, to set, header func(i int) fop.Req) members.Answers[R] {
		return members.AskFop(ctx, t.r.group.Group, to, f, func(i int) *Q {
			c := fop.With(q, header(i))
			if edit != nil {
				edit(i, c)
			}
			return c
		})
	})
}
